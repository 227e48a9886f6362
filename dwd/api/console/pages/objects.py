"""The page of one object, with its metadata, versions, download and shared links."""

from dwd.api.console.formats import with_query
from dwd.api.console.page import Arguments, Done, Page, Part, Transfer, TransferRoute, Values, View
from dwd.api.console.pages.downloads import download
from dwd.api.console.pages.lists import ROWS, ignore_not_found
from dwd.api.s3.exchange import Reply
from dwd.base.errors import InvalidArgument
from dwd.base.units import format_time

LIFETIMES = (("900", "in 15 minutes"), ("3600", "in 1 hour"), ("86400", "in 1 day"), ("604800", "in 7 days"))
"""The choices for a shared link, in seconds and in words."""


def _get_bucket_and_key(view: View) -> dict[str, str]:
    """Returns the bucket and key from the URL.

    The key is not sent in a form field, because browsers would change any line endings in it.
    """
    if not view.arguments["key"]:
        raise InvalidArgument(
            "console.no_key", "the URL does not specify an object", hint="select an object in its bucket"
        )
    return {"bucket": view.arguments["bucket"], "key": view.arguments["key"]}


async def _load_page(view: View) -> Values:
    return {**_get_bucket_and_key(view), "lifetimes": LIFETIMES}


async def _load_metadata(view: View) -> Values:
    """Loads the object's metadata for the template. The value is None if the object does not exist."""
    return {"found": await ignore_not_found(view.read("Admin/StatObject", **_get_bucket_and_key(view)))}


async def _load_versions(view: View) -> Values:
    bucket, key = _get_bucket_and_key(view).values()
    query, after = {"bucket": bucket, "prefix": key, "exact": True}, view.arguments["after"]
    page = newest = await view.read("Browsing/ListObjectVersions", **query, limit=ROWS)
    if after:
        page = await view.read("Browsing/ListObjectVersions", **query, limit=ROWS, after_key=key, after_version=after)
    return {
        "found": page,
        "seen": next((version.etag for version in newest.versions if version.latest and not version.marker), ""),
        "first": with_query(view.path, key=key) if after else "",
        "later": with_query(view.path, key=key, after=page.next_version) if page.next_key else "",
    }


async def _restore_version(view: View, form: Arguments) -> Done:
    await view.call(
        "Browsing/RestoreObjectVersion", **_get_bucket_and_key(view), version=form["version"], seen_etag=form["seen"]
    )
    return Done(message=f"Restored version {form['version']} as the latest version.")


async def _download(transfer: Transfer) -> Reply:
    view, place = transfer.view, _get_bucket_and_key(transfer.view)
    return await download(place["key"], view.stream("Admin/GetObject", **place, version=view.arguments["version"]))


async def _share(view: View, form: Arguments) -> Done:
    spec = {"seconds": form.number("seconds"), "endpoint": form["endpoint"].strip()}
    link = await view.call("Browsing/ShareObject", **_get_bucket_and_key(view), **spec)
    note = f"The link is valid until {format_time(link.expires_unix_ms)}, or until key {link.access_key} is disabled."
    return Done(message=f"{note} Run `dwctl object unshare {link.link_id}` to revoke it.", secret=link.url)


PAGES = (
    Page(
        path="/ui/buckets/{bucket}/object",
        title="Object",
        template="object.html",
        query=("key", "after"),
        load=_load_page,
        parts=(
            Part(name="facts", load=_load_metadata, seconds=None, personal=True),
            Part(name="versions", load=_load_versions, seconds=None, personal=True),
        ),
        actions={"restore": _restore_version, "share": _share},
        transfers=(
            TransferRoute(
                method="GET", path="/ui/buckets/{bucket}/download", query=("key", "version"), handle=_download
            ),
        ),
        files=("pages.css", "preview.js", "pdf-check.js"),
    ),
)
