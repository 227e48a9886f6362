"""dwctl region health: shows each region's health as observed by the others."""

from typing import Annotated

import typer
lazy from rich.console import Group, RenderableType
lazy from rich.text import Text

from dwctl.live_view import poll_cluster, print_and_skip_errors, show
from dwctl.output import Output
from dwctl.session import Client, ContextOption, admin, as_document
from dwctl.tables import Column, Table, table, to_rich_text
from dwd.base.failovers import describe_partition
from dwd.base.units import format_duration
lazy from dwd.pb.admin.v1.failover_pb2 import RegionHealth, ShowRegionHealthReply


def health(
    sink: Output,
    watch: Annotated[bool, typer.Option("--watch", help="Refresh every second.")] = False,
    context: ContextOption = None,
) -> None:
    """Show each region's health as seen by the other regions.

    Includes the evidence and the type of any network partition.
    """
    if not watch:
        with admin(context) as client:
            _print_health(sink, _fetch_health(client))
        return
    console, answers = sink.console(), poll_cluster(lambda: admin(context), _fetch_health)
    if console.is_terminal and not sink.as_json:
        show(console, answers, lambda reply, _height: _render_page(reply, console.width))
    for answer in print_and_skip_errors(sink, answers):
        _print_health(sink, answer)


def _fetch_health(client: Client) -> ShowRegionHealthReply:
    return client.ask(client.failovers.ShowRegionHealth, client.failover_pb.ShowRegionHealthRequest())


def _print_health(sink: Output, reply: ShowRegionHealthReply) -> None:
    sink.table(_build_table(reply), as_document(reply))
    for line in _list_findings(reply):
        sink.note(line)


def _render_page(reply: ShowRegionHealthReply, width: int) -> RenderableType:
    return Group(to_rich_text(_build_table(reply), width), *map(Text, _list_findings(reply)))


def _build_table(reply: ShowRegionHealthReply) -> Table:
    columns = (
        "region",
        Column(name="health", is_state=True),
        Column(name="state", is_state=True),
        "clients",
        Column(name="behind", is_number=True, rank=1),
        Column(name="heard by", rank=2),
    )
    return table("regions", columns, map(_format_row, reply.regions))


def _format_row(region: RegionHealth) -> tuple[str, ...]:
    lags = [probe.lag_seconds for probe in region.observations if probe.HasField("lag_seconds") and not region.witness]
    answered = [probe for probe in region.observations if probe.HasField("round_trip_seconds")]
    clients = "witness" if region.witness else "served" if region.takes_writes else "read only"
    if region.catching_up and region.takes_writes:
        clients = "once caught up"
    return (
        *(region.name, region.health, region.state),
        f"sent to {region.clients_go_to}" if region.clients_go_to else "once seeded" if region.seeding else clients,
        format_duration(max(lags)) if lags else "-",
        ", ".join(f"{probe.by} in {format_duration(probe.round_trip_seconds)}" for probe in answered) or "-",
    )


def _list_findings(reply: ShowRegionHealthReply) -> list[str]:
    lost = f"; unreachable: {', '.join(reply.out_of_reach)}" if reply.out_of_reach else ""
    evidence = (f"{region.name}: {line}" for region in reply.regions for line in region.evidence)
    return [f"partition as seen from {reply.seen_from}: {describe_partition(reply.partition)}{lost}", *evidence]
