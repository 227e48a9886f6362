"""GET /bucket?object-lock: GetObjectLockConfiguration."""

from __future__ import annotations

from dwd.api.s3.core.object_lock import rule_document
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.base.errors import NotFound
from dwd.meta.core.control.documents import OBJECT_LOCK
from dwd.objects.core.object_lock import decode_rule


async def handle(exchange: Exchange) -> Reply:
    rule = decode_rule(await exchange.kept_document(OBJECT_LOCK))
    if rule is None:
        raise NotFound(
            "s3.no_object_lock", "Object Lock configuration does not exist for this bucket", bucket=exchange.head.bucket
        )
    return xml_reply(rule_document(rule))
