"""A user's pages of one bucket and of one object. They use the operators' templates."""

from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from urllib.parse import unquote_plus

from dwd.api.admin.rpc.browsing import create_share_link, link_id_of_url
from dwd.api.console.formats import url, with_query
from dwd.api.console.forms.fields import make_form_error
from dwd.api.console.page import Arguments, Done, Values
from dwd.api.console.pages.downloads import attachment_headers
from dwd.api.console.pages.listing import Listing, get_folder, load_rows
from dwd.api.console.pages.lists import ListPage
from dwd.api.console.pages.objects import LIFETIMES
from dwd.api.console.pages.selection import SELECTED_MAX, delete_each, encode_selection
from dwd.api.console.user_site.home import read_quota
from dwd.api.console.user_site.uploads import create_folder
from dwd.api.console.user_site.view import Content, UserPage, UserView, simplify_error
from dwd.api.s3.exchange import Reply
from dwd.base.errors import Conflict, DwError, NotFound
from dwd.base.units import format_time
from dwd.base.versions import NULL_VERSION
from dwd.meta.core.control.commands import Holder
from dwd.meta.core.shard.queries import HeadObject
from dwd.meta.trash.settings import trash_seconds
from dwd.net.middleware.request import Effect
from dwd.objects.access.actions import Action
from dwd.objects.authorisation import BucketAccess
from dwd.objects.context import object_info
from dwd.objects.core.names import NULL
from dwd.objects.granted_folders import list_granted_folders, may_act_in, may_list
from dwd.objects.part_access import choose_encryption_headers, may_upload
from dwd.objects.s3client.core.answers import ListedVersion, parse_response, unquote_etag
from dwd.objects.s3client.core.requests import Request, build_if_match
from dwd.objects.s3protocol.dates import parse_http_date, parse_iso_date
from dwd.objects.s3protocol.encoded_words import decode_header_text
from dwd.objects.s3protocol.encoding import encode
from dwd.objects.s3protocol.xml_read import Element, child_texts_by_name, children, find_child_text
from dwd.runtime.turns import run_in_steps

_METADATA = "x-amz-meta-"
_ENCRYPTION = ("x-amz-server-side-encryption", "x-amz-server-side-encryption-aws-kms-key-id")
_FOR_RESUMING = ("ETag", "Last-Modified", "Accept-Ranges", "Content-Range")
_UNTIL_EXPIRY = "expiry"


async def list_keys(
    view: UserView,
    prefix: str,
    after: str = "",
    after_version: str = "",
    limit: int = SELECTED_MAX,
    *,
    versions: bool = False,
    recursive: bool = False,
) -> Listing:
    """Lists one page with the user's rights. With `recursive`, it has the objects of subfolders too."""
    query = {"prefix": prefix, "max-keys": str(limit), "encoding-type": "url"} | (
        {} if recursive else {"delimiter": "/"}
    )
    markers = {"key-marker": after, "version-id-marker": after_version} if versions else {"continuation-token": after}
    query |= {name: value for name, value in markers.items() if value} | (
        {"versions": ""} if versions else {"list-type": "2"}
    )
    reply = await view.s3.send_with_retries(view.bucket, Request(method="GET", query=tuple(query.items())))
    tree = await run_in_steps(
        parse_response(bytes(reply.body), "ListVersionsResult" if versions else "ListBucketResult")
    )
    return Listing(
        prefixes=tuple(unquote_plus(find_child_text(row, "Prefix") or "") for row in children(tree, "CommonPrefixes")),
        entries=tuple(
            _parse_entry(row) for row in tree.children if row.name in {"Contents", "Version", "DeleteMarker"}
        ),
        next_key=find_child_text(tree, "NextContinuationToken")
        or unquote_plus(find_child_text(tree, "NextKeyMarker") or ""),
        next_version=find_child_text(tree, "NextVersionIdMarker") or "",
    )


def _parse_entry(row: Element) -> ListedVersion:
    fields = child_texts_by_name(row)
    return ListedVersion(
        key=unquote_plus(fields["Key"]),
        version=fields.get("VersionId", ""),
        modified_unix_ms=parse_iso_date(fields["LastModified"]),
        size=int(fields.get("Size", 0)),
        etag=unquote_etag(fields.get("ETag", "")),
        marker=row.name == "DeleteMarker",
        latest=fields.get("IsLatest") == "true",
    )


async def _load_bucket(view: UserView) -> Content:
    arguments, access = view.arguments, await view.load_access()
    prefix, versions = arguments["prefix"], arguments["show"] == "versions"
    folder = get_folder(prefix)
    lists_versions = may_list(access, prefix, Action.LIST_BUCKET_VERSIONS)
    writes, lists = may_act_in(access, Action.PUT_OBJECT, folder), versions or may_list(access, prefix)
    granted = list_granted_folders(access, folder)
    shown = ListPage(rows=granted, caption="", earlier="", later="")
    is_listed = lists or not (writes or granted)
    if is_listed:  # without any right here, this raises the refusal and has it audited
        shown = await load_rows(view.path, arguments, partial(list_keys, view, prefix, versions=versions), granted)
    reads = may_act_in(access, Action.GET_OBJECT_VERSION if versions else Action.GET_OBJECT, folder)
    keys = {
        "versioning": get_versioning(access),
        "encode_selection": encode_selection,
        "folder": folder,
        "shown": shown,
        "trash_seconds": trash_seconds(view.services.node.meta.view.topology(), view.bucket),
        "is_listed": is_listed,
        "quota": await read_quota(view.services.node, Holder.BUCKET, view.bucket) if writes else None,
    }
    deletion = Action.DELETE_OBJECT_VERSION if versions else Action.DELETE_OBJECT
    buttons = {
        "Admin/ListObjects": is_listed,
        "Admin/PutObject": writes,
        "Admin/GetObject": reads,
        "Admin/DeleteBucket": access.decide(Action.DELETE_BUCKET, None).allowed,
        "Browsing/ListObjectVersions": lists_versions,
        "Browsing/RestoreObjectVersion": reads and writes,
        "Trash/ListTrashEntries": reads and writes,
        "Browsing/DeleteListedObject": may_act_in(access, deletion, folder),
    }
    values = {"bucket": {"name": view.bucket}, "folder": folder, "public": False}
    return Content(values=values, parts={"keys": keys}, buttons=buttons)


def get_versioning(access: BucketAccess) -> str:
    return access.row.versioning.name.lower()


async def _delete_selected(view: UserView, form: Arguments) -> Done:
    async def delete(target: Mapping[str, str]) -> None:
        version = target["version"]
        headers = {} if version else build_if_match(target["seen_etag"])
        request = Request(method="DELETE", key=target["key"], query=_select_version(version), headers=headers)
        try:
            if version == NULL:  # other versions never change
                await _require_unchanged_null(view, target["key"], target["seen_etag"])
            _ = await view.s3.send(view.bucket, request)
        except DwError as error:
            raise simplify_error(error) from None

    message = await delete_each(form, get_versioning(await view.load_access()), delete)
    return Done(message=message)


async def _delete_bucket(view: UserView, _form: Arguments) -> Done:
    await view.s3.change_bucket(view.bucket, "DELETE")
    return Done(message=f"Deleted bucket {view.bucket}.", go_to=url("buckets"))


async def _require_unchanged_null(view: UserView, key: str, etag: str) -> None:
    """Raises Conflict if a write has replaced the version "null", for which S3 takes no If-Match."""
    if (await view.load_access()).decide(Action.DELETE_OBJECT, key, version=NULL).allowed:
        node, query = view.services.node, HeadObject(bucket=view.bucket, key=key, version=NULL_VERSION)
        row = (await node.meta.read(query, deadline=node.deadline())).object
        if row is not None and ("" if row.marker else object_info(row).etag) != etag:
            raise Conflict("objects.precondition_failed", "the version has been replaced")


async def _load_object(view: UserView) -> Content:
    access, key = await view.load_access(), view.key
    parts: dict[str, Values] = {"facts": {"found": await _read_metadata(view)}}
    if may_list(access, key, Action.LIST_BUCKET_VERSIONS):
        parts["versions"] = await _load_versions(view, access)
    reads_versions = access.decide(Action.GET_OBJECT_VERSION, key).allowed
    buttons = {
        "Admin/GetObject": True,
        "Browsing/ShareObject": parts["facts"]["found"] is not None,
        "Browsing/RestoreObjectVersion": reads_versions and may_upload(access, key),
    }
    left = _count_seconds_left(view)
    lifetimes = [choice for choice in LIFETIMES if left is None or int(choice[0]) <= left]
    if len(lifetimes) < len(LIFETIMES):
        lifetimes.append((_UNTIL_EXPIRY, f"at {format_time(view.credential.expires_unix_ms)}"))
    return Content(values={"bucket": view.bucket, "key": key, "lifetimes": lifetimes}, parts=parts, buttons=buttons)


async def _read_metadata(view: UserView) -> Values | None:
    try:
        reply = await view.s3.send(view.bucket, Request(method="HEAD", key=view.key))
    except NotFound:
        return None
    headers = {name.lower(): value for name, value in reply.headers.items()}
    metadata = {name: value for name, value in headers.items() if name.startswith(_METADATA)}
    return {
        "size": reply.length or 0,
        "modified_unix_ms": (parse_http_date(headers["last-modified"]) or 0) * 1_000,
        "content_type": headers.get("content-type", ""),
        "etag": unquote_etag(headers["etag"]),
        "checksum": "",
        "metadata": {name.removeprefix(_METADATA): decode_header_text(value) for name, value in metadata.items()},
    }


async def _load_versions(view: UserView, access: BucketAccess) -> Values:
    key, after = view.key, view.arguments["after"]
    newest = await list_keys(view, key, versions=True)
    page = await list_keys(view, key, key, after, versions=True) if after else newest
    return {
        "found": {"versions": [row for row in page.entries if row.key == key], "versioning": get_versioning(access)},
        "seen": next((row.etag for row in newest.entries if row.latest and row.key == key), ""),
        "first": with_query(view.path, key=key) if after else "",
        "later": with_query(view.path, key=key, after=page.next_version) if page.next_key == key else "",
        "readable": access.decide(Action.GET_OBJECT_VERSION, key).allowed,
    }


async def _restore_version(view: UserView, form: Arguments) -> Done:
    """Copies a version onto its key, unless the object has changed since the page was shown."""
    if not (version := form["version"]):
        raise make_form_error("no version was specified", "reload the page")
    earlier = await view.s3.send(view.bucket, Request(method="HEAD", key=view.key, query=_select_version(version)))
    encryption = {name: earlier.headers[name] for name in _ENCRYPTION if name in earlier.headers}
    headers = {
        "x-amz-copy-source": f"{view.bucket}/{encode(view.key, keep='/')}?versionId={encode(version)}",
        **(build_if_match(form["seen"]) or {"if-none-match": "*"}),
        **(encryption or choose_encryption_headers(await view.load_access(), view.key)),
    }
    _ = await view.s3.send(view.bucket, Request(method="PUT", key=view.key, headers=headers))
    return Done(message=f"Restored version {version} as the latest version.")


async def download(view: UserView) -> Reply:
    """Sends the object as an attachment, with none of the headers that its writer chose."""
    sent, query = view.incoming.head.headers, _select_version(view.arguments["version"])
    ranges = {name: sent[name] for name in ("range", "if-range") if name in sent}
    request = Request(method=view.incoming.head.method, key=view.key, query=query, headers=ranges)
    reply = await view.s3.send(view.bucket, request)
    kept = {name: reply.headers[name] for name in _FOR_RESUMING if name in reply.headers}
    return replace(reply, headers=kept | attachment_headers(view.key))


async def _share(view: UserView, form: Arguments) -> Done:
    """Creates a link with the user's own credentials, so that it ends with their rights."""
    left = _count_seconds_left(view)
    seconds = left if left and form["seconds"] == _UNTIL_EXPIRY else form.number("seconds")
    if left is not None and seconds > left:
        message = f"a link cannot outlive your access, which ends at {format_time(view.credential.expires_unix_ms)}"
        raise make_form_error(message, "choose a shorter time")
    await view.s3.try_link(view.bucket, view.key)
    view.limit_creation()
    request = view.incoming.request.create_sibling("CreateLink", Effect.POLICY)
    request.bucket, request.key = view.bucket, view.key
    async with view.middleware.wrap_request(request):
        link = await create_share_link(
            view.services.node,
            view.bucket,
            view.key,
            version="",
            seconds=seconds,
            endpoint=form["endpoint"].strip(),
            by=view.credential.who,
            keys=view.session.login.keys,
        )
        request.target = link_id_of_url(link.url)
    note = f"The link is valid until {format_time(link.expires_unix_ms)}, or until you lose access to the object."
    return Done(message=f"{note} You can revoke it under Shared links.", secret=link.url)


def _count_seconds_left(view: UserView) -> int | None:
    expires_unix_ms = view.credential.expires_unix_ms
    return (expires_unix_ms - view.services.node.clock.unix_ms()) // 1_000 if expires_unix_ms else None


def _select_version(version: str) -> tuple[tuple[str, str], ...]:
    return (("versionId", version),) if version else ()


PAGES = (
    UserPage(
        path="/ui/buckets/{bucket}",
        title="{bucket}",
        template="bucket.html",
        load=_load_bucket,
        actions={"delete": _delete_selected, "create-folder": create_folder, "delete-bucket": _delete_bucket},
        files=("upload.js", "selection.js", "folders.js"),
    ),
    UserPage(
        path="/ui/buckets/{bucket}/object",
        title="Object",
        template="object.html",
        load=_load_object,
        actions={"restore": _restore_version, "share": _share},
        files=("preview.js", "pdf-check.js"),
    ),
)
