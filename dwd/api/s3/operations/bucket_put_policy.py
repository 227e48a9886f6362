"""PUT /bucket?policy: PutBucketPolicy. Source: AWS PutBucketPolicy."""

from __future__ import annotations

from dwd.api.s3.exchange import Exchange, Reply
from dwd.objects.access.document import require_size
from dwd.objects.access.malformed import POLICY_BYTES_MAX


async def handle(exchange: Exchange) -> Reply:
    body = exchange.body()
    require_size(body.length or 0)
    document = await body.read_all(POLICY_BYTES_MAX)
    await exchange.access.set_policy(
        exchange.caller, exchange.head.bucket, bytes(document), deadline=exchange.deadline()
    )
    return Reply(status=204)
