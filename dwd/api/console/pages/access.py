"""The pages that show who can use a bucket, and what a user can use."""

from typing import Any

from dwd.api.console.formats import with_query
from dwd.api.console.page import Page, Values, View
from dwd.api.console.pages.lists import ROWS


async def _load_bucket_grants(view: View) -> Values:
    return await _load_grants(view, "BucketAccess/ListBucketGrants", bucket=view.arguments["bucket"])


async def _load_user_grants(view: View) -> Values:
    return await _load_grants(view, "BucketAccess/ListUserGrants", user=view.arguments["user"])


async def _load_grants(view: View, method: str, **subject: Any) -> Values:
    reply = await view.read(method, after=view.arguments["after"], limit=ROWS, **subject)
    return {
        "reply": reply,
        "of_user": "user" in subject,
        "first": view.path if view.arguments["after"] else "",
        "later": with_query(view.path, after=reply.next_after) if reply.next_after else "",
    }


PAGES = tuple(
    Page(path=path, title=title, template="grants.html", query=("after",), load=load, files=("pages.css",))
    for path, title, load in (
        ("/ui/buckets/{bucket}/access", "Access to {bucket}", _load_bucket_grants),
        ("/ui/users/{user}/access", "Access of {user}", _load_user_grants),
    )
)
