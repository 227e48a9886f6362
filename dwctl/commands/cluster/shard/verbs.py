"""dwctl shard: shows the metadata shards and their load, and splits, merges and moves them.

Each change starts a job.
"""

from collections.abc import Iterator
from typing import Annotated

import typer

from dwctl.commands.cluster.shard import mode
from dwctl.jobs import ForceFirstJobFlags, run_job
from dwctl.output import Output
from dwctl.session import GROUP_MAX, Client, as_document
from dwctl.tables import Column, Table, format_utc, table
from dwd.base.errors import InvalidArgument, SafetyRefused
from dwd.base.units import counted, format_bytes, format_duration, natural_sort_key
lazy from dwd.pb.admin.v1 import shards_pb2

app = typer.Typer(no_args_is_help=True)
app.add_typer(mode.app, name="mode", help="Control automatic shard splits, merges and moves.")
ShardArgument = Annotated[int, typer.Argument(min=1, max=GROUP_MAX, help="Shard number from `dwctl shard list`.")]
AnyShardArgument = Annotated[int | None, typer.Argument(min=1, max=GROUP_MAX, help="Only this shard.")]
RATE_LEAST = 0.1
"""The smallest nonzero rate that a table shows."""
SHARD = Column(name="shard", is_number=True)
CHECKS_SHOWN = 10


@app.command("list", epilog="Example: dwctl shard list")
def list_(client: Client, sink: Output) -> None:
    """List shards in key order, with size and load. A shard is due to split at 100% pressure."""
    reply = client.ask(client.shards.ListShards, client.shards_pb.ListShardsRequest())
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
    sink.table(table("shards", columns, map(_format_row, reply.shards)), as_document(reply))


@app.command(epilog="Example: dwctl shard show 1")
def show(client: Client, sink: Output, shard: ShardArgument) -> None:
    """Show a shard's key range, members, size, load and best split point."""
    reply = client.ask(client.shards.ShowShard, client.shards_pb.ShowShardRequest(shard=shard))
    sink.print_result(as_document(reply), "\n".join(f"{name:<10}{text}" for name, text in _describe_shard(reply)))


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
    reply = client.ask(client.shards.ListHotKeys, client.shards_pb.ListHotKeysRequest(shard=shard, limit=limit))
    columns = (Column(name="key"), SHARD, *(Column(name=n, is_number=True) for n in ("ops/s", "error", "of shard")))
    rows = (
        (k.key, str(k.shard), format_operation_rate(k.operations), format_operation_rate(k.error), f"{k.share:.0%}")
        for k in reply.keys
    )
    sink.table(table("recently used keys", columns, rows), as_document(reply))
    if reply.unlisted:
        sink.note(
            f"no other key exceeded {format_operation_rate(max(reply.unlisted, RATE_LEAST))} operations per second"
        )
    for remark in reply.remarks:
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
    reply = client.ask(client.shards.ListShardDecisions, request)
    if sink.on_terminal and reply.decisions:
        sink.print_result(
            as_document(reply), "\n\n".join("\n".join(_describe_decision(decision)) for decision in reply.decisions)
        )
        return
    rows = (
        (
            format_utc(decision.unix_ms),
            str(decision.shard),
            decision.mode,
            decision.seen,
            "; ".join(decision.considered),
            decision.chosen,
            decision.job or "-",
        )
        for decision in reply.decisions
    )
    columns = ("when", SHARD, "mode", "seen", "considered", "chosen", "job")
    sink.table(table("decisions", columns, rows), as_document(reply))
    if not reply.decisions:
        sink.note("for manual splits and merges, see `dwctl events --kind shard`")


def format_operation_rate(figure: float) -> str:
    """Formats a rate. Rates below 10 get one decimal place, unless they round to 0.0. All others get none."""
    return f"{figure:,.0f}" if figure >= 10 or figure < RATE_LEAST / 2 else f"{figure:.1f}"


@app.command(epilog="Example: dwctl shard forecast; dwctl shard forecast 1")
def forecast(client: Client, sink: Output, shard: AnyShardArgument = None) -> None:
    """Forecast operations per second for each shard.

    For a single shard, also compares past forecasts with the actual load.
    """
    reply = client.ask(client.shards.ForecastShards, client.shards_pb.ForecastShardsRequest(shard=shard))
    if not reply.shards:
        sink.print_result(as_document(reply), f"no forecast yet: the first one is due within {reply.window_seconds} s")
        return
    acts = "splits shards before they reach it" if reply.mode == "predictive" else "does not act on forecasts"
    lines = (
        f"The limit is {reply.limit:,.0f} operations per second. The {reply.mode} mode {acts}.",
        f"Forecasts do not trigger a split if the shard's past forecasts were off by more than {reply.error_max:.0%}.",
    )
    checks = reply.shards[0].checks[-CHECKS_SHOWN:]
    sink.page(
        lines,
        [_build_forecast_table(reply), *([_build_past_forecasts_table(checks)] if checks else [])],
        as_document(reply),
    )


@app.command(epilog="Example: dwctl shard split 1; dwctl shard split 1 --at photos/2026/ --dry-run")
def split(
    client: Client,
    sink: Output,
    flags: ForceFirstJobFlags,
    shard: ShardArgument,
    at: Annotated[str, typer.Option(metavar="BUCKET/KEY", help="The first key of the upper half.")] = "",
) -> None:
    """Split a shard in two while it stays online.

    Splits at the load median, or at the key median if the shard is idle.
    """
    named = _encode_key(at) if at else ""
    key = named or _fetch_load_median(client, sink, shard, force=flags.force)
    arguments = {"shard": str(shard), **({"at": key} if key else {})}
    run_job(client, sink, "shard.split", arguments, flags)


@app.command(epilog="Example: dwctl shard merge 2")
def merge(client: Client, sink: Output, flags: ForceFirstJobFlags, shard: ShardArgument) -> None:
    """Merge a shard with the next one in `dwctl shard list`."""
    run_job(client, sink, "shard.merge", {"shard": str(shard)}, flags)


@app.command(epilog="Example: dwctl shard move 1 --from n1 --to n6; dwctl shard move 1 --from n1")
def move(
    client: Client,
    sink: Output,
    flags: ForceFirstJobFlags,
    shard: ShardArgument,
    source: Annotated[str, typer.Option("--from", metavar="NODE", help="The voter to move the replica from.")],
    target: Annotated[
        str, typer.Option("--to", metavar="NODE", help="The destination; default: the emptiest suitable node.")
    ] = "",
) -> None:
    """Move a shard replica to another node while the shard stays online."""
    arguments = {"shard": str(shard), "from": source, **({"to": target} if target else {})}
    run_job(client, sink, "shard.move", arguments, flags)


def _format_row(shard: shards_pb2.ShardInfo) -> tuple[str, ...]:
    figures = (
        f"{shard.objects:,}",
        format_bytes(shard.bytes),
        format_operation_rate(shard.load.operations),
        format_bytes(round(shard.load.log_bytes)),
        f"{shard.load.processor:.2f}",
        f"{shard.pressure:.0%}",
    )
    return (
        str(shard.group),
        shard.start or "(first)",
        shard.leader or "none",
        " ".join(sorted(shard.voters, key=natural_sort_key)) or "-",
        *(figure if shard.leader else "?" for figure in figures),
        f"{shard.job} {shard.job_kind.removeprefix('shard.')}" if shard.job else "-",
    )


def _describe_shard(reply: shards_pb2.ShowShardReply) -> Iterator[tuple[str, str]]:
    shard, load = reply.shard, reply.shard.load
    yield "shard", str(shard.group)
    yield "from", shard.start or "the first key"
    yield "before", shard.end or "the end of the key space"
    if not shard.leader:
        yield "leader", f"unreachable; see `dwctl raft status {shard.group}`"
        return
    yield "leader", shard.leader
    yield "voters", ", ".join(sorted(shard.voters, key=natural_sort_key)) + (" (pinned)" if reply.pinned else "")
    yield "size", f"{counted(shard.objects, 'object', commas=True)}, {format_bytes(shard.bytes)}"
    yield "load", f"{format_operation_rate(load.reads)} reads/s, {format_operation_rate(load.writes)} writes/s"
    yield "cost", f"{format_bytes(round(load.log_bytes))}/s of log, {load.processor:.2f} cores"
    yield "pressure", reply.pressure
    yield "keys", reply.spread_words
    if shard.job:
        yield "job", f"{shard.job_kind}; see `dwctl job watch {shard.job}`"


def _describe_decision(decision: shards_pb2.ShardDecision) -> Iterator[str]:
    yield f"{format_utc(decision.unix_ms)}  shard {decision.shard}, {decision.mode} mode"
    yield f"  observed: {decision.seen}"
    yield from (f"  considered: {remark}" for remark in decision.considered)
    yield f"  decision: {decision.chosen}" + (f" (job {decision.job})" if decision.job else "")


def _build_forecast_table(reply: shards_pb2.ForecastShardsReply) -> Table:
    horizon = format_duration(len(reply.shards[0].ahead) * reply.window_seconds)
    figures = (Column(name=name, is_number=True) for name in ("ops/s", f"in {horizon}", "limit in", "past error"))
    rows = (
        (
            str(entry.shard),
            format_operation_rate(entry.operations),
            format_operation_rate(entry.ahead[-1]),
            format_duration(entry.limit_in_seconds) if entry.HasField("limit_in_seconds") else "-",
            f"{entry.error:.0%}" if entry.HasField("error") else "-",
            entry.state,
        )
        for entry in reply.shards
    )
    return table("forecasts", (SHARD, *figures, Column(name="state", is_state=True)), rows)


def _build_past_forecasts_table(checks: list[shards_pb2.ForecastCheck]) -> Table:
    columns = ("when", Column(name="was forecast", is_number=True), Column(name="came", is_number=True))
    return table(
        "checks",
        columns,
        (
            (format_utc(check.unix_ms), format_operation_rate(check.forecast), format_operation_rate(check.actual))
            for check in checks
        ),
    )


def _encode_key(at: str) -> str:
    """Encodes BUCKET/KEY as a hexadecimal shard key. Raises InvalidArgument."""
    bucket, _, key = at.partition("/")
    try:
        encoded = f"{bucket}\0{key}".encode()
    except UnicodeError:
        encoded = b""
    if not bucket or not encoded:
        raise InvalidArgument(
            "shard.bad_key", f"{at[:60]!a} is not a valid key", hint="use the form BUCKET/KEY, such as photos/2026/06"
        )
    return encoded.hex()


def _fetch_load_median(client: Client, sink: Output, shard: int, *, force: bool) -> str:
    """Returns the key that divides the shard's load in half, in hex.

    An empty string means to split by key count instead. If the load is concentrated on a single key, a split
    cannot spread it. The function then raises SafetyRefused, unless `force` is set.
    """
    reply = client.ask(client.shards.ShowShard, client.shards_pb.ShowShardRequest(shard=shard))
    if reply.spread == "single key" and not force:
        hint = "cache that key or spread it over several; or pass --force to split at the median, or --at BUCKET/KEY"
        raise SafetyRefused("shard.single_hot_key", reply.spread_words, hint=hint)
    sink.note(reply.spread_words + ("" if reply.load_median_hex else "; using the key median"))
    return reply.load_median_hex
