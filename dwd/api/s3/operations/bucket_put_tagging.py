"""PUT and DELETE /bucket?tagging: PutBucketTagging, DeleteBucketTagging."""

from __future__ import annotations

from functools import partial

from dwd.api.s3.core.tagging import BUCKET_TAGS_MAX, encode_tags, read_tags
from dwd.api.s3.exchange import Exchange, Reply
from dwd.base.units import KIB

KIND = "tagging"
DOCUMENT_BYTES_MAX = 256 * KIB


async def handle(exchange: Exchange) -> Reply:
    """PutBucketTagging."""
    tags = await exchange.document(partial(read_tags, tags_max=BUCKET_TAGS_MAX), DOCUMENT_BYTES_MAX)
    await exchange.keep_document(KIND, encode_tags(tags))
    return Reply(status=204)


async def handle_delete(exchange: Exchange) -> Reply:
    """DeleteBucketTagging."""
    await exchange.keep_document(KIND, b"")
    return Reply(status=204)
