"""Between the messages of the Audit service and the values of the trail."""

from __future__ import annotations

from dwd.base.choices import parse_choice
from dwd.base.errors import InvalidArgument
from dwd.base.formats.audit.events import TEXT_FIELDS, Kind, Outcome, split_event
from dwd.base.ids import hex_id
from dwd.base.units import MIB, UNIX_MS_MAX
from dwd.base.work import Work
from dwd.features.audit.recording.core.queries import MATCHED, Page, Query
from dwd.features.audit.retention.anchors.ports import AnchorRow
from dwd.features.audit.retention.segments import PIECE_RECORDS
from dwd.pb.admin.v1 import audit_pb2 as pb

PAGE_BYTES_MAX = MIB


def query_of(wanted: pb.AuditFilter, *, newest_first: bool = False) -> Query:
    """Raises InvalidArgument. A mistyped word must not look as if nothing had happened."""
    since, until = wanted.since_unix_ms, wanted.until_unix_ms
    if not 0 <= since < (until or UNIX_MS_MAX) <= UNIX_MS_MAX:
        raise InvalidArgument("audit.period", "the period is empty", hint="let it begin after 1970, and before its end")
    texts = {name: getattr(wanted, name) for name in (*MATCHED, "target_prefix")}
    if wanted.kind:
        texts["kind"] = parse_choice(Kind, wanted.kind, "kind", "audit.word").value
    if wanted.outcome:
        texts["outcome"] = parse_choice(Outcome, wanted.outcome, "outcome", "audit.word").value
    return Query(since_ms=since, until_ms=until, newest_first=newest_first, **texts)


def page_message(page: Page) -> Work[pb.AuditPage]:
    """Returns the page, or as much of it as fits into a message."""
    made, size = pb.AuditPage(cursor=page.cursor), 0
    for count, record in enumerate(page.records, start=1):
        if size > PAGE_BYTES_MAX:
            made.cursor = record.sequence
            break
        size += len(record.body)
        unix_ms, texts = split_event(record.body)
        named = dict(zip(TEXT_FIELDS, texts, strict=True))
        made.records.add(
            sequence=record.sequence, unix_ms=unix_ms, node=hex_id(record.node), hash=record.hash.hex(), **named
        )
        if count % PIECE_RECORDS == 0:
            yield
    return made


def anchor_message(name: str, row: AnchorRow) -> pb.AuditAnchor:
    return pb.AuditAnchor(
        name=name, kind=row.kind, place=row.place, root=row.anchored, anchored_unix_ms=row.anchored_ms, error=row.error
    )
