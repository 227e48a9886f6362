"""GET /bucket/key?uploadId: ListParts. Source: AWS ListParts."""

from __future__ import annotations

from dwd.api.s3.core.encryption import customer_key
from dwd.api.s3.core.parameters import page_limit, whole_number
from dwd.api.s3.core.uploads import parts_document
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.runtime.turns import in_turns


async def handle(exchange: Exchange) -> Reply:
    head = exchange.head
    after = whole_number(head.query, "part-number-marker", default=0)
    limit = page_limit(head.query, "max-parts")
    page = await exchange.objects.list_parts(
        exchange.caller,
        head.bucket,
        head.key,
        head.query["uploadId"],
        after=after,
        limit=max(limit, 1),
        customer_key=customer_key(head.headers, secure=exchange.secure),
        deadline=exchange.deadline(),
    )
    told = parts_document(page, after=after, limit=limit)
    return xml_reply(await in_turns(told))
