"""GET /bucket?policy: GetBucketPolicy, as it was given. Source: AWS GetBucketPolicy."""

from __future__ import annotations

from dwd.api.s3.exchange import Exchange, Reply


async def handle(exchange: Exchange) -> Reply:
    document = await exchange.access.policy(exchange.caller, exchange.head.bucket, deadline=exchange.deadline())
    return Reply(headers={"Content-Type": "application/json"}, body=document)
