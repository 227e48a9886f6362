"""The pages that list cross-region write conflicts, and let an operator choose which version to keep."""

from difflib import SequenceMatcher
from typing import Any

from dwd.api.console.formats import url, with_query
from dwd.api.console.page import Arguments, Done, Page, Part, Section, Transfer, TransferRoute, Values, View
from dwd.api.console.pages.downloads import download
from dwd.api.console.pages.lists import ROWS, ignore_not_found
from dwd.api.s3.exchange import Reply

DECISIONS = 10
LINES_MAX = 60
"""The most lines compared from each version, because the diff takes quadratic time."""
_KEPT = {
    "current": "the current version",
    "loser": "the conflicting version",
    "both": "both versions",
    "merged": "the merged version",
}


async def _load_open_conflicts(view: View) -> Values:
    counts = await ignore_not_found(view.read("Conflicts/CountConflicts"))
    fullest = sorted(counts.buckets if counts else (), key=lambda count: (-count.open, count.bucket))
    values = {"federated": counts is not None, "buckets": fullest[:ROWS], "page": None, "decisions": (), "later": ""}
    bucket = view.arguments["bucket"] or next((count.bucket for count in fullest), "")
    if counts is not None and bucket:
        page = await view.read("Conflicts/ListConflicts", bucket=bucket, after=view.arguments["after"])
        decided = await view.read("Conflicts/ListConflictDecisions", bucket=bucket)
        later = with_query(view.path, bucket=bucket, after=page.next_after) if page.next_after else ""
        values |= {"page": page, "decisions": decided.decisions[:DECISIONS], "later": later}
    return {**values, "bucket": bucket}


def _get_conflict_fields(view: View) -> dict[str, str]:
    return {name: view.arguments[name] for name in ("bucket", "key", "id")}


async def _load_conflict(view: View) -> Values:
    """Loads a conflict once, without polling.

    The operator's choice applies to the two versions on the page. It is refused if they have changed since.
    """
    conflict = await view.read("Conflicts/ShowConflict", **_get_conflict_fields(view))
    strategy = await view.read("Conflicts/GetConflictStrategy", bucket=view.arguments["bucket"])
    return {"found": conflict, "hook": strategy.hook, "lines": diff_previews(conflict.current, conflict.loser)}


def diff_previews(current: Any, conflicting: Any) -> list[tuple[str, str]]:
    """Diffs the previews of two text versions. Lines are marked "-" (current), "+" (conflicting) or " "."""
    texts = [side.preview.decode(errors="replace") for side in (current, conflicting)]
    # The last character of a preview may be cut in two.
    if current.no_preview or conflicting.no_preview or any("\0" in text or "\ufffd" in text[:-1] for text in texts):
        return []
    ours, theirs = (text.expandtabs(4).splitlines()[:LINES_MAX] for text in texts)
    lines: list[tuple[str, str]] = []
    for change, start, end, other_start, other_end in SequenceMatcher(a=ours, b=theirs).get_opcodes():
        lines += ((" " if change == "equal" else "-", line) for line in ours[start:end])
        lines += (("+", line) for line in theirs[other_start:other_end] if change != "equal")
    return lines


async def _resolve(view: View, form: Arguments) -> Done:
    outcome = await view.call(
        "Conflicts/ResolveConflict", **_get_conflict_fields(view), seen=form["seen"], keep=form["keep"]
    )
    also = f" The conflicting version is now {outcome.new_key}." if outcome.new_key else ""
    message = f"Resolved: kept {_KEPT.get(outcome.kept, outcome.kept)}.{also}"
    return Done(message=message, go_to=url("conflicts", bucket=view.arguments["bucket"]))


async def _download_version(transfer: Transfer) -> Reply:
    view = transfer.view
    replies = view.stream(
        "Conflicts/GetConflictSide", **_get_conflict_fields(view), current=view.arguments["side"] == "current"
    )
    return await download(view.arguments["key"], replies)


PAGES = (
    Page(
        path="/ui/conflicts",
        title="Conflicts",
        template="conflicts.html",
        section=Section.DATA,
        query=("bucket", "after"),
        parts=(Part(name="inbox", load=_load_open_conflicts, seconds=None, personal=True),),
        files=("pages.css",),
    ),
    Page(
        path="/ui/conflicts/{bucket}",
        title="Conflict in {bucket}",
        template="conflict.html",
        query=("key", "id"),
        load=_load_conflict,
        actions={"resolve": _resolve},
        transfers=(
            TransferRoute(
                method="GET", path="/ui/conflicts/{bucket}/side", query=("key", "id", "side"), handle=_download_version
            ),
        ),
        files=("pages.css",),
    ),
)
