"""Plans, confirms and applies settings changes, and reports which nodes applied them."""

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
    """Applies a settings change. Raises DwError.

    Asks for confirmation if `question` is given, or if the cluster reports effects that a rollback cannot undo, or
    that may lock out clients. After a confirmation, the change is rejected if the settings have changed since.
    """
    plan = client.ask(client.settings.PlanSettings, request)
    if dry_run or not plan.changes:
        last = (
            "dry run: nothing was changed"
            if plan.changes
            else "nothing to change: the settings already have these values"
        )
        sink.print_result(as_document(plan), "\n".join((*_describe_plan(plan), last)))
        return
    asks = bool(question or plan.dangers or plan.risks)
    if asks:
        sink.note("\n".join(_describe_plan(plan)))
        confirm(question or "Continue?", yes=yes)
        request.if_version = plan.base_version
    applied = client.change(client.settings.ChangeSettings, request)
    sink.print_result(
        as_document(applied), "\n".join((*(() if asks else _describe_plan(applied)), *_describe_outcome(applied)))
    )


def format_scoped_name(name: str, scope: str) -> str:
    """Returns a setting's name with its scope, if any, such as "heal.pace for node n3"."""
    return f"{name} for {scope}" if scope else name


def describe_lagging_nodes(nodes: Iterable[settings_pb2.SettingOnNode]) -> Iterator[str]:
    """Yields a line for each node that does not use the expected value, with the reason."""
    lagging = list(nodes)
    for entry in lagging[:NODES_NAMED]:
        uses = f"it uses {entry.uses} instead of {entry.should_use}; " if entry.uses else ""
        yield f"  {entry.node} is {entry.state}: {uses}{entry.why}"
    if len(lagging) > NODES_NAMED:
        yield f"  and {len(lagging) - NODES_NAMED} more; pass --json to list all"


def _describe_plan(plan: settings_pb2.SettingsChange) -> Iterator[str]:
    for effect in plan.effects:
        yield (
            f"{format_scoped_name(effect.name, effect.scope)}: {effect.before} ({effect.before_source}) -> "
            f"{effect.after} ({effect.after_source})"
        )
    yield from plan.notes
    yield from plan.risks
    yield from (f"{danger} A rollback cannot undo this." for danger in plan.dangers)


def _describe_outcome(applied: settings_pb2.SettingsChange) -> Iterator[str]:
    summary = (
        f"version {applied.version}"
        if applied.version
        else "changed (no history is kept until the cluster is upgraded)"
    )
    if applied.pending:
        yield f"{summary}; confirmed by {applied.nodes - len(applied.pending)} of {counted(applied.nodes, 'node')}"
        yield from describe_lagging_nodes(applied.pending)
        if any(node.state in {"lagging", "unreachable"} for node in applied.pending):
            yield "Pending nodes apply the change when they hear from the cluster; check with `dwctl settings explain`."
    else:
        yield f"{summary}; in effect on {counted(applied.nodes, 'node')}" if applied.nodes else summary
