"""DELETE /bucket?ownershipControls: DeleteBucketOwnershipControls. Source: AWS DeleteBucketOwnershipControls."""

from __future__ import annotations

from dwd.api.s3.exchange import Exchange, Reply


async def handle(exchange: Exchange) -> Reply:
    await exchange.access.set_ownership(exchange.caller, exchange.head.bucket, None, deadline=exchange.deadline())
    return Reply(status=204)
