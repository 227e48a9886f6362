"""GET /bucket?acl: GetBucketAcl. Source: AWS GetBucketAcl."""

from __future__ import annotations

from dwd.api.s3.core.access_lists import acl_document
from dwd.api.s3.exchange import Exchange, Reply, xml_reply


async def handle(exchange: Exchange) -> Reply:
    found = await exchange.access.bucket_acl(exchange.caller, exchange.head.bucket, deadline=exchange.deadline())
    return xml_reply(acl_document(found.owner, found.acl))
