"""DELETE /bucket/key?uploadId: AbortMultipartUpload. Source: AWS AbortMultipartUpload."""

from __future__ import annotations

from dwd.api.s3.exchange import Exchange, Reply
from dwd.base.errors import InvalidArgument


async def handle(exchange: Exchange) -> Reply:
    head = exchange.head
    if "x-amz-if-match-initiated-time" in head.headers:
        raise InvalidArgument(
            "s3.not_implemented", "x-amz-if-match-initiated-time is for directory buckets. Leave it out."
        )
    await exchange.objects.abort_upload(
        exchange.caller, head.bucket, head.key, head.query["uploadId"], deadline=exchange.deadline()
    )
    return Reply(status=204)
