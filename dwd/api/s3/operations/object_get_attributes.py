"""GET /bucket/key?attributes: GetObjectAttributes. Source: AWS GetObjectAttributes."""

from __future__ import annotations

from dwd.api.s3.core.attributes import attributes_document, read_attributes_query
from dwd.api.s3.core.encryption import customer_key, reject_sse_headers
from dwd.api.s3.core.versions import version_headers
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.objects.s3protocol.dates import http_date
from dwd.runtime.turns import in_turns


async def handle(exchange: Exchange) -> Reply:
    head = exchange.head
    query = read_attributes_query(head.headers)
    reject_sse_headers(head.headers)
    found = await exchange.objects.attributes(
        exchange.caller,
        head.bucket,
        head.key,
        customer_key=customer_key(head.headers, secure=exchange.secure),
        version=head.query.get("versionId", ""),
        after=query.after,
        limit=query.limit,
        deadline=exchange.deadline(),
    )
    modified = http_date(found.object.modified_unix_ms // 1_000)
    return xml_reply(
        await in_turns(attributes_document(query, found)),
        {"Last-Modified": modified, **version_headers(found.object.version)},
    )
