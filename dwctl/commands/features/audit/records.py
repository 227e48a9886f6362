"""dwctl audit query, show and tail: search, print and follow the records of the audit log."""

import re
from collections.abc import Iterable, Sequence
from typing import Annotated, Any

import typer

from dwctl import live_view
from dwctl.commands.features.audit import filters
from dwctl.gaps import incomplete_error
from dwctl.output import Output, print_stderr
from dwctl.session import Client, ContextOption, admin, as_document
from dwctl.tables import Column, Table, format_utc, table
from dwd.base.errors import DwError, NotFound, Unavailable
from dwd.base.escaping import escape_invisible
from dwd.base.formats.audit.coverage import describe_omitted_regions
from dwd.base.units import format_instant
lazy from dwd.pb.admin.v1 import audit_pb2

LIMIT_MAX = 100_000
"""The most records that one query may show. For more, use `dwctl audit export`, which streams them."""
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
    this_region: filters.ThisRegionFlag = False,
) -> None:
    """Search the audit log, oldest record first. Archived records are included."""
    conditions = only.to_filter_fields()
    page = _fetch_latest(client, conditions, limit, before - 1 if before else 0)
    sink.table(_build_table(page.records), as_document(page))
    if only.user and "/" not in only.user and not page.records:
        sink.note(NO_CALLER)
    if page.cursor:
        sink.note(f"earlier records may also match; add --before {page.cursor + 1}")
    _require_whole(page, this_region=this_region)


def show(sink: Output, record: filters.SequenceArgument, context: ContextOption = None) -> None:
    """Show all fields of an audit record."""
    with admin(context) as client:
        page = client.ask(client.audit.QueryAudit, client.audit_pb.QueryAuditRequest(cursor=record, limit=1))
    if page.stale and record > page.newest:
        raise incomplete_error(STALE)
    if not page.records or page.records[0].sequence != record:
        raise NotFound("audit.no_such_record", f"audit record {record} not found", hint="see `dwctl audit query`")
    document = as_document(page.records[0])
    texts = (f"  {name}: {escape_invisible(text)}" for name, text in document.items() if text and isinstance(text, str))
    sink.print_result(document, "\n".join([f"record {record}, at {format_instant(document['unix_ms'])}", *texts]))


def tail(
    sink: Output,
    follow: Annotated[bool, typer.Option("--follow", "-f", help="Keep printing new records as they arrive.")] = False,
    limit: Annotated[
        int, typer.Option("--limit", "-n", min=0, max=LIMIT_MAX, help="Number of recent records to show.")
    ] = 10,
    only: filters.TailFilter = filters.Filter(),
    this_region: filters.ThisRegionFlag = False,
    context: ContextOption = None,
) -> None:
    """Print the latest audit records, and optionally follow new ones."""
    conditions = only.to_filter_fields()
    with admin(context) as client:
        page = _fetch_latest(client, conditions, limit, 0)
    _print_each(page.records, sink)
    if not follow:
        _require_whole(page, this_region=this_region)
        return
    if page.omitted_regions and not this_region:  # its JSON has no field for them
        print_stderr(describe_omitted_regions(page.omitted_regions, "tail") + "\n")
    if page.stale:
        sink.note(STALE)
    _follow(context, conditions, max([page.newest, *(record.sequence for record in page.records)]) + 1, sink)


def build_regions_error(omitted: Sequence[str]) -> Unavailable:
    hint = "run the command with --this-region in each region, choosing it with --context"
    return incomplete_error(f"it covers only this region, not requests to {', '.join(omitted)}", hint)


def _require_whole(page: audit_pb2.AuditPage, *, this_region: bool) -> None:
    if page.stale:
        raise incomplete_error(STALE)
    if page.omitted_regions and not this_region:
        raise build_regions_error(page.omitted_regions)


def _fetch_latest(client: Client, conditions: dict[str, Any], limit: int, cursor: int) -> audit_pb2.AuditPage:
    """Returns the last `limit` matching records, oldest first.

    `cursor` is the highest sequence number to include, or 0 to include the newest record.
    """
    whole: audit_pb2.AuditPage = client.audit_pb.AuditPage()
    while True:
        missing = limit - len(whole.records)
        request = client.audit_pb.QueryAuditRequest(
            filter=conditions, newest_first=True, cursor=cursor, limit=missing or 1
        )
        page = client.ask(client.audit.QueryAudit, request)
        whole.records.extend(page.records[:missing])
        whole.newest, whole.stale = whole.newest or page.newest, whole.stale or page.stale
        whole.omitted_regions[:] = page.omitted_regions
        cursor = whole.cursor = page.cursor
        if not cursor or len(whole.records) == limit:
            whole.records.reverse()
            return whole


def _follow(context: str | None, conditions: dict[str, Any], cursor: int, sink: Output) -> None:
    """Prints new audit records until interrupted, each once and in order, even after switching to another node."""
    last_code = ""

    def print_new(client: Client) -> None:
        nonlocal cursor, last_code
        request = client.audit_pb.FollowAuditRequest(filter=conditions, cursor=cursor)
        for page in client.stream(client.audit.FollowAudit, request):
            _print_each(page.records, sink)
            cursor, last_code = page.cursor, ""

    for error in live_view.poll_cluster(lambda: admin(context), print_new, patient=True):
        if isinstance(error, DwError) and error.code not in {last_code, "dwctl.deadline"}:  # every stream has an end
            sink.note(f"trying other nodes: {error.message}")
            last_code = error.code


def _print_each(records: Iterable[audit_pb2.AuditRecord], sink: Output) -> None:
    for record in records:
        sink.print_result(as_document(record), "  ".join(map(escape_invisible, _format_row(record))))


def _build_table(records: Iterable[audit_pb2.AuditRecord]) -> Table:
    return table("records", _COLUMNS, map(_format_row, records))


def _format_row(record: audit_pb2.AuditRecord) -> tuple[str, ...]:
    """Returns a record's table row, designed for a terminal of 80 characters.

    To save a column, an outcome other than "ok" is put before the action.
    """
    target = "/".join(filter(None, (record.bucket, record.target)))
    what = " ".join(
        filter(
            None,
            (
                "" if record.outcome == "ok" else f"{record.outcome}:",
                record.action,
                target,
                _describe_person_and_purpose(record),
            ),
        )
    )
    return (
        str(record.sequence),
        format_utc(record.unix_ms),
        f"ldap:{record.login}" if record.login else record.user or record.credential or "-",
        record.address or "-",
        what,
    )


def _describe_person_and_purpose(record: audit_pb2.AuditRecord) -> str:
    """Describes who accessed the data and for what purpose, such as "by jane for treatment".

    The person's name is taken only from the end of the record's `detail`. Clients control the rest of that text, and
    could put a false name there.
    """
    if not record.purpose:
        return ""
    match = _GRANTED.search(record.detail) if record.kind != "admin" else None
    return f"{f'by {match[1]} ' if match else ''}for {record.purpose}"
