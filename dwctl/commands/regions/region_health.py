"""dwctl region health: how the regions see each other."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.live_view import follow, show
from dwctl.session import ContextOption, JsonFlag, admin, as_document, output
from dwctl.tables import Column, Table, for_terminal, table
from dwd.base.errors import DwError
from dwd.base.units import format_duration

if TYPE_CHECKING:
    from rich.console import RenderableType

    from dwctl.client import AdminClient
    from dwd.pb.admin.v1.failover_pb2 import RegionHealth, ShowRegionHealthReply


def health(
    watch: Annotated[bool, typer.Option("--watch", help="Show it anew every second.")] = False,
    context: ContextOption = None,
    as_json: JsonFlag = False,
) -> None:
    """Show the health of each region as all others see it, with the evidence, and the kind of any partition."""
    if not watch:
        with admin(context) as client:
            _print(_ask(client), as_json=as_json)
        return
    console, answers = output(as_json).console(), follow(lambda: admin(context), _ask)
    if console.is_terminal and not as_json:
        show(console, answers, lambda found, _height: _page(found, console.width))
    for answer in answers:
        if isinstance(answer, DwError):
            output(as_json).error(answer)
        else:
            _print(answer, as_json=as_json)


def _ask(client: AdminClient) -> ShowRegionHealthReply:
    return client.ask(client.failovers.ShowRegionHealth, client.failover_pb.ShowRegionHealthRequest())


def _print(found: ShowRegionHealthReply, *, as_json: bool) -> None:
    sink = output(as_json)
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
    lost = f"; out of reach: {', '.join(found.out_of_reach)}" if found.out_of_reach else ""
    evidence = (f"{region.name}: {line}" for region in found.regions for line in region.evidence)
    return [f"partition, as {found.seen_from} sees it: {found.partition}{lost}", *evidence]
