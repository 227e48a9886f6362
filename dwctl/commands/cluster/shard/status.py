"""dwctl shard list, show, hot, history and forecast."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.output import Output
from dwctl.session import GROUP_MAX, Client, as_document
from dwctl.tables import Column, Table, table, when
from dwd.base.units import counted, format_bytes, format_duration, natural

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import shards_pb2

app = typer.Typer()

ShardArgument = Annotated[int, typer.Argument(min=1, max=GROUP_MAX, help="Shard number from `dwctl shard list`.")]
AnyShardArgument = Annotated[int | None, typer.Argument(min=1, max=GROUP_MAX, help="Only this shard.")]
RATE_LEAST = 0.1
"""A table shows no smaller rate than this, other than 0."""
SHARD = Column(name="shard", is_number=True)
CHECKS_SHOWN = 10


@app.command("list", epilog="Example: dwctl shard list")
def list_(client: Client, sink: Output) -> None:
    """List shards in key order, with size and load. A shard is due to split at 100% pressure."""
    found = client.ask(client.shards.ListShards, client.shards_pb.ListShardsRequest())
    columns = (
        SHARD,
        "from",
        Column(name="leader", is_state=True),
        Column(name="voters", rank=5),
        Column(name="objects", is_number=True),
        Column(name="size", is_number=True, rank=2),
        Column(name="ops/s", is_number=True),
        Column(name="log/s", is_number=True, rank=4),
        Column(name="cores", is_number=True, rank=3),
        Column(name="pressure", is_number=True),
        Column(name="job", rank=1),
    )
    sink.table(table("shards", columns, map(_row, found.shards)), as_document(found))


@app.command(epilog="Example: dwctl shard show 1")
def show(client: Client, sink: Output, shard: ShardArgument) -> None:
    """Show a shard's key range, members, size, load and best split point."""
    found = client.ask(client.shards.ShowShard, client.shards_pb.ShowShardRequest(shard=shard))
    sink.value(as_document(found), "\n".join(f"{name:<10}{text}" for name, text in _facts(found)))


@app.command(epilog="Example: dwctl shard hot; dwctl shard hot 1 --limit 100")
def hot(
    client: Client,
    sink: Output,
    shard: AnyShardArgument = None,
    limit: Annotated[int, typer.Option(min=1, max=100, help="Number of keys to list.")] = 10,
) -> None:
    """List the most used keys.

    Covers the last one or two measurement windows. The true rate may be lower by up to the error shown.
    """
    found = client.ask(client.shards.ListHotKeys, client.shards_pb.ListHotKeysRequest(shard=shard, limit=limit))
    columns = (Column(name="key"), SHARD, *(Column(name=n, is_number=True) for n in ("ops/s", "error", "of shard")))
    rows = ((k.key, str(k.shard), rate(k.operations), rate(k.error), f"{k.share:.0%}") for k in found.keys)
    sink.table(table("recently used keys", columns, rows), as_document(found))
    if found.unlisted:
        sink.note(f"no other key exceeded {rate(max(found.unlisted, RATE_LEAST))} operations per second")
    for remark in found.remarks:
        sink.note(remark)


@app.command(epilog="Example: dwctl shard history; dwctl shard history 1 --limit 100")
def history(
    client: Client,
    sink: Output,
    shard: AnyShardArgument = None,
    limit: Annotated[int, typer.Option(min=1, max=500, help="Number of recent decisions to show.")] = 10,
) -> None:
    """Show automatic shard decisions and the reasons for them. For all shard changes, use `dwctl events`."""
    request = client.shards_pb.ListShardDecisionsRequest(shard=shard, limit=limit)
    found = client.ask(client.shards.ListShardDecisions, request)
    if sink.on_terminal and found.decisions:
        sink.value(as_document(found), "\n\n".join("\n".join(_decision(one)) for one in found.decisions))
        return
    rows = (
        (when(one.unix_ms), str(one.shard), one.mode, one.seen, "; ".join(one.considered), one.chosen, one.job or "-")
        for one in found.decisions
    )
    columns = ("when", SHARD, "mode", "seen", "considered", "chosen", "job")
    sink.table(table("decisions", columns, rows), as_document(found))
    if not found.decisions:
        sink.note("for manual splits and merges, see `dwctl events --kind shard`")


def rate(figure: float) -> str:
    """Renders a rate with a decimal only where it is small."""
    return f"{figure:,.0f}" if figure >= 10 or figure < RATE_LEAST / 2 else f"{figure:.1f}"


@app.command(epilog="Example: dwctl shard forecast; dwctl shard forecast 1")
def forecast(client: Client, sink: Output, shard: AnyShardArgument = None) -> None:
    """Forecast operations per second for each shard.

    For a single shard, also compares past forecasts with the actual load.
    """
    found = client.ask(client.shards.ForecastShards, client.shards_pb.ForecastShardsRequest(shard=shard))
    if not found.shards:
        sink.value(as_document(found), f"no forecast yet: the first one is due within {found.window_seconds} s")
        return
    acts = "splits shards before they reach it" if found.mode == "predictive" else "does not act on forecasts"
    lines = (
        f"The limit is {found.limit:,.0f} operations per second. The {found.mode} mode {acts}.",
        f"Forecasts do not trigger a split if the shard's past forecasts were off by more than {found.error_max:.0%}.",
    )
    checks = found.shards[0].checks[-CHECKS_SHOWN:]
    sink.page(lines, [_forecasts(found), *([_checks(checks)] if checks else [])], as_document(found))


def _row(one: shards_pb2.ShardInfo) -> tuple[str, ...]:
    figures = (
        f"{one.objects:,}",
        format_bytes(one.bytes),
        rate(one.load.operations),
        format_bytes(round(one.load.log_bytes)),
        f"{one.load.processor:.2f}",
        f"{one.pressure:.0%}",
    )
    return (
        str(one.group),
        one.start or "(first)",
        one.leader or "none",
        " ".join(sorted(one.voters, key=natural)) or "-",
        *(figure if one.leader else "?" for figure in figures),
        f"{one.job} {one.job_kind.removeprefix('shard.')}" if one.job else "-",
    )


def _facts(found: shards_pb2.ShowShardReply) -> Iterator[tuple[str, str]]:
    one, load = found.shard, found.shard.load
    yield "shard", str(one.group)
    yield "from", one.start or "the first key"
    yield "before", one.end or "the end of the key space"
    if not one.leader:
        yield "leader", f"unreachable; see `dwctl raft status {one.group}`"
        return
    yield "leader", one.leader
    yield "voters", ", ".join(sorted(one.voters, key=natural)) + (" (pinned)" if found.pinned else "")
    yield "size", f"{counted(one.objects, 'object', commas=True)}, {format_bytes(one.bytes)}"
    yield "load", f"{rate(load.reads)} reads/s, {rate(load.writes)} writes/s"
    yield "cost", f"{format_bytes(round(load.log_bytes))}/s of log, {load.processor:.2f} cores"
    yield "pressure", found.pressure
    yield "keys", found.spread_words
    if one.job:
        yield "job", f"{one.job_kind}; see `dwctl job watch {one.job}`"


def _decision(one: shards_pb2.ShardDecision) -> Iterator[str]:
    yield f"{when(one.unix_ms)}  shard {one.shard}, {one.mode} mode"
    yield f"  observed: {one.seen}"
    yield from (f"  considered: {remark}" for remark in one.considered)
    yield f"  decision: {one.chosen}" + (f" (job {one.job})" if one.job else "")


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
