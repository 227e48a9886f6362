"""PUT /bucket?publicAccessBlock: PutPublicAccessBlock. Source: AWS PutPublicAccessBlock."""

from __future__ import annotations

from dwd.api.s3.core.bucket_access import DOCUMENT_BYTES_MAX, read_public_access_block
from dwd.api.s3.exchange import Exchange, Reply


async def handle(exchange: Exchange) -> Reply:
    wanted = await exchange.document(read_public_access_block, DOCUMENT_BYTES_MAX)
    await exchange.access.set_public_access_block(
        exchange.caller, exchange.head.bucket, wanted, deadline=exchange.deadline()
    )
    return Reply()
