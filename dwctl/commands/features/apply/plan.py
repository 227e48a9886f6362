"""Defines the options and the plan formatting that `dwctl diff` and `dwctl apply` share."""

from collections import Counter
from collections.abc import Iterator
from typing import TYPE_CHECKING, Annotated

import typer

if TYPE_CHECKING:
    from dwd.pb.admin.v1.cluster_file_pb2 import ClusterFilePlan

PLAN_SECONDS = 300.0
FilesOption = Annotated[
    list[str],
    typer.Option(
        "--filename", "-f", metavar="FILE", help="A cluster file, a folder of them, or - for stdin; repeatable."
    ),
]
PruneFlag = Annotated[bool, typer.Option("--prune", help="Also remove what the sections in the files omit.")]


def format_plan(plan: ClusterFilePlan) -> str:
    counts = Counter(change.action for change in plan.changes)
    totals = [f"{count:,} to {action}" for action, count in counts.items()] or ["no changes"]
    totals += [f"{len(plan.kept):,} different but kept"] if plan.kept else []
    notes = (f"note: {note}" for note in plan.notes)
    return "\n".join([*_list_changes(plan), *notes, f"{', '.join(totals)}, {plan.unchanged:,} unchanged"])


def _list_changes(plan: ClusterFilePlan) -> Iterator[str]:
    for change in (*plan.changes, *plan.kept):
        yield f"{change.action} {change.section}/{change.name}"
        if change.abridged:
            yield "  (the plan is too large to show these fields)"
        for key in sorted({*change.before, *change.after}):
            for sign, fields in (("-", change.before), ("+", change.after)):
                if key in fields:
                    yield f"  {sign} {key}: {fields[key]}"
