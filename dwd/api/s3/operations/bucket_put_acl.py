"""PUT /bucket?acl: PutBucketAcl. Source: AWS PutBucketAcl."""

from __future__ import annotations

from dwd.api.s3.exchange import Exchange, Reply
from dwd.api.s3.operations.acl_request import requested_acl


async def handle(exchange: Exchange) -> Reply:
    wish = await requested_acl(exchange)
    await exchange.access.set_bucket_acl(exchange.caller, exchange.head.bucket, wish, deadline=exchange.deadline())
    return Reply()
