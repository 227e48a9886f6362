"""The operators' console page of a bucket's trash. Its buttons lead to the plans of jobs."""

from dwd.api.console.formats import with_query
from dwd.api.console.page import Page, Part, Values, View
from dwd.api.console.pages.lists import ROWS


async def _load_entries(view: View) -> Values:
    bucket, prefix, after = (view.arguments[name] for name in ("bucket", "prefix", "after"))
    page = await view.read("Trash/ListTrashEntries", bucket=bucket, prefix=prefix, after=after, limit=ROWS, plan=True)
    return {
        "rows": page.entries,
        "offers": page.offers,
        "note": page.note,
        "first": with_query(view.path, prefix=prefix) if after else "",
        "later": with_query(view.path, prefix=prefix, after=page.next_after) if page.next_after else "",
    }


PAGES = (
    Page(
        path="/ui/buckets/{bucket}/trash",
        title="Trash of {bucket}",
        template="trash.html",
        query=("prefix", "after"),
        parts=(Part(name="entries", load=_load_entries, seconds=None, personal=True),),
        files=("pages.css",),
    ),
)
