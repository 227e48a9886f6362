"""Reads object metadata: HeadObject and GetObjectAttributes."""

from dwd.api.s3.core.attributes import attributes_document, read_attributes_query
from dwd.api.s3.core.conditions import ReadResult, read_conditions
from dwd.api.s3.core.encryption import parse_customer_key, reject_sse_headers
from dwd.api.s3.core.object_headers import response_overrides
from dwd.api.s3.core.versions import version_headers
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.api.s3.object_read import apply_if_range, not_modified_reply, open_object
from dwd.api.s3.operations.read_headers import read_selection, reply_headers
from dwd.objects.core.ranges import ByteRange
from dwd.objects.s3protocol.dates import http_date
from dwd.runtime.turns import run_in_steps


async def handle(exchange: Exchange) -> Reply:
    selection = await apply_if_range(exchange, read_selection(exchange))
    head = exchange.head
    conditions = read_conditions(head.headers)
    if selection.is_whole_object:
        info = await exchange.objects.head(
            exchange.caller,
            head.bucket,
            head.key,
            customer_key=selection.customer_key,
            version=selection.version,
            deadline=exchange.deadline(),
        )
        if conditions.evaluate(info) is ReadResult.NOT_MODIFIED:
            return not_modified_reply(info)
        span, checksum = ByteRange(start=0, end=info.size), info.checksum
    else:
        reader = await open_object(exchange, selection, conditions)
        if isinstance(reader, Reply):
            return reader
        info, span, checksum = reader.info, reader.range, reader.checksum
    headers = reply_headers(exchange, selection, info, span, checksum)
    headers.update(response_overrides(head.query))
    status = 206 if "Content-Range" in headers else 200
    return Reply(status=status, headers=headers, length=span.end - span.start, object_bytes=info.size)


async def handle_attributes(exchange: Exchange) -> Reply:
    """Handles GetObjectAttributes (GET /bucket/key?attributes)."""
    head = exchange.head
    query = read_attributes_query(head.headers)
    reject_sse_headers(head.headers)
    attributes = await exchange.objects.attributes(
        exchange.caller,
        head.bucket,
        head.key,
        customer_key=parse_customer_key(head.headers, secure=exchange.allows_customer_keys),
        version=head.query.get("versionId", ""),
        after=query.after,
        limit=query.limit,
        deadline=exchange.deadline(),
    )
    modified = http_date(attributes.object.modified_unix_ms // 1_000)
    return xml_reply(
        await run_in_steps(attributes_document(query, attributes)),
        {"Last-Modified": modified, **version_headers(attributes.object.version)},
    )
