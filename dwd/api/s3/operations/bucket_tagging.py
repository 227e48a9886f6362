"""A bucket's tags: GET, PUT and DELETE /bucket?tagging."""

from __future__ import annotations

from functools import partial

from dwd.api.s3.core.tagging import BUCKET_TAGS_MAX, decode_tags, encode_tags, read_tags, tags_document
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.base.errors import NotFound
from dwd.base.units import KIB

KIND = "tagging"
DOCUMENT_BYTES_MAX = 256 * KIB


async def handle_get(exchange: Exchange) -> Reply:
    """GET /bucket?tagging: GetBucketTagging."""
    kept = await exchange.kept_document(KIND)
    if not kept:
        raise NotFound("s3.no_tags", "The TagSet does not exist", bucket=exchange.head.bucket)
    return xml_reply(tags_document(decode_tags(kept)))


async def handle_put(exchange: Exchange) -> Reply:
    """PutBucketTagging."""
    tags = await exchange.document(partial(read_tags, tags_max=BUCKET_TAGS_MAX), DOCUMENT_BYTES_MAX)
    await exchange.keep_document(KIND, encode_tags(tags))
    return Reply(status=204)


async def handle_delete(exchange: Exchange) -> Reply:
    """DeleteBucketTagging."""
    await exchange.keep_document(KIND, b"")
    return Reply(status=204)
