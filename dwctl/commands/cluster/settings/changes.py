"""Plans, confirms and applies settings changes, and reports which nodes applied them."""

from collections.abc import Iterable, Iterator
from typing import Annotated

import typer

from dwctl.output import Output, can_ask, confirm, print_stderr
from dwctl.session import Client, as_document
from dwd.base.units import counted
lazy from dwd.pb.admin.v1 import settings_pb2

TIER_SETTING = "blocks.tier"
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
    """Plans a settings change, has it confirmed, and applies it. Raises DwError."""
    plan = client.ask(client.settings.PlanSettings, request)
    if dry_run or not plan.changes:
        last = (
            "dry run: nothing was changed"
            if plan.changes
            else "nothing to change: the settings already have these values"
        )
        sink.print_result(as_document(plan), "\n".join((*_describe_plan(plan), last)))
        return
    is_confirmed = confirm_plan(sink, plan, question=question, yes=yes)
    apply_change(client, sink, request, plan if is_confirmed else None)


def confirm_plan(sink: Output, plan: settings_pb2.SettingsChange, *, question: str = "", yes: bool) -> bool:
    """Shows the plan and asks, if it needs that. Returns whether it did. Raises SafetyRefused.

    It needs that if `question` is given, if a rollback cannot undo its effects, or if it may lock out clients. A change
    of the tier needs it only at a terminal.
    """
    must_ask = bool(question or plan.dangers or plan.risks)
    if not (must_ask or (can_ask() and any(effect.name == TIER_SETTING for effect in plan.effects))):
        return False
    text = "\n".join(_describe_plan(plan))
    if can_ask() and not yes:
        print_stderr(f"{text}\n")  # like the question, in every output format
    else:
        sink.note(text)
    confirm(question or "Continue?", yes=yes)
    return True


def apply_change(
    client: Client,
    sink: Output,
    request: settings_pb2.SettingsChangeRequest,
    confirmed: settings_pb2.SettingsChange | None,
) -> None:
    """Applies a change. It is rejected if the settings have changed since the `confirmed` plan. Raises DwError."""
    if confirmed is not None:
        request.if_version = confirmed.base_version
    applied = client.change(client.settings.ChangeSettings, request)
    effects = _describe_plan(applied) if confirmed is None else ()
    sink.print_result(as_document(applied), "\n".join((*effects, *_describe_outcome(applied))))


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
