"""GET and PUT /bucket?logging: GetBucketLogging, PutBucketLogging."""

from __future__ import annotations

from dwd.api.s3.core.access_lines import KIND, decode_target, encode_target, read_target, target_document
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.base.units import KIB

DOCUMENT_BYTES_MAX = 16 * KIB


async def handle_get(exchange: Exchange) -> Reply:
    """GetBucketLogging; empty where nothing is logged."""
    return xml_reply(target_document(decode_target(await exchange.kept_document(KIND))))


async def handle_put(exchange: Exchange) -> Reply:
    """PutBucketLogging. The caller must be allowed to see the bucket that the log goes to."""
    target = await exchange.document(read_target, DOCUMENT_BYTES_MAX)
    if target is not None:
        await exchange.objects.bucket(exchange.caller, target.bucket, deadline=exchange.deadline())
    await exchange.keep_document(KIND, encode_target(target))
    return Reply()
