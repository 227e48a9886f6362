"""One object: its facts, its versions, its bytes, and links to it."""

from __future__ import annotations

import json

from dwd.api.console.formats import with_query
from dwd.api.console.page import Arguments, Done, Page, Part, Transfer, TransferRoute, Values, View
from dwd.api.console.pages.downloads import download
from dwd.api.console.pages.lists import ROWS, if_there
from dwd.api.s3.exchange import Reply
from dwd.base.errors import InvalidArgument
from dwd.base.units import format_time


def _place(view: View) -> dict[str, str]:
    """The key comes from the address, because forms change the line ends in their fields."""
    if not view.arguments["key"]:
        raise InvalidArgument(
            "console.no_key", "the URL does not specify an object", hint="select an object in its bucket"
        )
    return {"bucket": view.arguments["bucket"], "key": view.arguments["key"]}


async def _named(view: View) -> Values:
    return _place(view)


async def _facts(view: View) -> Values:
    return {"found": await if_there(view.look("Admin/StatObject", **_place(view)))}


async def _versions(view: View) -> Values:
    bucket, key = _place(view).values()
    wanted, after = {"bucket": bucket, "prefix": key, "exact": True}, view.arguments["after"]
    page = newest = await view.look("Browsing/ListObjectVersions", **wanted, limit=ROWS)
    if after:
        page = await view.look("Browsing/ListObjectVersions", **wanted, limit=ROWS, after_key=key, after_version=after)
    return {
        "found": page,
        "seen": next((one.etag for one in newest.versions if one.latest and not one.marker), ""),
        "first": with_query(view.path, key=key) if after else "",
        "later": with_query(view.path, key=key, after=page.next_version) if page.next_key else "",
    }


async def _restore(view: View, form: Arguments) -> Done:
    await view.call("Browsing/RestoreObjectVersion", **_place(view), version=form["version"], seen_etag=form["seen"])
    return Done(message=f"Restored version {form['version']} as the latest version.")


async def _download(transfer: Transfer) -> Reply:
    view, place = transfer.view, _place(transfer.view)
    return await download(place["key"], view.stream("Admin/GetObject", **place, version=view.arguments["version"]))


async def _share(transfer: Transfer) -> Reply:
    """Answers the script of the page. A link is a secret, so it stands in no address and in no part."""
    view, given = transfer.view, transfer.view.arguments
    spec = {"seconds": given.number("seconds"), "endpoint": given["endpoint"]}
    link = await view.call("Browsing/ShareObject", **_place(view), **spec)
    note = f"The link is valid until {format_time(link.expires_unix_ms)}, or until key {link.access_key} is disabled."
    note += f" Run `dwctl object unshare {link.link_id}` to revoke it."
    return Reply(
        headers={"Content-Type": "application/json"}, body=json.dumps({"url": link.url, "note": note}).encode()
    )


PAGES = (
    Page(
        path="/ui/buckets/{bucket}/object",
        title="Object",
        template="object.html",
        query=("key", "after"),
        load=_named,
        parts=(
            Part(name="facts", load=_facts, seconds=None, personal=True),
            Part(name="versions", load=_versions, seconds=None, personal=True),
        ),
        actions={"restore": _restore},
        transfers=(
            TransferRoute(
                method="GET", path="/ui/buckets/{bucket}/download", query=("key", "version"), handle=_download
            ),
            TransferRoute(
                method="POST", path="/ui/buckets/{bucket}/share", query=("key", "seconds", "endpoint"), handle=_share
            ),
        ),
        files=("pages.css", "share.js"),
    ),
)
