"""The inbox of conflicts: writes that lost against those of another region, and what is to be kept of them."""

from __future__ import annotations

from difflib import SequenceMatcher
from typing import Any

from dwd.api.console.formats import url, with_query
from dwd.api.console.page import Arguments, Done, Page, Part, Section, Transfer, TransferRoute, Values, View
from dwd.api.console.pages.downloads import download
from dwd.api.console.pages.lists import ROWS, if_there
from dwd.api.s3.exchange import Reply

DECISIONS = 10
LINES_MAX = 60
"""So many lines of each side are compared: that takes quadratic time."""
_KEPT = {
    "current": "the current version",
    "loser": "the conflicting version",
    "both": "both versions",
    "merged": "the merged version",
}


async def _inbox(view: View) -> Values:
    counts = await if_there(view.look("Conflicts/CountConflicts"))
    fullest = sorted(counts.buckets if counts else (), key=lambda one: (-one.open, one.bucket))
    values = {"federated": counts is not None, "buckets": fullest[:ROWS], "page": None, "decisions": (), "later": ""}
    bucket = view.arguments["bucket"] or next((one.bucket for one in fullest), "")
    if counts is not None and bucket:
        page = await view.look("Conflicts/ListConflicts", bucket=bucket, after=view.arguments["after"])
        decided = await view.look("Conflicts/ListConflictDecisions", bucket=bucket)
        later = with_query(view.path, bucket=bucket, after=page.next_after) if page.next_after else ""
        values |= {"page": page, "decisions": decided.decisions[:DECISIONS], "later": later}
    return {**values, "bucket": bucket}


def _named(view: View) -> dict[str, str]:
    return {name: view.arguments[name] for name in ("bucket", "key", "id")}


async def _conflict(view: View) -> Values:
    """This is no live part: a decision is about the sides that the person saw, and is refused if they change."""
    found = await view.look("Conflicts/ShowConflict", **_named(view))
    strategy = await view.look("Conflicts/GetConflictStrategy", bucket=view.arguments["bucket"])
    return {"found": found, "hook": strategy.hook, "lines": compared(found.current, found.loser)}


def compared(current: Any, conflicting: Any) -> list[tuple[str, str]]:
    """Returns the first lines of both sides, each after "-" (current), "+" (loser) or " ". Binary sides have none."""
    texts = [side.preview.decode(errors="replace") for side in (current, conflicting)]
    # The last character of a preview may be cut in two.
    if current.no_preview or conflicting.no_preview or any("\0" in one or "\ufffd" in one[:-1] for one in texts):
        return []
    ours, theirs = (one.expandtabs(4).splitlines()[:LINES_MAX] for one in texts)
    lines: list[tuple[str, str]] = []
    for change, start, end, other_start, other_end in SequenceMatcher(a=ours, b=theirs).get_opcodes():
        lines += ((" " if change == "equal" else "-", line) for line in ours[start:end])
        lines += (("+", line) for line in theirs[other_start:other_end] if change != "equal")
    return lines


async def _resolve(view: View, form: Arguments) -> Done:
    done = await view.call("Conflicts/ResolveConflict", **_named(view), seen=form["seen"], keep=form["keep"])
    also = f" The conflicting version is now {done.new_key}." if done.new_key else ""
    message = f"Resolved: kept {_KEPT.get(done.kept, done.kept)}.{also}"
    return Done(message=message, go_to=url("conflicts", bucket=view.arguments["bucket"]))


async def _side(transfer: Transfer) -> Reply:
    view = transfer.view
    replies = view.stream("Conflicts/GetConflictSide", **_named(view), current=view.arguments["side"] == "current")
    return await download(view.arguments["key"], replies)


PAGES = (
    Page(
        path="/ui/conflicts",
        title="Conflicts",
        template="conflicts.html",
        section=Section.DATA,
        query=("bucket", "after"),
        parts=(Part(name="inbox", load=_inbox, seconds=None, personal=True),),
        files=("pages.css",),
    ),
    Page(
        path="/ui/conflicts/{bucket}",
        title="Conflict in {bucket}",
        template="conflict.html",
        query=("key", "id"),
        load=_conflict,
        actions={"resolve": _resolve},
        transfers=(
            TransferRoute(method="GET", path="/ui/conflicts/{bucket}/side", query=("key", "id", "side"), handle=_side),
        ),
        files=("pages.css",),
    ),
)
