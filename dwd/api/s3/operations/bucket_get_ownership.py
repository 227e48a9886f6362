"""GET /bucket?ownershipControls: GetBucketOwnershipControls. Source: AWS GetBucketOwnershipControls."""

from __future__ import annotations

from dwd.api.s3.core.bucket_access import ownership_document
from dwd.api.s3.exchange import Exchange, Reply, xml_reply


async def handle(exchange: Exchange) -> Reply:
    found = await exchange.access.ownership(exchange.caller, exchange.head.bucket, deadline=exchange.deadline())
    return xml_reply(ownership_document(found))
