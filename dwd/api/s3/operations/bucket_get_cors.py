"""GET /bucket?cors: GetBucketCors."""

from __future__ import annotations

from dwd.api.s3.core.cors import decode_rules, rules_document
from dwd.api.s3.cross_origin import KIND
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.base.errors import NotFound


async def handle(exchange: Exchange) -> Reply:
    rules = decode_rules(await exchange.kept_document(KIND))
    if not rules:
        raise NotFound("s3.no_cors", "The CORS configuration does not exist", bucket=exchange.head.bucket)
    return xml_reply(rules_document(rules))
