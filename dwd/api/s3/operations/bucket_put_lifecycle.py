"""PUT and DELETE /bucket?lifecycle: PutBucketLifecycleConfiguration, DeleteBucketLifecycle."""

from __future__ import annotations

from dwd.api.s3.core.lifecycle import SMALL_OBJECTS, read_lifecycle, read_small_objects
from dwd.api.s3.exchange import Exchange, Reply
from dwd.base.units import MIB
from dwd.objects.core.lifecycle_rules import LIFECYCLE, Rules, encode_rules

DOCUMENT_BYTES_MAX = 2 * MIB


async def handle(exchange: Exchange) -> Reply:
    small_objects = read_small_objects(exchange.head.headers.get(SMALL_OBJECTS))
    rules = await exchange.document(read_lifecycle, DOCUMENT_BYTES_MAX)
    await exchange.keep_document(LIFECYCLE, encode_rules(Rules(rules=rules, small_objects=small_objects)))
    return Reply(headers={SMALL_OBJECTS: small_objects.value} if small_objects.value else {})


async def handle_delete(exchange: Exchange) -> Reply:
    """Succeeds whether or not there were rules."""
    await exchange.keep_document(LIFECYCLE, b"")
    return Reply(status=204)
