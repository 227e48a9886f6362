"""Console pages for the audit log's status, records, exports and proofs.

Records are read separately for each viewer and never refreshed live, because every read is itself audited.
"""

from collections.abc import AsyncGenerator
from contextlib import aclosing

from dwd.api.console.formats import with_query
from dwd.api.console.page import Page, Part, Section, Transfer, TransferRoute, Values, View
from dwd.api.console.pages.downloads import attachment_headers
from dwd.api.console.pages.lists import ROWS
from dwd.api.s3.exchange import Reply
from dwd.base.errors import NotFound
from dwd.base.formats.audit.coverage import describe_omitted_regions
from dwd.base.instants import parse_time
from dwd.runtime.files import Buffer

TEXTS = ("user", "bucket", "action", "address", "request_id", "kind", "outcome")
FILTERS = ("since", "until", *TEXTS)


def _parse_filter(view: View) -> dict[str, object]:
    given, now = view.arguments, view.clock.unix_ms()
    times = {f"{name}_unix_ms": parse_time(given[name], now) for name in ("since", "until") if given[name]}
    return {**times, **{name: given[name] for name in TEXTS}}


async def _load_status(view: View) -> Values:
    return {"found": await view.read("Audit/GetAuditStatus")}


async def _load_records(view: View) -> Values:
    if not view.may("Audit/QueryAudit"):
        return {"found": None}
    cursor, filters = view.arguments.number("cursor"), {name: view.arguments[name] for name in FILTERS}
    page = await view.call("Audit/QueryAudit", filter=_parse_filter(view), newest_first=True, cursor=cursor, limit=ROWS)
    return {
        "found": page,
        "omitted": describe_omitted_regions(page.omitted_regions),
        "kept": filters,
        "first": with_query(view.path, **filters) if cursor else "",
        "later": with_query(view.path, **filters, cursor=page.cursor) if page.cursor else "",
    }


async def _load_record(view: View) -> Values:
    sequence = view.arguments.number("record")
    page = await view.call("Audit/QueryAudit", cursor=sequence, limit=1)
    if not page.records or page.records[0].sequence != sequence:
        raise NotFound("audit.no_such_record", f"audit record {sequence} not found")
    return {"one": page.records[0]}


async def _export(transfer: Transfer) -> Reply:
    view = transfer.view
    form = view.arguments["format"] or "jsonl"
    name = f"audit.{form}"

    async def iter_chunks() -> AsyncGenerator[Buffer]:
        nonlocal name
        async with aclosing(view.stream("Audit/ExportAudit", filter=_parse_filter(view), format=form)) as pieces:
            async for piece in pieces:
                if piece.gaps:
                    name = f"audit-incomplete.{form}"
                elif piece.stale:
                    name = f"audit-may-lack-newer-records.{form}"
                if piece.data:
                    yield piece.data

    stream = iter_chunks()
    if (first := await anext(stream, None)) is None:
        return Reply(headers=attachment_headers(name))
    return Reply(headers=attachment_headers(name), ahead=[first], stream=stream)


async def _download_proof(transfer: Transfer) -> Reply:
    sequence = transfer.view.arguments.number("record")
    reply = await transfer.view.call("Audit/ProveRecord", sequence=sequence)
    return Reply(headers=attachment_headers(f"proof-{sequence}.jsonl"), body=reply.proof.encode())


PAGES = (
    Page(
        path="/ui/audit",
        title="Audit",
        template="audit.html",
        section=Section.OPERATE,
        rank=1,
        query=(*FILTERS, "cursor"),
        load=_load_records,
        parts=(Part(name="status", load=_load_status, seconds=None),),
        transfers=(TransferRoute(method="GET", path="/ui/audit/export", handle=_export, query=(*FILTERS, "format")),),
        files=("pages.css",),
    ),
    Page(
        path="/ui/audit/records/{record}",
        title="Record {record}",
        template="audit_record.html",
        load=_load_record,
        transfers=(TransferRoute(method="GET", path="/ui/audit/records/{record}/proof", handle=_download_proof),),
        files=("pages.css",),
    ),
)
