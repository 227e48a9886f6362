"""A bucket's lifecycle rules: GET, PUT and DELETE /bucket?lifecycle."""

from __future__ import annotations

from dwd.api.s3.core.lifecycle import SMALL_OBJECTS, lifecycle_document, read_lifecycle, read_small_objects
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.base.errors import NotFound
from dwd.base.units import MIB
from dwd.objects.core.lifecycle_rules import LIFECYCLE, Rules, decode_rules, encode_rules
from dwd.runtime.turns import in_turns

DOCUMENT_BYTES_MAX = 2 * MIB


async def handle_get(exchange: Exchange) -> Reply:
    """GET /bucket?lifecycle: GetBucketLifecycleConfiguration."""
    kept = await exchange.kept_document(LIFECYCLE)
    if not kept:
        raise NotFound("s3.no_lifecycle", "The lifecycle configuration does not exist", bucket=exchange.head.bucket)
    rules = decode_rules(kept)
    small = rules.small_objects.value
    return xml_reply(await in_turns(lifecycle_document(rules)), {SMALL_OBJECTS: small} if small else {})


async def handle_put(exchange: Exchange) -> Reply:
    small_objects = read_small_objects(exchange.head.headers.get(SMALL_OBJECTS))
    rules = await exchange.document(read_lifecycle, DOCUMENT_BYTES_MAX)
    await exchange.keep_document(LIFECYCLE, encode_rules(Rules(rules=rules, small_objects=small_objects)))
    return Reply(headers={SMALL_OBJECTS: small_objects.value} if small_objects.value else {})


async def handle_delete(exchange: Exchange) -> Reply:
    """Succeeds whether or not there were rules."""
    await exchange.keep_document(LIFECYCLE, b"")
    return Reply(status=204)
