"""A bucket's Object Lock configuration."""

from __future__ import annotations

from dwd.api.s3.core.object_lock import read_rule, rule_document
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.base.errors import NotFound
from dwd.base.units import KIB
from dwd.meta.core.control.documents import OBJECT_LOCK
from dwd.objects.core.object_lock import decode_rule, encode_rule

DOCUMENT_BYTES_MAX = 16 * KIB


async def handle_get(exchange: Exchange) -> Reply:
    """GET /bucket?object-lock: GetObjectLockConfiguration."""
    rule = decode_rule(await exchange.kept_document(OBJECT_LOCK))
    if rule is None:
        raise NotFound(
            "s3.no_object_lock", "Object Lock configuration does not exist for this bucket", bucket=exchange.head.bucket
        )
    return xml_reply(rule_document(rule))


async def handle_put(exchange: Exchange) -> Reply:
    """PUT /bucket?object-lock: PutObjectLockConfiguration."""
    rule = await exchange.document(read_rule, DOCUMENT_BYTES_MAX)
    await exchange.keep_document(OBJECT_LOCK, encode_rule(rule))
    return Reply()
