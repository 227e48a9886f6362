"""A bucket's public access block."""

from __future__ import annotations

from dwd.api.s3.core.bucket_access import DOCUMENT_BYTES_MAX, public_access_block_document, read_public_access_block
from dwd.api.s3.exchange import Exchange, Reply, xml_reply


async def handle_get(exchange: Exchange) -> Reply:
    """GET /bucket?publicAccessBlock: GetPublicAccessBlock. Source: AWS GetPublicAccessBlock."""
    found = await exchange.access.public_access_block(
        exchange.caller, exchange.head.bucket, deadline=exchange.deadline()
    )
    return xml_reply(public_access_block_document(found))


async def handle_put(exchange: Exchange) -> Reply:
    """PUT /bucket?publicAccessBlock: PutPublicAccessBlock. Source: AWS PutPublicAccessBlock."""
    wanted = await exchange.document(read_public_access_block, DOCUMENT_BYTES_MAX)
    await exchange.access.set_public_access_block(
        exchange.caller, exchange.head.bucket, wanted, deadline=exchange.deadline()
    )
    return Reply()


async def handle_delete(exchange: Exchange) -> Reply:
    """DELETE /bucket?publicAccessBlock: DeletePublicAccessBlock. Source: AWS DeletePublicAccessBlock."""
    await exchange.access.set_public_access_block(
        exchange.caller, exchange.head.bucket, None, deadline=exchange.deadline()
    )
    return Reply(status=204)
