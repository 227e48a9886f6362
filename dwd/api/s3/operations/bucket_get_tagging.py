"""GET /bucket?tagging: GetBucketTagging."""

from __future__ import annotations

from dwd.api.s3.core.tagging import decode_tags, tags_document
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.api.s3.operations.bucket_put_tagging import KIND
from dwd.base.errors import NotFound


async def handle(exchange: Exchange) -> Reply:
    kept = await exchange.kept_document(KIND)
    if not kept:
        raise NotFound("s3.no_tags", "The TagSet does not exist", bucket=exchange.head.bucket)
    return xml_reply(tags_document(decode_tags(kept)))
