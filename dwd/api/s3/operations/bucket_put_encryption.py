"""PUT /bucket?encryption: PutBucketEncryption. Source: AWS PutBucketEncryption."""

from __future__ import annotations

from dwd.api.s3.core.encryption import read_bucket_encryption
from dwd.api.s3.exchange import Exchange, Reply
from dwd.base.units import KIB

DOCUMENT_BYTES_MAX = 16 * KIB


async def handle(exchange: Exchange) -> Reply:
    encryption, options = await exchange.document(read_bucket_encryption, DOCUMENT_BYTES_MAX)
    await exchange.objects.set_bucket_at_rest(
        exchange.caller, exchange.head.bucket, encryption=encryption, options=options, deadline=exchange.deadline()
    )
    return Reply()
