"""dwctl slo: manages service level objectives, and shows error budgets and monthly reports."""

from collections.abc import Iterator
from pathlib import Path
from typing import Annotated

import typer

from dwctl.files import convert_file_errors
from dwctl.output import Output, print_exact
from dwctl.session import Client, as_document
from dwctl.tables import Column, Table, format_utc, table
from dwd.base.errors import InvalidArgument
from dwd.base.units import floor_percent, format_duration
from dwd.base.user_files import read_text
lazy from dwd.pb.admin.v1 import slos_pb2 as pb

app = typer.Typer(no_args_is_help=True)
REPORT_SECONDS = 60.0
FORMATS = {".md": "markdown", ".html": "html", ".pdf": "pdf"}
MonthOption = Annotated[
    str,
    typer.Option(help="Use a calendar month instead of the last 30 days: `this`, `last` or a month such as 2026-11."),
]
_BURN_RANKS = {"5m": 0, "30m": 6, "1h": 1, "6h": 4, "3d": 5}


@app.command(epilog="Example: dwctl slo status; dwctl slo status --month last")
def status(client: Client, sink: Output, month: MonthOption = "") -> None:
    """Show the remaining error budget and burn rate of each objective."""
    reply = client.ask(client.slos.GetSloStatus, client.slos_pb.GetSloStatusRequest(month=month))
    columns: tuple[str | Column, ...] = (
        "objective",
        Column(name="state", is_state=True),
        Column(name="target", rank=3, is_number=True),
        Column(name="attained", rank=2, is_number=True),
        Column(name="budget", is_number=True),
        Column(name="minutes left", is_number=True),
        *(Column(name=f"burn {window}", rank=rank, is_number=True) for window, rank in _BURN_RANKS.items()),
    )
    sink.table(table("objectives", columns, map(_format_status_row, reply.objectives)), as_document(reply))
    for line in (*_describe_maintenance(reply), *reply.notes):
        sink.note(line)


@app.command(epilog="Example: dwctl slo explain availability; dwctl slo explain exposure --month 2026-11")
def explain(
    client: Client,
    sink: Output,
    objective: Annotated[str, typer.Argument(help="Objective name from `dwctl slo list`.")],
    month: MonthOption = "",
) -> None:
    """Show what consumed an error budget: outages, nodes, buckets, error codes and related events."""
    request = client.slos_pb.ExplainObjectiveRequest(name=objective, month=month)
    explanation = client.ask(client.slos.ExplainObjective, request)
    consumers, episodes = _build_consumers_table(explanation), _build_episodes_table(explanation)
    outages = _build_outages_table(explanation)
    tables = [consumers] if sink.as_json else [section for section in (outages, consumers, episodes) if section.rows]
    sink.page(
        [*_format_explanation(explanation), *_describe_maintenance(explanation)], tables, as_document(explanation)
    )
    for note in explanation.notes:
        sink.note(note)


@app.command("list", epilog="Example: dwctl slo list")
def list_(client: Client, sink: Output) -> None:
    """List the tier's objectives and the custom objectives."""
    reply = client.ask(client.slos.ListObjectives, client.slos_pb.ListObjectivesRequest())
    rows = ((objective.name, objective.source, objective.promise) for objective in reply.objectives)
    sink.table(table("objectives", ("objective", "from", "promise"), rows), as_document(reply))


@app.command(epilog="Example: dwctl slo apply deploy/slo.yaml --dry-run")
def apply(
    client: Client,
    sink: Output,
    file: Annotated[
        Path, typer.Argument(help="Objectives in OpenSLO format. An empty file leaves only the tier's objectives.")
    ],
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Show what would change, without changing anything.")
    ] = False,
) -> None:
    """Replace the custom objectives with those in a file.

    A custom objective overrides a tier objective of the same name.
    """
    with convert_file_errors(file, code="slo.file"):
        source = read_text(file)
    request = client.slos_pb.ApplyObjectivesRequest(openslo=source, dry_run=dry_run)
    reply = (client.ask if dry_run else client.change)(client.slos.ApplyObjectives, request)
    changes = {"add": reply.added, "change": reply.changed, "remove": reply.removed}
    lines = [
        f"{verb} {objective.name}: {objective.promise}"
        for verb, objectives in changes.items()
        for objective in objectives
    ]
    verdict = "no changes" if not lines else "dry run: nothing was changed" if dry_run else "applied"
    sink.print_result(as_document(reply), "\n".join([*lines, verdict]))


@app.command(epilog="Example: dwctl slo report --month this --out slo.pdf; dwctl slo report --list")
def report(
    client: Client,
    sink: Output,
    month: Annotated[str, typer.Option(help="`this`, `last` or a month such as 2026-11.")] = "this",
    out: Annotated[
        list[Path] | None,
        typer.Option("--out", help="Write the report to a .md, .html or .pdf file instead; repeatable."),
    ] = None,
    stored: Annotated[bool, typer.Option("--list", help="List the months that have a stored report.")] = False,
) -> None:
    """Show or export the SLO report for a calendar month. Prints Markdown, or writes a PDF, HTML or Markdown file."""
    files = out or []
    if any(path.suffix.lower() not in FORMATS for path in files):
        raise InvalidArgument(
            "slo.format", "the report file name must end in .md, .html or .pdf", hint="rename the file"
        )
    if stored:
        months = client.ask(client.slos.ListSloReports, client.slos_pb.ListSloReportsRequest())
        sink.table(table("reports", ("month",), ((name,) for name in months.months)), as_document(months))
        return

    def fetch(name: str, form: str) -> pb.SloReportFile:
        request = client.slos_pb.GetSloReportRequest(month=name, format=form)
        reply: pb.SloReportFile = client.ask(client.slos.GetSloReport, request, seconds=REPORT_SECONDS)
        return reply

    markdown = fetch(month, "markdown")
    for path in files:
        form = FORMATS[path.suffix.lower()]
        _write(path, (markdown if form == "markdown" else fetch(markdown.month, form)).content)
    text = markdown.content.decode(errors="replace").rstrip()
    document = {
        "month": markdown.month,
        "final": markdown.final,
        "markdown": text,
        "files": [str(path) for path in files],
    }
    if files or sink.as_json:
        sink.print_result(document, "\n".join(f"wrote the report for {markdown.month} to {path}" for path in files))
    else:
        print_exact(text)  # line wrapping would break Markdown tables
        sink.note(f"this output is Markdown; for a PDF, run: dwctl slo report --month {markdown.month} --out slo.pdf")


def _format_status_row(slo: pb.ObjectiveStanding) -> tuple[str, ...]:
    rates = {burn.window: _format_burn_rate(burn.rate) for burn in slo.burn if burn.HasField("rate")}
    return (
        slo.objective.name,
        slo.state,
        f"{slo.objective.target * 100:.8g}%",
        _format_percent(slo.attained, 3) if slo.HasField("attained") else "-",
        _format_percent(slo.budget_left, 1) if slo.HasField("budget_left") else "-",
        f"{slo.minutes_left:.2f}" if slo.HasField("minutes_left") else "-",
        *(rates.get(window, "-") for window in _BURN_RANKS),
    )


def _format_explanation(reply: pb.ObjectiveExplanation) -> Iterator[str]:
    slo, unit = reply.standing, reply.standing.objective.unit
    period = f"in {reply.period.name}" if reply.period.name[:4].isdigit() else f"in the last {reply.period.name}"
    yield f"{slo.objective.name}: {slo.objective.promise}"
    if slo.HasField("attained"):
        counts = _format_bad_count(slo.bad, slo.total, unit)
        yield f"{slo.state}: {_format_percent(slo.attained, 3)} {period}, with {counts}"
    elif slo.HasField("budget_left"):
        yield f"{slo.state}: no requests {period}"
    if slo.HasField("budget_left"):
        minutes = f"{slo.minutes_left:.2f} of {slo.budget_minutes:.2f} minutes, " * slo.HasField("minutes_left")
        yield f"budget left: {minutes}{_format_percent(slo.budget_left, 1)}"
    else:
        yield f"no data was recorded {period}"
    if rates := [f"{_format_burn_rate(burn.rate)} over {burn.window}" for burn in slo.burn if burn.HasField("rate")]:
        yield f"burn rate: {', '.join(rates)}"
    if slo.excluded_total:
        yield f"excluded: {_format_bad_count(slo.excluded_bad, slo.excluded_total, unit)}"


def _build_consumers_table(reply: pb.ObjectiveExplanation) -> Table:
    unit, kinds = reply.standing.objective.unit, {"node": reply.nodes, "bucket": reply.buckets, "code": reply.codes}
    columns = ("consumed by", "name", Column(name="bad", is_number=True), Column(name="share", is_number=True))
    rows = (
        (kind, consumer.name, _format_amount(consumer.bad, unit), f"{consumer.share:.0%}")
        for kind, consumers in kinds.items()
        for consumer in consumers
    )
    return table("consumers", columns, rows)


def _build_outages_table(reply: pb.ObjectiveExplanation) -> Table:
    rows = (
        (format_utc(outage.from_unix_ms), format_duration((outage.to_unix_ms - outage.from_unix_ms) / 1000))
        for outage in reply.outages
    )
    return table("outages", ("outage", Column(name="duration", is_number=True)), rows)


def _build_episodes_table(reply: pb.ObjectiveExplanation) -> Table:
    columns = (
        "episode",
        Column(name="within", rank=1, is_number=True),
        Column(name="share", is_number=True),
        "the event beside it",
    )
    rows = (
        (
            format_utc(episode.from_unix_ms),
            format_duration((episode.to_unix_ms - episode.from_unix_ms) / 1000),
            f"{episode.share:.0%}",
            f"{episode.event} {episode.event_text}" if episode.event else "-",
        )
        for episode in reply.episodes
    )
    return table("episodes", columns, rows)


def _describe_maintenance(reply: pb.SloStatus | pb.ObjectiveExplanation) -> Iterator[str]:
    for span in reply.maintenance:
        yield (
            f"maintenance is excluded from {format_utc(span.from_unix_ms)} to {format_utc(span.to_unix_ms)}: {span.why}"
        )


def _format_percent(share: float, digits: int) -> str:
    return f"{floor_percent(share, digits):.{digits}f}%"


def _format_burn_rate(rate: float) -> str:
    return f"{rate:.1f}x" if rate < 100 else f"{rate:.0f}x"


def _format_bad_count(bad: float, total: float, unit: str) -> str:
    return f"{_format_amount(bad, unit) if unit == 'seconds' else f'{bad:,.0f}'} bad of {_format_amount(total, unit)}"


def _format_amount(count: float, unit: str) -> str:
    if unit == "seconds":
        return f"{count:.0f} s" if count < 60 else format_duration(count)
    return f"{count:,.0f} {unit.removesuffix('s') if count == 1 else unit}"


def _write(path: Path, content: bytes) -> None:
    try:
        path.write_bytes(content)
    except OSError as error:
        raise InvalidArgument(
            "slo.file", f"cannot write {path}: {error.strerror}", hint="choose another file"
        ) from error
