"""DELETE /bucket?policy: DeleteBucketPolicy. Source: AWS DeleteBucketPolicy."""

from __future__ import annotations

from dwd.api.s3.exchange import Exchange, Reply


async def handle(exchange: Exchange) -> Reply:
    await exchange.access.remove_policy(exchange.caller, exchange.head.bucket, deadline=exchange.deadline())
    return Reply(status=204)
