"""Downloads and deletes a user's folders, with one S3 request for each object.

folders.js counts and deletes a folder page by page, so that each request is short and the page can show the progress.
"""

from functools import partial

from dwd.api.console.forms.fields import make_form_error
from dwd.api.console.pages.archives import download_folder
from dwd.api.console.pages.selection import SELECTED_MAX, describe_failure, require_versioning
from dwd.api.console.replies import json_reply
from dwd.api.console.user_site.browsing import get_versioning, list_keys
from dwd.api.console.user_site.view import UserView, simplify_error
from dwd.api.s3.exchange import Reply
from dwd.base.errors import Conflict, DwError
from dwd.base.limits import LIST_PAGE_MAX
from dwd.objects.s3client.core.answers import ListedVersion
from dwd.objects.s3client.core.requests import Request, build_if_match
from dwd.runtime.concurrency import map_concurrent

DELETIONS_AT_ONCE = 16


async def download(view: UserView) -> Reply:
    folder = view.arguments["prefix"]
    return await download_folder(
        view.bucket,
        folder,
        partial(list_keys, view, folder, recursive=True),
        lambda key: view.s3.send_with_retries(view.bucket, Request(method="GET", key=key)),
        lambda error: simplify_error(error).message,
    )


async def count_page(view: UserView) -> Reply:
    """Counts one page of the folder's objects. `newest` is the latest time at which one of them was written."""
    page = await list_keys(view, _require_folder(view), view.arguments["after"], limit=LIST_PAGE_MAX, recursive=True)
    newest = max((entry.modified_unix_ms for entry in page.entries), default=0)
    return json_reply({"objects": len(page.entries), "newest": newest, "after": page.next_key})


async def delete_page(view: UserView) -> Reply:
    """Deletes one page of the folder's objects, but none that is newer than those that the user had counted."""
    arguments, newest = view.arguments, view.arguments.number("newest")
    page = await list_keys(view, _require_folder(view), arguments["after"], limit=SELECTED_MAX, recursive=True)
    require_versioning(get_versioning(await view.load_access()), arguments["versioning"])

    async def delete(entry: ListedVersion) -> str:
        if (entry.modified_unix_ms or 0) > newest:
            return describe_failure(entry.key, Conflict("console.not_deleted", "it was written after the count"))
        request = Request(method="DELETE", key=entry.key, headers=build_if_match(entry.etag))
        try:
            _ = await view.s3.send_with_retries(view.bucket, request)
        except DwError as error:
            return describe_failure(entry.key, simplify_error(error))
        return ""

    failures = list(filter(None, await map_concurrent(page.entries, delete, at_once=DELETIONS_AT_ONCE)))
    return json_reply({"deleted": len(page.entries) - len(failures), "failures": failures, "after": page.next_key})


def _require_folder(view: UserView) -> str:
    if not view.arguments["prefix"].endswith("/"):
        raise make_form_error("the URL does not specify a folder", "end the prefix with a slash")
    return view.arguments["prefix"]
