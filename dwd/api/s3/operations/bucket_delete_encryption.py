"""DELETE /bucket?encryption: the bucket is encrypted as the cluster's default has it. Source: AWS
DeleteBucketEncryption.
"""

from __future__ import annotations

from dwd.api.s3.exchange import Exchange, Reply
from dwd.objects.core.encryption_options import (
    NO_OPTIONS,
)


async def handle(exchange: Exchange) -> Reply:
    await exchange.objects.set_bucket_at_rest(
        exchange.caller, exchange.head.bucket, to_default=True, options=NO_OPTIONS, deadline=exchange.deadline()
    )
    return Reply(status=204)
