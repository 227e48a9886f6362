"""dwctl shard mode: explains, sets, pauses and resumes automatic sharding."""

from collections.abc import Iterable, Iterator
from typing import Annotated

import typer

from dwctl.commands.cluster.settings.changes import change_settings
from dwctl.jobs import DryRunFlag
from dwctl.output import Output
from dwctl.session import Client, as_document
from dwctl.tables import Table, table
from dwd.base.units import counted, format_duration
lazy from dwd.pb.admin.v1 import shards_pb2

app = typer.Typer(no_args_is_help=True)

MODES = "manual, conservative, moderate, aggressive, predictive, or intelligent (selects a mode by node count)."


@app.command(epilog="Example: dwctl shard mode explain")
def explain(client: Client, sink: Output) -> None:
    """Explain the active mode, its limits and its budget. Also lists the criteria of all modes."""
    reply = client.ask(client.shards.ExplainShardMode, client.shards_pb.ExplainShardModeRequest())
    sink.page(_describe_mode(reply), [criteria_table(reply.criteria)], as_document(reply))


@app.command("set", epilog="Example: dwctl shard mode set predictive; dwctl shard mode set aggressive --advise")
def set_(
    client: Client,
    sink: Output,
    mode: Annotated[str, typer.Argument(help=MODES)],
    advise: Annotated[
        bool | None,
        typer.Option("--advise/--no-advise", help="Record decisions in `dwctl shard history` without starting jobs."),
    ] = None,
    dry_run: DryRunFlag = False,
) -> None:
    """Set the sharding mode. It takes effect in the next measurement window. It is the setting shards.mode."""
    advice = {} if advise is None else {"shards.dry_run": "on" if advise else None}
    _apply_settings(client, sink, {"shards.mode": mode, **advice}, dry_run)


@app.command(epilog="Example: dwctl shard mode pause")
def pause(client: Client, sink: Output, dry_run: DryRunFlag = False) -> None:
    """Pause automatic shard changes until `resume`. Measurements and running jobs continue."""
    _apply_settings(client, sink, {"shards.paused": "on"}, dry_run)


@app.command(epilog="Example: dwctl shard mode resume")
def resume(client: Client, sink: Output, dry_run: DryRunFlag = False) -> None:
    """Resume automatic shard changes."""
    _apply_settings(client, sink, {"shards.paused": None}, dry_run)


def criteria_table(criteria: Iterable[shards_pb2.ShardModeCriteria]) -> Table:
    rows = (
        (
            rule.mode,
            rule.nodes or "-",
            f"{rule.split_at:.0%} for {rule.hot_windows}" if rule.split_at else "never",
            f"{rule.merge_below:.0%} for {rule.cold_windows:,}" if rule.merge_below else "never",
            "yes" if rule.split_at else "no",
            "yes" if rule.forecasts else "no",
        )
        for rule in criteria
    )
    return table("modes", ("mode", "nodes", "splits at", "merges below", "moves", "forecasts"), rows)


def _apply_settings(client: Client, sink: Output, values: dict[str, str | None], dry_run: bool) -> None:
    request = client.settings_pb.SettingsChangeRequest()
    for name, value in values.items():
        request.wishes.add(name=name, value=value)
    change_settings(client, sink, request, dry_run=dry_run)


def _describe_mode(reply: shards_pb2.ExplainShardModeReply) -> Iterator[str]:
    picked = f", selected by {reply.chosen} for {counted(reply.nodes, 'node')}" if reply.chosen != reply.mode else ""
    yield f"The mode is {reply.mode}{picked}."
    if picked and reply.mode == "manual":
        yield "Shards above a limit on size are still split, unless you run `dwctl shard mode set manual`."
    if reply.paused:
        yield "Automatic changes are paused until you run `dwctl shard mode resume`."
    if reply.dry_run:
        yield "Advisory only: decisions are recorded in `dwctl shard history`, and no jobs are started."
    yield "Limits per shard: " + ", ".join(reply.limits) + "."
    left = f" ({format_duration(reply.gap_left_seconds)} remaining)" if reply.gap_left_seconds else ""
    yield f"The minimum interval between changes is {format_duration(reply.gap_seconds)}{left}."
    yield f"Move budget: {reply.spent_keys:,} of {reply.budget_keys:,} keys per 24 hours used."
    yield f"Percentages are relative to the shards.split_* settings; `for` counts {reply.window_seconds} s windows."
