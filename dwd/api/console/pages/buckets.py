"""The pages that list buckets, browse their keys as folders, and upload objects.

Object keys go in the URL's query string, because browsers would normalize dots and slashes in its path.

These pages do not refresh themselves. The Raft group of an idle metadata shard pauses its heartbeats (it hibernates),
and each refresh would wake it.
"""

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from dwd.api.console.formats import url, with_query
from dwd.api.console.forms.fields import make_form_error
from dwd.api.console.page import Arguments, Done, Page, Part, Section, Transfer, TransferRoute, Values, View
from dwd.api.console.pages.archives import download_folder
from dwd.api.console.pages.downloads import download
from dwd.api.console.pages.listing import QUERY, Listing, get_folder, load_rows
from dwd.api.console.pages.lists import ROWS, ignore_not_found
from dwd.api.console.pages.selection import delete_selected, encode_selection
from dwd.api.console.rpc.api import Fields
from dwd.api.plugins.access import PREFIX
from dwd.api.plugins.registry import METHODS
from dwd.api.s3.exchange import Reply
from dwd.base.errors import Conflict, DeadlineExceeded, DwError, NotFound, Unavailable
from dwd.base.numbers import parse_number
from dwd.objects.access.acl import PUBLIC
from dwd.objects.access.ownership import Ownership
from dwd.runtime.concurrency import map_concurrent

WAIT_SECONDS = 3.0
"""How long the list waits for these details. An unreachable region or shard must not hold it up."""
_POLICIES = "Backups/ListBackupPolicies"


async def _load_buckets(view: View) -> Values:
    query = {"after": view.arguments["after"] or _make_cursor_before(view.arguments["from"]), "limit": ROWS + 1}
    try:
        listing, counted = await view.read("Admin/ListBuckets", **query), True
    except Unavailable, DeadlineExceeded:  # one shard without a leader must not hide the buckets of all others
        listing, counted = await view.read("Admin/ListBuckets", **query, without_usage=True), False
    rows = listing.buckets[:ROWS]
    later = with_query(view.path, after=rows[-1].name) if len(listing.buckets) > ROWS else ""
    names = [bucket.name for bucket in rows]
    public = dict(zip(names, await map_concurrent(names, lambda name: _is_public(view, name)), strict=True))
    return {"rows": rows, "counted": counted, "later": later, "public": public, **await load_protection(view, rows)}


async def _load_deleted(view: View) -> Values:
    page = await view.read("Trash/ListTrashBuckets", after=view.arguments["deleted_after"])
    later = with_query(view.path, deleted_after=page.next_after) if page.next_after else ""
    return {"rows": [bucket for bucket in page.buckets if bucket.deleted_unix_ms], "later": later}


async def read_access(view: View, bucket: str) -> Any:
    """Returns the reply of ShowAccess, or None if it fails, for example because the policy denies the call."""
    try:
        return await view.read("BucketAccess/ShowAccess", bucket=bucket)
    except DwError:
        return None


async def _is_public(view: View, bucket: str) -> bool | None:
    """Returns whether the bucket is public, given its Block Public Access settings, or None if that is unknown."""
    if (access := await read_access(view, bucket)) is None:
        return None
    if "RestrictPublicBuckets" not in access.blocked:
        return bool(access.public)
    uses_acl = access.ownership != Ownership.ENFORCED.value and "IgnorePublicAcls" not in access.blocked
    return uses_acl and any(grant.grantee == group.value for grant in access.granted for group in PUBLIC)


async def _create_bucket(view: View, form: Arguments) -> Done:
    fields = {name: form[name].strip() for name in ("name", "owner", "profile", "encryption")}
    bucket = await view.call("Admin/CreateBucket", **fields)
    return Done(message=f"Created bucket {bucket.name}.", go_to=url("buckets", bucket.name, "settings"))


def _make_cursor_before(name: str) -> str:
    """Returns a listing cursor that sorts immediately before the bucket `name`."""
    return f"{name[:-1]}{chr(ord(name[-1]) - 1)}~" if name[-1:] > " " and name.isascii() else name


async def load_bucket_heading(view: View) -> Values:
    """Loads the heading of a bucket's page. Raises NotFound if the bucket does not exist.

    Other problems with the bucket are reported by the part of the page that lists its objects.
    """
    bucket = await _find_bucket(view)
    return {
        "bucket": bucket,
        "folder": get_folder(view.arguments["prefix"]),
        "public": await _is_public(view, bucket.name),
    }


async def _find_bucket(view: View) -> Any:
    name = view.arguments["bucket"]
    listing = await view.read("Admin/ListBuckets", after=_make_cursor_before(name), limit=1, without_usage=True)
    if not listing.buckets or listing.buckets[0].name != name:
        hint = "if it was deleted, `dwctl trash list` shows what can be restored"
        raise NotFound("objects.no_such_bucket", f"bucket {name[:63]!r} not found", hint=hint)
    return listing.buckets[0]


async def _list_keys(view: View, after: str, after_version: str, limit: int, *, delimiter: str = "/") -> Listing:
    arguments = view.arguments
    query = {"bucket": arguments["bucket"], "prefix": arguments["prefix"], "delimiter": delimiter, "limit": limit}
    if arguments["show"] == "versions":
        page = await view.read("Browsing/ListObjectVersions", **query, after_key=after, after_version=after_version)
        return Listing(
            prefixes=page.prefixes, entries=page.versions, next_key=page.next_key, next_version=page.next_version
        )
    page = await view.read("Admin/ListObjects", **query, after=after)
    return Listing(prefixes=page.prefixes, entries=page.objects, next_key=page.next_after if page.truncated else "")


async def _load_object_listing(view: View) -> Values:
    shown = await load_rows(view.path, view.arguments, partial(_list_keys, view))
    configuration = await view.read("BucketConfiguration/GetBucketConfiguration", bucket=view.arguments["bucket"])
    return {
        "versioning": configuration.versioning,
        "encode_selection": encode_selection,
        "folder": get_folder(view.arguments["prefix"]),
        "shown": shown,
        "trash_seconds": (await _find_bucket(view)).trash_seconds,
    }


async def _download_folder(transfer: Transfer) -> Reply:
    view, bucket = transfer.view, transfer.view.arguments["bucket"]
    return await download_folder(
        bucket,
        view.arguments["prefix"],
        partial(_list_keys, view, delimiter=""),
        lambda key: download(key, view.stream("Admin/GetObject", bucket=bucket, key=key)),
        lambda error: error.message,
    )


def build_folder_key(prefix: str, name: str) -> str:
    """Returns the key of a new folder in the folder of `prefix`. Raises InvalidArgument."""
    name = name.removesuffix("/")
    if any(part.strip() in {"", ".", ".."} for part in name.split("/")):
        raise make_form_error("a folder's name cannot be blank, '.' or '..'", "enter a name such as reports")
    return f"{get_folder(prefix)}{name}/"


async def _create_folder(view: View, form: Arguments) -> Done:
    """Stores an empty object whose key ends with a slash, as S3's console does."""
    name = form["name"].removesuffix("/")
    key = build_folder_key(view.arguments["prefix"], form["name"])

    async def generate_requests() -> AsyncIterator[Fields]:
        place = {"bucket": view.arguments["bucket"], "key": key}
        yield {"head": {**place, "size": 0, "content_type": "application/x-directory", "only_if_absent": True}}

    try:
        await view.send("Admin/PutObject", generate_requests())
    except Conflict as error:
        if error.code != "objects.precondition_failed":
            raise
        raise Conflict("objects.precondition_failed", "this folder already exists", hint="use another name") from None
    return Done(message=f"Created folder {name!r}.", go_to=with_query(view.path, prefix=key))


async def _upload(transfer: Transfer) -> Reply:
    """Streams the body into an object. An existing object is replaced only if the user chose to."""
    view, arguments = transfer.view, transfer.view.arguments
    place = {"bucket": arguments["bucket"], "key": arguments["key"]}
    # The shard checks this again when it stores. Asking first saves sending a large file in vain.
    if not arguments["replace"] and await ignore_not_found(view.call("Admin/StatObject", **place)):
        raise Conflict(
            "objects.precondition_failed",
            "an object with this key already exists",
            hint="select the option to replace existing objects",
        )

    async def generate_requests() -> AsyncIterator[Fields]:
        size = parse_number(transfer.headers.get("content-length", ""))
        kind = transfer.headers.get("content-type", "")
        yield {"head": {**place, "size": size, "content_type": kind, "only_if_absent": not arguments["replace"]}}
        while piece := await transfer.body.read():
            yield {"chunk": piece}

    await view.send("Admin/PutObject", generate_requests())
    return Reply(status=204)


PAGES = (
    Page(
        path="/ui/buckets",
        title="Buckets",
        template="buckets.html",
        section=Section.DATA,
        query=("after", "from", "deleted_after"),
        parts=(
            Part(name="buckets", load=_load_buckets, seconds=None),
            Part(name="deleted", load=_load_deleted, seconds=None),
        ),
        actions={"create": _create_bucket},
        files=("pages.css",),
    ),
    Page(
        path="/ui/buckets/{bucket}",
        title="{bucket}",
        template="bucket.html",
        query=QUERY,
        load=load_bucket_heading,
        parts=(Part(name="keys", load=_load_object_listing, seconds=None, personal=True),),
        actions={"delete": delete_selected, "create-folder": _create_folder},
        transfers=(
            TransferRoute(method="PUT", path="/ui/buckets/{bucket}/upload", query=("key", "replace"), handle=_upload),
            TransferRoute(
                method="GET", path="/ui/buckets/{bucket}/archive", query=("prefix",), handle=_download_folder
            ),
        ),
        files=("pages.css", "upload.js", "selection.js"),
        has_large_forms=True,
    ),
)


async def load_protection(view: View, buckets: Sequence[Any]) -> Values:
    """Returns the configurations, regions and backup policies by bucket name. What could not be read is left out."""
    configurations, regions, backups = dict[str, Any](), dict[str, Any](), dict[str, Any]()

    async def read_configuration(name: str) -> None:
        with suppress(DwError):
            configurations[name] = await view.read("BucketConfiguration/GetBucketConfiguration", bucket=name)

    async def read_regions(name: str) -> None:
        with suppress(DwError):
            regions[name] = await ignore_not_found(view.read("BucketRegions/GetBucketRegions", bucket=name))

    async def read_backups() -> None:
        with suppress(DwError):
            policies = (await view.read(_POLICIES)).policies if PREFIX + _POLICIES in METHODS else ()
            backups.update({bucket.name: _find_last_backup(bucket, policies) for bucket in buckets})

    names = [bucket.name for bucket in buckets]
    with suppress(TimeoutError):
        async with asyncio.timeout(WAIT_SECONDS):
            await asyncio.gather(
                map_concurrent(names, read_configuration), map_concurrent(names, read_regions), read_backups()
            )
    return {"configurations": configurations, "regions": regions, "backups": backups}


def _find_last_backup(bucket: Any, policies: Sequence[Any]) -> Any:
    """Returns the policy that last backed up the whole bucket, else one that backed up a prefix, else None."""
    covering = (
        policy
        for policy in policies
        if policy.settings.bucket in {"", bucket.name}
        and policy.last_backup_unix_ms > bucket.created_unix_ms
        and not policy.scope_changed
    )
    return max(covering, key=lambda policy: (not policy.settings.prefix, policy.last_backup_unix_ms), default=None)
