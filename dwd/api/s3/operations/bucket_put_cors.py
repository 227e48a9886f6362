"""PUT and DELETE /bucket?cors: PutBucketCors, DeleteBucketCors."""

from __future__ import annotations

from dwd.api.s3.core.cors import encode_rules, read_rules
from dwd.api.s3.cross_origin import KIND
from dwd.api.s3.exchange import Exchange, Reply
from dwd.base.units import KIB

DOCUMENT_BYTES_MAX = 64 * KIB


async def handle(exchange: Exchange) -> Reply:
    """PutBucketCors."""
    rules = await exchange.document(read_rules, DOCUMENT_BYTES_MAX)
    await exchange.keep_document(KIND, encode_rules(rules))
    return Reply()


async def handle_delete(exchange: Exchange) -> Reply:
    """DeleteBucketCors."""
    await exchange.keep_document(KIND, b"")
    return Reply(status=204)
