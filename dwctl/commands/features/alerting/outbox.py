"""dwctl alert outbox: manages notifications that are still pending or could not be delivered (dead letters)."""

from collections.abc import Iterable
from typing import Annotated

import typer

from dwctl.gaps import cut_list_error, incomplete_error
from dwctl.output import Output, confirm
from dwctl.session import Client, YesFlag, as_document
from dwctl.tables import Column, Table, format_utc, table
from dwd.base.units import counted, join_first_few
lazy from dwd.pb.admin.v1 import alerts_pb2

app = typer.Typer(no_args_is_help=True)
STALE = "the control group has no reachable leader: this is one node's copy, and no rules are being evaluated"
DeliveriesArgument = Annotated[list[str] | None, typer.Argument(help="Delivery IDs such as d42; default: all.")]
ChannelOption = Annotated[str, typer.Option(help="Only deliveries to this channel.")]


@app.command("list", epilog="Example: dwctl alert outbox list")
def list_(client: Client, sink: Output, channel: ChannelOption = "") -> None:
    """List pending notifications and dead letters."""
    reply = client.ask(client.alerts.ListDeliveries, client.alerts_pb.ListDeliveriesRequest(channel=channel))
    sink.table(deliveries_table(reply.deliveries), as_document(reply))
    if any(delivery.dead for delivery in reply.deliveries):
        sink.note("fix the channel, then resend dead letters with `dwctl alert outbox retry`")
    if reply.stale:
        raise incomplete_error(STALE)
    if reply.more:
        raise cut_list_error("deliveries", "filter with --channel")


@app.command(epilog="Example: dwctl alert outbox retry --channel pager")
def retry(client: Client, sink: Output, deliveries: DeliveriesArgument = None, channel: ChannelOption = "") -> None:
    """Retry notifications now, including dead letters."""
    request = client.alerts_pb.ChangeDeliveriesRequest(ids=deliveries, channel=channel)
    reply = client.change(client.alerts.RetryDeliveries, request)
    sink.print_result(as_document(reply), f"retrying {join_first_few(reply.ids)}" if reply.ids else "nothing to retry")


@app.command(epilog="Example: dwctl alert outbox drop d42")
def drop(
    client: Client,
    sink: Output,
    deliveries: DeliveriesArgument = None,
    channel: ChannelOption = "",
    yes: YesFlag = False,
) -> None:
    """Delete dead letters without sending them."""
    which = join_first_few(deliveries) if deliveries else f"all dead letters{f' of {channel}' if channel else ''}"
    confirm(f"Delete {which}? These notifications will never be sent.", yes=yes)
    request = client.alerts_pb.ChangeDeliveriesRequest(ids=deliveries, channel=channel)
    reply = client.change(client.alerts.DropDeliveries, request)
    sink.print_result(as_document(reply), f"deleted {counted(len(reply.ids), 'dead letter')}")


def deliveries_table(deliveries: Iterable[alerts_pb2.DeliveryInfo]) -> Table:
    columns = (
        "delivery",
        "channel",
        Column(name="action", rank=1),
        Column(name="state", is_state=True),
        Column(name="tries", rank=2, is_number=True),
        Column(name="next", rank=4),
        Column(name="title", rank=3),
        "error",
    )
    rows = (
        (
            *(entry.id, entry.channel, entry.action, "dead" if entry.dead else "waiting", str(entry.attempts)),
            *(format_utc(entry.due_unix_ms), entry.title, entry.error or "-"),
        )
        for entry in deliveries
    )
    return table("deliveries", columns, rows)
