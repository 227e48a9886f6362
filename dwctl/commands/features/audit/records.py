"""dwctl audit query, show and tail."""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import TYPE_CHECKING, Annotated, Any

import typer

from dwctl import live_view
from dwctl.commands.features.audit import filters
from dwctl.output import Output
from dwctl.session import Client, ContextOption, admin, as_document
from dwctl.tables import Column, Table, table, when
from dwd.base.errors import DwError, NotFound
from dwd.base.escaping import visible
from dwd.base.units import format_instant

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import audit_pb2

LIMIT_MAX = 100_000
"""More than this is for `export`, which holds nothing in memory."""
STALE = "the audit log has no quorum: newer records may exist"
NO_CALLER = (
    "callers have the form user/ann or operator/ann; to search by person, pass --credential with one of their "
    "keys from `dwctl compliance key list`"
)
_GRANTED = re.compile(r"person=(\S+) (?:grant|break-glass)=\w+$")
_COLUMNS = ("record", "time", "who", Column(name="from", rank=1), Column(name="what", is_state=True, folded_chars=40))


def query(
    client: Client,
    sink: Output,
    only: filters.Filter = filters.Filter(),
    limit: Annotated[int, typer.Option(min=1, max=LIMIT_MAX, help="Number of recent records to show.")] = 50,
    before: Annotated[
        int | None, typer.Option(min=2, max=filters.SEQUENCE_MAX, help="Only records before this sequence number.")
    ] = None,
) -> None:
    """Search the audit log, oldest record first. Archived records are included."""
    wanted = only.conditions()
    found = _latest(client, wanted, limit, before - 1 if before else 0)
    sink.table(_table(found.records), as_document(found))
    if only.user and "/" not in only.user and not found.records:
        sink.note(NO_CALLER)
    if found.cursor:
        sink.note(f"earlier records may also match; add --before {found.cursor + 1}")
    if found.stale:
        sink.note(STALE)


def show(sink: Output, record: filters.SequenceArgument, context: ContextOption = None) -> None:
    """Show all fields of an audit record."""
    with admin(context) as client:
        page = client.ask(client.audit.QueryAudit, client.audit_pb.QueryAuditRequest(cursor=record, limit=1))
    if not page.records or page.records[0].sequence != record:
        raise NotFound("audit.no_such_record", f"audit record {record} not found", hint="see `dwctl audit query`")
    found = as_document(page.records[0])
    texts = (f"  {name}: {visible(text)}" for name, text in found.items() if text and isinstance(text, str))
    sink.value(found, "\n".join([f"record {record}, at {format_instant(found['unix_ms'])}", *texts]))


def tail(
    sink: Output,
    follow: Annotated[bool, typer.Option("--follow", "-f", help="Keep printing new records as they arrive.")] = False,
    limit: Annotated[
        int, typer.Option("--limit", "-n", min=0, max=LIMIT_MAX, help="Number of recent records to show.")
    ] = 10,
    only: filters.TailFilter = filters.Filter(),
    context: ContextOption = None,
) -> None:
    """Print the latest audit records, and optionally follow new ones."""
    wanted = only.conditions()
    with admin(context) as client:
        found = _latest(client, wanted, limit, 0)
    _print_each(found.records, sink)
    if found.stale:
        sink.note(STALE)
    if follow:
        _follow(context, wanted, max([found.newest, *(one.sequence for one in found.records)]) + 1, sink)


def _latest(client: Client, wanted: dict[str, Any], limit: int, cursor: int) -> audit_pb2.AuditPage:
    """Returns the last records that fit, up to the cursor, oldest first."""
    whole: audit_pb2.AuditPage = client.audit_pb.AuditPage()
    while True:
        missing = limit - len(whole.records)
        request = client.audit_pb.QueryAuditRequest(filter=wanted, newest_first=True, cursor=cursor, limit=missing or 1)
        page = client.ask(client.audit.QueryAudit, request)
        whole.records.extend(page.records[:missing])
        whole.newest, whole.stale = whole.newest or page.newest, whole.stale or page.stale
        cursor = whole.cursor = page.cursor
        if not cursor or len(whole.records) == limit:
            whole.records.reverse()
            return whole


def _follow(context: str | None, wanted: dict[str, Any], cursor: int, sink: Output) -> None:
    """Prints each record once and in order, whichever node sends it."""
    trouble = ""

    def print_new(client: Client) -> None:
        nonlocal cursor, trouble
        request = client.audit_pb.FollowAuditRequest(filter=wanted, cursor=cursor)
        for page in client.stream(client.audit.FollowAudit, request):
            _print_each(page.records, sink)
            cursor, trouble = page.cursor, ""

    for found in live_view.follow(lambda: admin(context), print_new, patient=True):
        if isinstance(found, DwError) and found.code not in {trouble, "dwctl.deadline"}:  # every stream has an end
            sink.note(f"trying other nodes: {found.message}")
            trouble = found.code


def _print_each(records: Iterable[audit_pb2.AuditRecord], sink: Output) -> None:
    for record in records:
        sink.value(as_document(record), "  ".join(map(visible, _row(record))))


def _table(records: Iterable[audit_pb2.AuditRecord]) -> Table:
    return table("records", _COLUMNS, map(_row, records))


def _row(one: audit_pb2.AuditRecord) -> tuple[str, ...]:
    """Returns a row that fits 80 columns. The outcome has no column, and is shown first if it is unusual."""
    place = "/".join(filter(None, (one.bucket, one.target)))
    what = " ".join(filter(None, ("" if one.outcome == "ok" else f"{one.outcome}:", one.action, place, _grant(one))))
    return str(one.sequence), when(one.unix_ms), one.user or one.credential or "-", one.address or "-", what


def _grant(one: audit_pb2.AuditRecord) -> str:
    """Returns "by jane for treatment". Only the end of the detail counts: a caller may choose what stands before it."""
    if not one.purpose:
        return ""
    found = _GRANTED.search(one.detail) if one.kind != "admin" else None
    return f"{f'by {found[1]} ' if found else ''}for {one.purpose}"
