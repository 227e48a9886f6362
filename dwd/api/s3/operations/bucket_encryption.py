"""A bucket's default encryption."""

from __future__ import annotations

from dwd.api.s3.core.encryption import read_bucket_encryption
from dwd.api.s3.exchange import Exchange, Reply
from dwd.base.units import KIB
from dwd.objects.core.encryption_options import NO_OPTIONS

DOCUMENT_BYTES_MAX = 16 * KIB


async def handle_put(exchange: Exchange) -> Reply:
    """PUT /bucket?encryption: PutBucketEncryption. Source: AWS PutBucketEncryption."""
    encryption, options = await exchange.document(read_bucket_encryption, DOCUMENT_BYTES_MAX)
    await exchange.objects.set_bucket_at_rest(
        exchange.caller, exchange.head.bucket, encryption=encryption, options=options, deadline=exchange.deadline()
    )
    return Reply()


async def handle_delete(exchange: Exchange) -> Reply:
    """DELETE /bucket?encryption: the bucket is encrypted as the cluster's default has it.

    Source: AWS DeleteBucketEncryption.
    """
    await exchange.objects.set_bucket_at_rest(
        exchange.caller, exchange.head.bucket, to_default=True, options=NO_OPTIONS, deadline=exchange.deadline()
    )
    return Reply(status=204)
