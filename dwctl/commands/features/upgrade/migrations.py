"""dwctl upgrade migrations: what finalising changes in the data, and whether that would work."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Annotated

import typer

from dwctl.output import Output
from dwctl.session import ContextOption, as_document
from dwctl.tables import Column, Table, table, when
from dwctl.upgrades.discovery import upgrade_client
from dwd.base.errors import DwError
from dwd.base.units import counted, format_duration

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import upgrades_pb2

app = typer.Typer()
LIST_SECONDS = 300.0
"""The rows of every group are counted."""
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
    tried = None
    with upgrade_client(context) as client:
        found = client.ask(
            client.upgrades.ListMigrations, client.upgrades_pb.ListMigrationsRequest(), seconds=LIST_SECONDS
        )
        if dry_run:
            request = client.upgrades_pb.RehearseMigrationsRequest()
            tried = client.ask(client.upgrades.RehearseMigrations, request, seconds=REHEARSE_SECONDS)
    lines = [f"migrations known to release {found.release}; the active version is {found.active_version}"]
    lines += (
        f"migration {one.number} cannot be undone: {one.irreversible}" for one in found.migrations if one.irreversible
    )
    if tried is None:
        sink.page(lines, [_table(found.migrations)], as_document(found))
        return
    sink.page(
        [*lines, _outcome(tried)], [_table(found.migrations)], as_document(found) | {"rehearsal": as_document(tried)}
    )
    if tried.faults:
        message = "\n  ".join(["finalizing would fail:", *tried.faults])
        raise DwError(
            "migration.rehearsal_failed", message, hint="nothing was changed; do not finalize, and report this problem"
        )


def _outcome(tried: upgrades_pb2.MigrationRehearsal) -> str:
    if not tried.groups:
        return "dry run: no pending migration processes rows, so there was nothing to test"
    return (
        f"dry run: {counted(tried.rows, 'row', commas=True)} in {counted(tried.groups, 'group')} took "
        f"{format_duration(tried.seconds)} on copies; finalizing will take about "
        f"{format_duration(tried.estimated_seconds)}"
    )


def _table(found: Iterable[upgrades_pb2.MigrationInfo]) -> Table:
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
            str(one.number),
            one.name,
            one.kind,
            ", ".join(one.scopes),
            str(one.version),
            one.state,
            f"{one.rows_done:,} of {one.rows_done + one.rows_left:,}" if one.rows_done or one.rows_left else "-",
            "no" if one.irreversible else "yes",
            when(one.started_unix_ms),
            format_duration(one.seconds) if one.started_unix_ms else "-",
            one.by or "-",
            one.checksum,
        )
        for one in found
    )
    return table("migrations", columns, rows)
