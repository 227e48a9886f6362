"""dwctl upgrade migrations: lists the data migrations that run when an upgrade is finalized.

With --dry-run, it also tests the pending migrations on copies of the data.
"""

from collections.abc import Iterable
from typing import Annotated

import typer

from dwctl.output import Output
from dwctl.session import ContextOption, admin, as_document
from dwctl.tables import Column, Table, format_utc, table
from dwd.base.errors import DwError
from dwd.base.units import counted, format_duration
lazy from dwd.pb.admin.v1 import upgrades_pb2

app = typer.Typer()
LIST_SECONDS = 300.0
"""The timeout for listing migrations. It is long because the cluster counts the rows of every Raft group."""
REHEARSE_SECONDS = 6 * 3600.0


@app.command(epilog="Example: dwctl upgrade migrations; dwctl upgrade migrations --dry-run")
def migrations(
    sink: Output,
    dry_run: Annotated[
        bool, typer.Option("--dry-run", help="Also test pending migrations on copies; exit 1 if one fails.")
    ] = False,
    context: ContextOption = None,
) -> None:
    """List migrations with their progress and whether they are reversible.

    The list comes from the node that responds.
    """
    rehearsal = None
    with admin(context) as client:
        reply = client.ask(
            client.upgrades.ListMigrations, client.upgrades_pb.ListMigrationsRequest(), seconds=LIST_SECONDS
        )
        if dry_run:
            request = client.upgrades_pb.RehearseMigrationsRequest()
            rehearsal = client.ask(client.upgrades.RehearseMigrations, request, seconds=REHEARSE_SECONDS)
    lines = [f"migrations known to release {reply.release}; the active version is {reply.active_version}"]
    lines += (
        f"migration {migration.number} cannot be undone: {migration.irreversible}"
        for migration in reply.migrations
        if migration.irreversible
    )
    if rehearsal is None:
        sink.page(lines, [_build_table(reply.migrations)], as_document(reply))
        return
    sink.page(
        [*lines, _summarize_dry_run(rehearsal)],
        [_build_table(reply.migrations)],
        as_document(reply) | {"rehearsal": as_document(rehearsal)},
    )
    if rehearsal.faults:
        message = "\n  ".join(["finalizing would fail:", *rehearsal.faults])
        raise DwError(
            "migration.rehearsal_failed", message, hint="nothing was changed; do not finalize, and report this problem"
        )


def _summarize_dry_run(rehearsal: upgrades_pb2.MigrationRehearsal) -> str:
    if not rehearsal.groups:
        return "dry run: no pending migration processes rows, so there was nothing to test"
    return (
        f"dry run: {counted(rehearsal.rows, 'row', commas=True)} in {counted(rehearsal.groups, 'group')} took "
        f"{format_duration(rehearsal.seconds)} on copies; finalizing will take about "
        f"{format_duration(rehearsal.estimated_seconds)}"
    )


def _build_table(entries: Iterable[upgrades_pb2.MigrationInfo]) -> Table:
    columns = (
        "migration",
        "name",
        Column(name="kind", rank=2),
        Column(name="of", rank=5),
        Column(name="version", rank=3, is_number=True),
        Column(name="state", is_state=True),
        Column(name="rows", rank=1, is_number=True),
        "way back",
        Column(name="started", rank=4),
        Column(name="took", rank=4, is_number=True),
        Column(name="by", rank=4),
        Column(name="checksum", rank=6, is_id=True),
    )
    rows = (
        (
            str(entry.number),
            entry.name,
            entry.kind,
            ", ".join(entry.scopes),
            str(entry.version),
            entry.state,
            f"{entry.rows_done:,} of {entry.rows_done + entry.rows_left:,}"
            if entry.rows_done or entry.rows_left
            else "-",
            "no" if entry.irreversible else "yes",
            format_utc(entry.started_unix_ms),
            format_duration(entry.seconds) if entry.started_unix_ms else "-",
            entry.by or "-",
            entry.checksum,
        )
        for entry in entries
    )
    return table("migrations", columns, rows)
