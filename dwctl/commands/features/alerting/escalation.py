"""dwctl alert escalation: who is told of which alerts, and when."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Annotated, Any

import typer

from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import Column, Table, table
from dwd.base.quantities import parse_duration
from dwd.base.units import format_duration

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import alerts_pb2

app = typer.Typer(no_args_is_help=True)
PolicyArgument = Annotated[
    str, typer.Argument(help="Policy name. Policies are matched in name order, with `default` last.")
]


@app.command("list", epilog="Example: dwctl alert escalation list")
def list_(client: Client, sink: Output) -> None:
    """List escalation policies. An alert uses the first policy that matches it."""
    found = client.ask(client.alerts.ListEscalations, client.alerts_pb.ListEscalationsRequest())
    sink.table(_table(found.escalations), as_document(found))


@app.command(
    "set", epilog="Example: dwctl alert escalation set urgent --match severity=critical --step chat --step 15m:pager"
)
def set_(
    client: Client,
    sink: Output,
    policy: PolicyArgument,
    step: Annotated[
        list[str],
        typer.Option(
            help="[AFTER:]CHANNEL[,CHANNEL]: channels to notify unless the alert is acknowledged; repeatable."
        ),
    ],
    match: Annotated[
        list[str] | None, typer.Option(help="Apply to alerts that match, such as node=n3; repeatable.")
    ] = None,
    remind: Annotated[
        str, typer.Option(help="Interval between reminders until the alert is acknowledged; 0s disables them.")
    ] = "4h",
    group_by: Annotated[
        list[str] | None, typer.Option(help="Open one incident per value of this label; repeatable.")
    ] = None,
) -> None:
    """Add or replace an escalation policy. The channel '*' means all channels."""
    steps, seconds = [_step(text) for text in step], _seconds(remind)
    request = client.alerts_pb.EscalationInfo(
        name=policy, matchers=match, steps=steps, remind_seconds=seconds, group_by=group_by
    )
    made = client.change(client.alerts.SetEscalation, request)
    sink.table(_table([made]), as_document(made))


@app.command(epilog="Example: dwctl alert escalation remove urgent")
def remove(client: Client, sink: Output, policy: PolicyArgument) -> None:
    """Remove an escalation policy. Removing `default` restores the built-in policy."""
    client.change(client.alerts.RemoveEscalation, client.alerts_pb.RemoveEscalationRequest(name=policy))
    sink.value({"removed": policy}, f"removed policy {policy}")


def _step(text: str) -> dict[str, Any]:
    after, _, channels = text.rpartition(":")
    return {"after_seconds": _seconds(after) if after else 0, "channels": channels.split(",")}


def _seconds(text: str) -> int:
    return min(parse_duration(text), 1 << 31)


def _table(policies: Iterable[alerts_pb2.EscalationInfo]) -> Table:
    columns = ("policy", "matchers", Column(name="reminds", rank=1), Column(name="groups by", rank=2), "steps")
    rows = (
        (
            one.name,
            " ".join(one.matchers) or "all",
            format_duration(one.remind_seconds) if one.remind_seconds else "never",
            ", ".join(one.group_by) or "-",
            "; ".join(map(_step_text, one.steps)),
        )
        for one in policies
    )
    return table("policies", columns, rows)


def _step_text(step: alerts_pb2.EscalationStep) -> str:
    channels = ", ".join("all channels" if name == "*" else name for name in step.channels)
    return (
        f"after {format_duration(step.after_seconds)}: {channels}" if step.after_seconds else f"immediately: {channels}"
    )
