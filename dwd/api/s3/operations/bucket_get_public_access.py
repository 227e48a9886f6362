"""GET /bucket?publicAccessBlock: GetPublicAccessBlock. Source: AWS GetPublicAccessBlock."""

from __future__ import annotations

from dwd.api.s3.core.bucket_access import public_access_block_document
from dwd.api.s3.exchange import Exchange, Reply, xml_reply


async def handle(exchange: Exchange) -> Reply:
    found = await exchange.access.public_access_block(
        exchange.caller, exchange.head.bucket, deadline=exchange.deadline()
    )
    return xml_reply(public_access_block_document(found))
