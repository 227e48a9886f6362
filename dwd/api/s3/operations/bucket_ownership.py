"""A bucket's ownership controls."""

from __future__ import annotations

from dwd.api.s3.core.bucket_access import DOCUMENT_BYTES_MAX, ownership_document, read_ownership
from dwd.api.s3.exchange import Exchange, Reply, xml_reply


async def handle_get(exchange: Exchange) -> Reply:
    """GET /bucket?ownershipControls: GetBucketOwnershipControls. Source: AWS GetBucketOwnershipControls."""
    found = await exchange.access.ownership(exchange.caller, exchange.head.bucket, deadline=exchange.deadline())
    return xml_reply(ownership_document(found))


async def handle_put(exchange: Exchange) -> Reply:
    """PUT /bucket?ownershipControls: PutBucketOwnershipControls. Source: AWS PutBucketOwnershipControls."""
    wanted = await exchange.document(read_ownership, DOCUMENT_BYTES_MAX)
    await exchange.access.set_ownership(exchange.caller, exchange.head.bucket, wanted, deadline=exchange.deadline())
    return Reply()


async def handle_delete(exchange: Exchange) -> Reply:
    """DELETE /bucket?ownershipControls: DeleteBucketOwnershipControls. Source: AWS DeleteBucketOwnershipControls."""
    await exchange.access.set_ownership(exchange.caller, exchange.head.bucket, None, deadline=exchange.deadline())
    return Reply(status=204)
