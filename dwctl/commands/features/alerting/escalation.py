"""dwctl alert escalation: manages which channels are notified of which alerts, and when."""

from collections.abc import Iterable
from typing import Annotated, Any

import typer

from dwctl.kept_options import drop_default
from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import Column, Table, table
from dwd.base.quantities import parse_duration
from dwd.base.units import format_duration
lazy from dwd.pb.admin.v1 import alerts_pb2

REMIND_DEFAULT = "4h"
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
        list[str] | None,
        typer.Option(
            help="[AFTER:]CHANNEL[,CHANNEL]: channels to notify unless the alert is acknowledged; repeatable."
        ),
    ] = None,
    match: Annotated[
        list[str] | None, typer.Option(help="Apply to alerts that match, such as node=n3; repeatable.")
    ] = None,
    remind: Annotated[
        str | None,
        typer.Option(
            help="Interval between reminders until the alert is acknowledged; 0s disables them.", callback=drop_default
        ),
    ] = REMIND_DEFAULT,
    group_by: Annotated[
        list[str] | None, typer.Option(help="Open one incident per value of this label; repeatable.")
    ] = None,
) -> None:
    """Add or change an escalation policy. The channel '*' means all channels.

    Omitted options keep their values. An empty --match or --group-by removes them.
    """
    steps, seconds = [_parse_step(text) for text in step or ()], None if remind is None else _parse_seconds(remind)
    known = client.ask(client.alerts.ListEscalations, client.alerts_pb.ListEscalationsRequest()).escalations
    new = client.alerts_pb.EscalationInfo(remind_seconds=_parse_seconds(REMIND_DEFAULT))
    old = next((each for each in known if each.name == policy), new)
    if not (steps or old.steps):
        raise typer.BadParameter("a new policy needs --step")
    request = client.alerts_pb.EscalationInfo(
        name=policy,
        matchers=list(filter(None, match or old.matchers)),
        steps=steps or old.steps,
        remind_seconds=old.remind_seconds if seconds is None else seconds,
        group_by=list(filter(None, group_by or old.group_by)),
        replace=True,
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
