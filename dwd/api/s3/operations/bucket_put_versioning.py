"""PUT /bucket?versioning: PutBucketVersioning."""

from __future__ import annotations

from dwd.api.s3.core.versions import read_versioning
from dwd.api.s3.exchange import Exchange, Reply
from dwd.base.units import KIB

DOCUMENT_BYTES_MAX = 16 * KIB


async def handle(exchange: Exchange) -> Reply:
    versioning = await exchange.document(read_versioning, DOCUMENT_BYTES_MAX)
    await exchange.objects.set_versioning(
        exchange.caller, exchange.head.bucket, versioning, deadline=exchange.deadline()
    )
    return Reply()
