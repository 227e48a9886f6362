"""PUT /bucket?ownershipControls: PutBucketOwnershipControls. Source: AWS PutBucketOwnershipControls."""

from __future__ import annotations

from dwd.api.s3.core.bucket_access import DOCUMENT_BYTES_MAX, read_ownership
from dwd.api.s3.exchange import Exchange, Reply


async def handle(exchange: Exchange) -> Reply:
    wanted = await exchange.document(read_ownership, DOCUMENT_BYTES_MAX)
    await exchange.access.set_ownership(exchange.caller, exchange.head.bucket, wanted, deadline=exchange.deadline())
    return Reply()
