"""dwctl slo: objectives, their error budgets, and the monthly reports."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.files import blaming
from dwctl.output import Output, print_exact
from dwctl.session import Client, as_document
from dwctl.tables import Column, Table, table, when
from dwd.base.errors import InvalidArgument
from dwd.base.units import format_duration, percent_down
from dwd.base.user_files import read_text

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import slos_pb2 as pb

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
    found = client.ask(client.slos.GetSloStatus, client.slos_pb.GetSloStatusRequest(month=month))
    columns: tuple[str | Column, ...] = (
        "objective",
        Column(name="state", is_state=True),
        Column(name="target", rank=3, is_number=True),
        Column(name="attained", rank=2, is_number=True),
        Column(name="budget", is_number=True),
        Column(name="minutes left", is_number=True),
        *(Column(name=f"burn {window}", rank=rank, is_number=True) for window, rank in _BURN_RANKS.items()),
    )
    sink.table(table("objectives", columns, map(_status_row, found.objectives)), as_document(found))
    for line in (*_maintenance(found), *found.notes):
        sink.note(line)


@app.command(epilog="Example: dwctl slo explain availability; dwctl slo explain exposure --month 2026-11")
def explain(
    client: Client,
    sink: Output,
    objective: Annotated[str, typer.Argument(help="Objective name from `dwctl slo list`.")],
    month: MonthOption = "",
) -> None:
    """Show what consumed an error budget: nodes, buckets, error codes and related events."""
    request = client.slos_pb.ExplainObjectiveRequest(name=objective, month=month)
    found = client.ask(client.slos.ExplainObjective, request)
    consumers, episodes = _consumers_table(found), _episodes_table(found)
    tables = [consumers] if sink.as_json else [one for one in (consumers, episodes) if one.rows]
    sink.page([*_explanation_lines(found), *_maintenance(found)], tables, as_document(found))
    for note in found.notes:
        sink.note(note)


@app.command("list", epilog="Example: dwctl slo list")
def list_(client: Client, sink: Output) -> None:
    """List the tier's objectives and the custom objectives."""
    found = client.ask(client.slos.ListObjectives, client.slos_pb.ListObjectivesRequest())
    rows = ((one.name, one.source, one.promise) for one in found.objectives)
    sink.table(table("objectives", ("objective", "from", "promise"), rows), as_document(found))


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
    with blaming(file, code="slo.file"):
        source = read_text(file)
    request = client.slos_pb.ApplyObjectivesRequest(openslo=source, dry_run=dry_run)
    found = (client.ask if dry_run else client.change)(client.slos.ApplyObjectives, request)
    changes = {"add": found.added, "change": found.changed, "remove": found.removed}
    lines = [f"{verb} {one.name}: {one.promise}" for verb, some in changes.items() for one in some]
    verdict = "no changes" if not lines else "dry run: nothing was changed" if dry_run else "applied"
    sink.value(as_document(found), "\n".join([*lines, verdict]))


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
        sink.table(table("reports", ("month",), ((one,) for one in months.months)), as_document(months))
        return

    def fetch(name: str, form: str) -> pb.SloReportFile:
        request = client.slos_pb.GetSloReportRequest(month=name, format=form)
        found: pb.SloReportFile = client.ask(client.slos.GetSloReport, request, seconds=REPORT_SECONDS)
        return found

    found = fetch(month, "markdown")
    for path in files:
        form = FORMATS[path.suffix.lower()]
        _write(path, (found if form == "markdown" else fetch(found.month, form)).content)
    text = found.content.decode(errors="replace").rstrip()
    document = {"month": found.month, "final": found.final, "markdown": text, "files": [str(path) for path in files]}
    if files or sink.as_json:
        sink.value(document, "\n".join(f"wrote the report for {found.month} to {path}" for path in files))
    else:
        print_exact(text)  # a table of Markdown does not survive broken lines
        sink.note(f"this output is Markdown; for a PDF, run: dwctl slo report --month {found.month} --out slo.pdf")


def _status_row(one: pb.ObjectiveStanding) -> tuple[str, ...]:
    rates = {burn.window: _rate(burn.rate) for burn in one.burn if burn.HasField("rate")}
    return (
        one.objective.name,
        one.state,
        f"{one.objective.target * 100:.8g}%",
        _percent(one.attained, 3) if one.HasField("attained") else "-",
        _percent(one.budget_left, 1) if one.HasField("budget_left") else "-",
        f"{one.minutes_left:.2f}" if one.HasField("minutes_left") else "-",
        *(rates.get(window, "-") for window in _BURN_RANKS),
    )


def _explanation_lines(found: pb.ObjectiveExplanation) -> Iterator[str]:
    one, unit = found.standing, found.standing.objective.unit
    over = f"in {found.period.name}" if found.period.name[:4].isdigit() else f"in the last {found.period.name}"
    yield f"{one.objective.name}: {one.objective.promise}"
    if one.HasField("attained"):
        counts = _bad_of(one.bad, one.total, unit)
        yield f"{one.state}: {_percent(one.attained, 3)} {over}, with {counts}"
        minutes = f"{one.minutes_left:.2f} of {one.budget_minutes:.2f} minutes, " * one.HasField("minutes_left")
        yield f"budget left: {minutes}{_percent(one.budget_left, 1)}"
    else:
        yield f"no data was recorded {over}"
    if rates := [f"{_rate(burn.rate)} over {burn.window}" for burn in one.burn if burn.HasField("rate")]:
        yield f"burn rate: {', '.join(rates)}"
    if one.excluded_total:
        yield f"excluded: {_bad_of(one.excluded_bad, one.excluded_total, unit)}"


def _consumers_table(found: pb.ObjectiveExplanation) -> Table:
    unit, kinds = found.standing.objective.unit, {"node": found.nodes, "bucket": found.buckets, "code": found.codes}
    columns = ("consumed by", "name", Column(name="bad", is_number=True), Column(name="share", is_number=True))
    rows = (
        (kind, one.name, _amount(one.bad, unit), f"{one.share:.0%}") for kind, some in kinds.items() for one in some
    )
    return table("consumers", columns, rows)


def _episodes_table(found: pb.ObjectiveExplanation) -> Table:
    columns = (
        "episode",
        Column(name="within", rank=1, is_number=True),
        Column(name="share", is_number=True),
        "the event beside it",
    )
    rows = (
        (
            when(one.from_unix_ms),
            format_duration((one.to_unix_ms - one.from_unix_ms) / 1000),
            f"{one.share:.0%}",
            f"{one.event} {one.event_text}" if one.event else "-",
        )
        for one in found.episodes
    )
    return table("episodes", columns, rows)


def _maintenance(found: pb.SloStatus | pb.ObjectiveExplanation) -> Iterator[str]:
    for one in found.maintenance:
        yield f"maintenance is excluded from {when(one.from_unix_ms)} to {when(one.to_unix_ms)}: {one.why}"


def _percent(share: float, digits: int) -> str:
    return f"{percent_down(share, digits):.{digits}f}%"


def _rate(rate: float) -> str:
    return f"{rate:.1f}x" if rate < 100 else f"{rate:.0f}x"


def _bad_of(bad: float, total: float, unit: str) -> str:
    return f"{_amount(bad, unit) if unit == 'seconds' else f'{bad:,.0f}'} bad of {_amount(total, unit)}"


def _amount(count: float, unit: str) -> str:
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
