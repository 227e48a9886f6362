"""What every verb that changes settings does: plan, show, ask, change, and tell where it took effect."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.output import Output, confirm
from dwctl.session import Client, as_document
from dwd.base.units import counted

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import settings_pb2

NODES_NAMED = 10
VERSION_MAX = (1 << 63) - 1

ReasonOption = Annotated[str, typer.Option(help="Reason to record in the settings history.")]
IfVersionOption = Annotated[
    int | None, typer.Option(min=0, max=VERSION_MAX, help="Exit 8 unless the settings are at this version.")
]


def change_settings(
    client: Client,
    sink: Output,
    request: settings_pb2.SettingsChangeRequest,
    *,
    question: str = "",
    dry_run: bool = False,
    yes: bool = False,
) -> None:
    """Shows the plan and asks first where there is a `question`, or where the cluster names a danger. What was shown
    is then carried out, or nothing. Raises DwError.
    """
    plan = client.ask(client.settings.PlanSettings, request)
    if dry_run or not plan.changes:
        last = (
            "dry run: nothing was changed"
            if plan.changes
            else "nothing to change: the settings already have these values"
        )
        sink.value(as_document(plan), "\n".join((*_plan_lines(plan), last)))
        return
    asks = bool(question or plan.dangers)
    if asks:
        sink.note("\n".join(_plan_lines(plan)))
        confirm(question or "Continue?", yes=yes)
        request.if_version = plan.base_version
    done = client.change(client.settings.ChangeSettings, request)
    sink.value(as_document(done), "\n".join((*(() if asks else _plan_lines(done)), *_outcome_lines(done))))


def subject(name: str, scope: str) -> str:
    """Returns "heal.pace" or "heal.pace of node n3"."""
    return f"{name} for {scope}" if scope else name


def node_lines(nodes: Iterable[settings_pb2.SettingOnNode]) -> Iterator[str]:
    """Names the nodes that do not work with the value they should, each with the reason."""
    every = list(nodes)
    for one in every[:NODES_NAMED]:
        uses = f"it uses {one.uses} instead of {one.should_use}; " if one.uses else ""
        yield f"  {one.node} is {one.state}: {uses}{one.why}"
    if len(every) > NODES_NAMED:
        yield f"  and {len(every) - NODES_NAMED} more; pass --json to list all"


def _plan_lines(plan: settings_pb2.SettingsChange) -> Iterator[str]:
    for one in plan.effects:
        yield f"{subject(one.name, one.scope)}: {one.before} ({one.before_source}) -> {one.after} ({one.after_source})"
    yield from plan.notes
    yield from (f"{danger} A rollback cannot undo this." for danger in plan.dangers)


def _outcome_lines(done: settings_pb2.SettingsChange) -> Iterator[str]:
    made = f"version {done.version}" if done.version else "changed (no history is kept until the cluster is upgraded)"
    if done.pending:
        yield f"{made}; confirmed by {done.nodes - len(done.pending)} of {counted(done.nodes, 'node')}"
        yield from node_lines(done.pending)
        yield "Pending nodes apply the change when they hear from the cluster; check with `dwctl settings explain`."
    else:
        yield f"{made}; in effect on {counted(done.nodes, 'node')}" if done.nodes else made
