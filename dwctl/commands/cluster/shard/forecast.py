"""dwctl shard forecast: the load to come, and how good earlier forecasts were."""

from __future__ import annotations

from typing import TYPE_CHECKING

import typer

from dwctl.commands.cluster.shard.status import SHARD, AnyShardArgument, rate
from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import Column, Table, table
from dwctl.text import when
from dwd.base.units import format_duration

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import shards_pb2

app = typer.Typer()

CHECKS_SHOWN = 10


@app.command(epilog="Example: dwctl shard forecast; dwctl shard forecast 1")
def forecast(client: Client, sink: Output, shard: AnyShardArgument = None) -> None:
    """Forecast the operations a second of the shards. For one shard, also compare past forecasts with what came."""
    found = client.ask(client.shards.ForecastShards, client.shards_pb.ForecastShardsRequest(shard=shard))
    if not found.shards:
        sink.value(as_document(found), f"no forecast yet: the first one comes within {found.window_seconds} s")
        return
    acts = "splits before it" if found.mode == "predictive" else "does not act on forecasts"
    lines = (
        f"The limit is {found.limit:,.0f} operations a second. The {found.mode} mode {acts}.",
        f"A shard whose forecasts were more than {found.error_max:.0%} off is not split by them.",
    )
    checks = found.shards[0].checks[-CHECKS_SHOWN:]
    sink.page(lines, [_forecasts(found), *([_checks(checks)] if checks else [])], as_document(found))


def _forecasts(found: shards_pb2.ForecastShardsReply) -> Table:
    horizon = format_duration(len(found.shards[0].ahead) * found.window_seconds)
    figures = (Column(name=name, is_number=True) for name in ("ops/s", f"in {horizon}", "limit in", "past error"))
    rows = (
        (
            str(one.shard),
            rate(one.operations),
            rate(one.ahead[-1]),
            format_duration(one.limit_in_seconds) if one.HasField("limit_in_seconds") else "-",
            f"{one.error:.0%}" if one.HasField("error") else "-",
            one.state,
        )
        for one in found.shards
    )
    return table("forecasts", (SHARD, *figures, Column(name="state", is_state=True)), rows)


def _checks(checks: list[shards_pb2.ForecastCheck]) -> Table:
    columns = ("when", Column(name="was forecast", is_number=True), Column(name="came", is_number=True))
    return table("checks", columns, ((when(one.unix_ms), rate(one.forecast), rate(one.actual)) for one in checks))
