"""dwctl apply: changes the cluster to match configuration files."""

import json
from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.commands.features.apply.plan import PLAN_SECONDS, FilesOption, PruneFlag, format_plan
from dwctl.output import Output, confirm, print_line
from dwctl.session import Client, YesFlag, as_document
from dwd.base.errors import DwError, OutcomeUnknown
from dwd.base.units import counted, join_first_few

if TYPE_CHECKING:
    from dwd.pb.admin.v1.cluster_file_pb2 import ClusterFilePlan, ClusterFileRequest

EXAMPLE = "Example: dwctl apply --filename cluster.yaml"


def apply(
    client: Client,
    sink: Output,
    filename: FilesOption,
    prune: PruneFlag = False,
    force: Annotated[bool, typer.Option("--force", help="Let --prune remove more than half of a section.")] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Validate and show the plan only.")] = False,
    yes: YesFlag = False,
) -> None:
    """Make the cluster match configuration files.

    Validates all files before the first change. After an interruption, run it again.
    """
    from dwd.base.cluster_file.reader import read_files

    files = read_files(filename)
    request = client.cluster_file_pb.ClusterFileRequest(**files.pack(), prune=prune, force=force)
    plan = client.ask(client.cluster_file.PlanClusterFile, request, seconds=PLAN_SECONDS)
    files.raise_problems(plan.problems)
    if dry_run or not plan.changes:
        sink.print_result({**as_document(plan), "applied": False}, format_plan(plan))
        if dry_run:
            sink.note("dry run: nothing was changed")
        elif plan.needs_recording:
            request.plan_hash = plan.hash
            _record_entries(client, sink, request)
        return
    if not sink.as_json:
        print_line(format_plan(plan))
    if prune or plan.losses:
        _confirm_losses(plan, prune=prune, yes=yes)
        request.plan_hash = plan.hash
    shown_notes = set(plan.notes)
    try:
        plan = client.change(client.cluster_file.ApplyClusterFile, request, seconds=None)
    except DwError as error:
        if path := error.fields.get("path"):
            error.message = f"{files.locate(json.loads(str(path)))}: {error.message}"
        if isinstance(error, OutcomeUnknown):
            error.hint = "run the same command again to finish"
        raise
    files.raise_problems(plan.problems)
    for note in sorted(set(plan.notes) - shown_notes):
        sink.note(f"warning: {note}")
    sink.print_result({**as_document(plan), "applied": True}, f"applied {counted(len(plan.changes), 'change')}")


def _record_entries(client: Client, sink: Output, request: ClusterFileRequest) -> None:
    """Applies files that change nothing, so that the cluster remembers their entries."""
    try:
        client.change(client.cluster_file.ApplyClusterFile, request, seconds=PLAN_SECONDS)
    except DwError as error:
        sink.note(f"warning: the entries of these files are not remembered: {error.message}")


def _confirm_losses(plan: ClusterFilePlan, *, prune: bool, yes: bool) -> None:
    if plan.losses:
        confirm(f"Delete {join_first_few(plan.losses)}?", yes=yes, scripts_pass=True)
    losing = [
        f"{change.section}/{change.name}"
        for change in plan.changes
        if change.action == "remove"
        or (change.action == "update" and change.abridged)
        or {*change.before} - {*change.after}
    ]
    if prune and losing:
        confirm(f"Prune {join_first_few(losing)}?", yes=yes)
