"""A bucket's CORS rules: GET, PUT and DELETE /bucket?cors."""

from __future__ import annotations

from dwd.api.s3.core.cors import decode_rules, encode_rules, read_rules, rules_document
from dwd.api.s3.cross_origin import KIND
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.base.errors import NotFound
from dwd.base.units import KIB

DOCUMENT_BYTES_MAX = 64 * KIB


async def handle_get(exchange: Exchange) -> Reply:
    """GET /bucket?cors: GetBucketCors."""
    rules = decode_rules(await exchange.kept_document(KIND))
    if not rules:
        raise NotFound("s3.no_cors", "The CORS configuration does not exist", bucket=exchange.head.bucket)
    return xml_reply(rules_document(rules))


async def handle_put(exchange: Exchange) -> Reply:
    """PutBucketCors."""
    rules = await exchange.document(read_rules, DOCUMENT_BYTES_MAX)
    await exchange.keep_document(KIND, encode_rules(rules))
    return Reply()


async def handle_delete(exchange: Exchange) -> Reply:
    """DeleteBucketCors."""
    await exchange.keep_document(KIND, b"")
    return Reply(status=204)
