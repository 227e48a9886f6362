"""dwctl heal: shows and controls repair and rebalancing."""

from typing import Annotated

import typer
lazy from rich.console import RenderableType

from dwctl.commands.blocks import heal_damaged
from dwctl.commands.cluster.settings.shortcuts import fetch_setting, set_settings
from dwctl.credentials import now_unix_ms
from dwctl.gaps import require_responses
from dwctl.live_view import poll_cluster, print_and_skip_errors, show
from dwctl.output import Output
from dwctl.session import STATUS_SECONDS, Client, ContextOption, admin, as_document
from dwctl.views import heal_page
from dwd.base.errors import InvalidArgument
from dwd.base.quantities import parse_rate
from dwd.base.short_ids import resolve_id_prefix
from dwd.base.units import counted, format_bytes
lazy from dwd.pb.admin.v1 import heal_pb2

app = typer.Typer(no_args_is_help=True)

BLOCK_CHARS = 32
"""The length of a full block ID.

`dwctl heal retry` treats a shorter ID as a prefix, and looks it up among the blocks whose repair is deferred.
"""


@app.command(epilog="Example: dwctl heal status --watch")
def status(
    sink: Output,
    watch: Annotated[bool, typer.Option("--watch", help="Refresh until interrupted.")] = False,
    context: ContextOption = None,
) -> None:
    """Show repair and rebalance progress. Includes the backlog, data at risk, throughput and deferred blocks."""
    peak_bytes = 0

    def render_page(reply: heal_pb2.HealStatusReply, height: int | None) -> RenderableType:
        nonlocal peak_bytes
        peak_bytes = max(peak_bytes, reply.todo_bytes) if watch else 0
        now_ms = now_unix_ms()
        return heal_page.render_heal_page(
            reply, now_ms=now_ms, width=sink.console().width, height=height, most_bytes=peak_bytes
        )

    if watch:
        answers = poll_cluster(lambda: admin(context), fetch_heal_status)
        if sink.on_terminal:
            show(sink.console(), answers, render_page)
        for answer in print_and_skip_errors(sink, answers):
            _print_status(sink, answer)
        return
    with admin(context) as client:
        reply = fetch_heal_status(client)
    if sink.on_terminal:
        sink.console().print(render_page(reply, None))
    else:
        _print_status(sink, reply)


def fetch_heal_status(client: Client) -> heal_pb2.HealStatusReply:
    return client.ask(client.healing.HealStatus, client.heal_pb.HealStatusRequest(), seconds=STATUS_SECONDS)


def _print_status(sink: Output, reply: heal_pb2.HealStatusReply) -> None:
    lines = (heal_page.title(reply), *reply.alarms, *heal_page.summary_lines(reply, now_unix_ms()))
    tables = [heal_page.urgency_table(reply), heal_page.nodes_table(reply), heal_page.devices_table(reply)]
    sink.page(lines, [*tables, heal_page.deferred_repairs_table(reply)] if reply.parked else tables, as_document(reply))


@app.command("list", epilog="Example: dwctl heal list --state parked --bucket photos")  # stored text
def list_(
    client: Client,
    sink: Output,
    state: Annotated[str, typer.Option(help="Filter by state: done, `parked` (deferred) or failed.")] = "",
    cause: Annotated[str, typer.Option(help="Filter by cause: missing, dead, loan, weaker or rebalance.")] = "",
    bucket: Annotated[str, typer.Option(help="Only blocks of this bucket.")] = "",
    block: Annotated[str, typer.Option(help="Only blocks with this ID or ID prefix.")] = "",
    limit: Annotated[int, typer.Option(min=1, max=1_000, help="Maximum number of recent entries to show.")] = 50,
) -> None:
    """List recorded repairs and moves with their block, cause and result."""
    known = client.ask(client.stub.ClusterStatus, client.pb.ClusterStatusRequest(), seconds=STATUS_SECONDS).nodes
    request = client.heal_pb.ListRepairsRequest(state=state, cause=cause, bucket=bucket, block=block, limit=limit)
    reply = client.ask(client.healing.ListRepairs, request, seconds=STATUS_SECONDS)
    sink.table(heal_page.repairs_table(reply, {n.id: n.name for n in known}), as_document(reply))
    require_responses(reply.unreachable)


app.command(epilog=heal_damaged.EXAMPLE)(heal_damaged.damaged)


@app.command(epilog="Example: dwctl heal retry --all")
def retry(
    client: Client,
    sink: Output,
    block: Annotated[str, typer.Argument(help="ID or ID prefix of a deferred block, from `dwctl heal status`.")] = "",
    all_: Annotated[bool, typer.Option("--all", help="Retry all deferred blocks.")] = False,
) -> None:
    """Retry deferred repairs now, without waiting for the back-off."""
    if bool(block) == all_:
        raise InvalidArgument("heal.which", "specify either a block or --all")
    if block and len(block) < BLOCK_CHARS:
        parked = {entry.block: f"{entry.bucket}/{entry.key}" for entry in fetch_heal_status(client).parked}
        block = resolve_id_prefix(block, parked, what="block", see="dwctl heal status")
    reply = client.change(client.healing.RetryRepairs, client.heal_pb.RetryRepairsRequest(block=block))
    sink.print_result(as_document(reply), f"retrying {counted(reply.retried, 'block')}")
    require_responses(reply.unreachable)


@app.command(epilog="Example: dwctl heal pace 50MiB; dwctl heal pace auto --objective 15")
def pace(
    client: Client,
    sink: Output,
    rate: Annotated[
        str, typer.Argument(help="Bytes per second per device, such as 50MiB, or auto to adapt to client latency.")
    ] = "",
    objective: Annotated[
        int | None,
        typer.Option(
            min=1, max=2**31 - 1, help="Maximum minutes that a block may stay one failure away from being unreadable."
        ),
    ] = None,
) -> None:
    """Show or set the repair and rebalance rate, and the exposure objective.

    Same as `dwctl settings set` for heal.pace and heal.exposure_minutes.
    """
    values: dict[str, str | None] = {"heal.exposure_minutes": str(objective)} if objective else {}
    if rate:
        values["heal.pace"] = None if rate == "auto" else str(parse_rate(rate))
    if values:
        set_settings(client, sink, values)
    rate = fetch_setting(client, "heal.pace")
    reply = client.heal_pb.SetHealingReply(
        pace=rate if rate == "auto" else str(parse_rate(rate)),
        exposure_minutes=int(fetch_setting(client, "heal.exposure_minutes")),
    )
    text = "adapts to client latency" if reply.pace == "auto" else f"{format_bytes(int(reply.pace))}/s per device"
    sink.print_result(as_document(reply), f"pace: {text}; exposure objective: {reply.exposure_minutes} min")
