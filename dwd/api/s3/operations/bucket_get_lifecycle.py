"""GET /bucket?lifecycle: GetBucketLifecycleConfiguration."""

from __future__ import annotations

from dwd.api.s3.core.lifecycle import SMALL_OBJECTS, lifecycle_document
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.base.errors import NotFound
from dwd.objects.core.lifecycle_rules import LIFECYCLE, decode_rules
from dwd.runtime.turns import in_turns


async def handle(exchange: Exchange) -> Reply:
    kept = await exchange.kept_document(LIFECYCLE)
    if not kept:
        raise NotFound("s3.no_lifecycle", "The lifecycle configuration does not exist", bucket=exchange.head.bucket)
    rules = decode_rules(kept)
    small = rules.small_objects.value
    return xml_reply(await in_turns(lifecycle_document(rules)), {SMALL_OBJECTS: small} if small else {})
