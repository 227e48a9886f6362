"""dwctl region health: how the regions see each other."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.live_view import follow, reporting_errors, show
from dwctl.output import Output
from dwctl.session import Client, ContextOption, admin, as_document
from dwctl.tables import Column, Table, for_terminal, table
from dwd.base.failovers import partition_in_words
from dwd.base.units import format_duration

if TYPE_CHECKING:
    from rich.console import RenderableType

    from dwd.pb.admin.v1.failover_pb2 import RegionHealth, ShowRegionHealthReply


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
            _print(sink, _ask(client))
        return
    console, answers = sink.console(), follow(lambda: admin(context), _ask)
    if console.is_terminal and not sink.as_json:
        show(console, answers, lambda found, _height: _page(found, console.width))
    for answer in reporting_errors(sink, answers):
        _print(sink, answer)


def _ask(client: Client) -> ShowRegionHealthReply:
    return client.ask(client.failovers.ShowRegionHealth, client.failover_pb.ShowRegionHealthRequest())


def _print(sink: Output, found: ShowRegionHealthReply) -> None:
    sink.table(_table(found), as_document(found))
    for line in _findings(found):
        sink.note(line)


def _page(found: ShowRegionHealthReply, width: int) -> RenderableType:
    from rich.console import Group
    from rich.text import Text

    return Group(for_terminal(_table(found), width), *map(Text, _findings(found)))


def _table(found: ShowRegionHealthReply) -> Table:
    columns = (
        "region",
        Column(name="health", is_state=True),
        Column(name="state", is_state=True),
        "clients",
        Column(name="behind", is_number=True, rank=1),
        Column(name="heard by", rank=2),
    )
    return table("regions", columns, map(_row, found.regions))


def _row(region: RegionHealth) -> tuple[str, ...]:
    lags = [one.lag_seconds for one in region.observations if one.HasField("lag_seconds") and not region.witness]
    heard = [one for one in region.observations if one.HasField("round_trip_seconds")]
    clients = "witness" if region.witness else "served" if region.takes_writes else "read only"
    return (
        *(region.name, region.health, region.state),
        f"sent to {region.clients_go_to}" if region.clients_go_to else "once seeded" if region.seeding else clients,
        format_duration(max(lags)) if lags else "-",
        ", ".join(f"{one.by} in {format_duration(one.round_trip_seconds)}" for one in heard) or "-",
    )


def _findings(found: ShowRegionHealthReply) -> list[str]:
    lost = f"; unreachable: {', '.join(found.out_of_reach)}" if found.out_of_reach else ""
    evidence = (f"{region.name}: {line}" for region in found.regions for line in region.evidence)
    return [f"partition as seen from {found.seen_from}: {partition_in_words(found.partition)}{lost}", *evidence]
