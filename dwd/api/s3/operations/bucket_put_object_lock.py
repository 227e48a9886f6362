"""PUT /bucket?object-lock: PutObjectLockConfiguration."""

from __future__ import annotations

from dwd.api.s3.core.object_lock import read_rule
from dwd.api.s3.exchange import Exchange, Reply
from dwd.base.units import KIB
from dwd.meta.core.control.documents import OBJECT_LOCK
from dwd.objects.core.object_lock import encode_rule

DOCUMENT_BYTES_MAX = 16 * KIB


async def handle(exchange: Exchange) -> Reply:
    rule = await exchange.document(read_rule, DOCUMENT_BYTES_MAX)
    await exchange.keep_document(OBJECT_LOCK, encode_rule(rule))
    return Reply()
