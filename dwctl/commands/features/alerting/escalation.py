"""dwctl alert escalation: manages which channels are notified of which alerts, and when."""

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
    reply = client.ask(client.alerts.ListEscalations, client.alerts_pb.ListEscalationsRequest())
    sink.table(_build_table(reply.escalations), as_document(reply))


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
    steps, seconds = [_parse_step(text) for text in step], _parse_seconds(remind)
    request = client.alerts_pb.EscalationInfo(
        name=policy, matchers=match, steps=steps, remind_seconds=seconds, group_by=group_by
    )
    saved = client.change(client.alerts.SetEscalation, request)
    sink.table(_build_table([saved]), as_document(saved))


@app.command(epilog="Example: dwctl alert escalation remove urgent")
def remove(client: Client, sink: Output, policy: PolicyArgument) -> None:
    """Remove an escalation policy. Removing `default` restores the built-in policy."""
    client.change(client.alerts.RemoveEscalation, client.alerts_pb.RemoveEscalationRequest(name=policy))
    sink.print_result({"removed": policy}, f"removed policy {policy}")


def _parse_step(text: str) -> dict[str, Any]:
    after, _, channels = text.rpartition(":")
    return {"after_seconds": _parse_seconds(after) if after else 0, "channels": channels.split(",")}


def _parse_seconds(text: str) -> int:
    return min(parse_duration(text), 1 << 31)


def _build_table(policies: Iterable[alerts_pb2.EscalationInfo]) -> Table:
    columns = ("policy", "matchers", Column(name="reminds", rank=1), Column(name="groups by", rank=2), "steps")
    rows = (
        (
            policy.name,
            " ".join(policy.matchers) or "all",
            format_duration(policy.remind_seconds) if policy.remind_seconds else "never",
            ", ".join(policy.group_by) or "-",
            "; ".join(map(_format_step, policy.steps)),
        )
        for policy in policies
    )
    return table("policies", columns, rows)


def _format_step(step: alerts_pb2.EscalationStep) -> str:
    channels = ", ".join("all channels" if name == "*" else name for name in step.channels)
    return (
        f"after {format_duration(step.after_seconds)}: {channels}" if step.after_seconds else f"immediately: {channels}"
    )
