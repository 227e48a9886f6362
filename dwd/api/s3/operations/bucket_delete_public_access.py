"""DELETE /bucket?publicAccessBlock: DeletePublicAccessBlock. Source: AWS DeletePublicAccessBlock."""

from __future__ import annotations

from dwd.api.s3.exchange import Exchange, Reply


async def handle(exchange: Exchange) -> Reply:
    await exchange.access.set_public_access_block(
        exchange.caller, exchange.head.bucket, None, deadline=exchange.deadline()
    )
    return Reply(status=204)
