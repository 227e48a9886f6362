"""PUT /bucket/key?retention and ?legal-hold: PutObjectRetention, PutObjectLegalHold."""

from __future__ import annotations

from dwd.api.s3.core.object_lock import read_hold, read_retention
from dwd.api.s3.core.versions import bypasses_governance, version_headers
from dwd.api.s3.exchange import Exchange, Reply
from dwd.base.units import KIB
from dwd.base.versions import Lock

DOCUMENT_BYTES_MAX = 16 * KIB


async def handle_retention(exchange: Exchange) -> Reply:
    """PutObjectRetention."""
    return await _lock(exchange, retention=await exchange.document(read_retention, DOCUMENT_BYTES_MAX))


async def handle_hold(exchange: Exchange) -> Reply:
    """PutObjectLegalHold."""
    return await _lock(exchange, hold=await exchange.document(read_hold, DOCUMENT_BYTES_MAX))


async def _lock(exchange: Exchange, *, retention: Lock | None = None, hold: bool | None = None) -> Reply:
    head = exchange.head
    info = await exchange.objects.lock_version(
        exchange.caller,
        head.bucket,
        head.key,
        version=head.query.get("versionId", ""),
        retention=retention,
        hold=hold,
        bypass=bypasses_governance(head.headers),
        deadline=exchange.deadline(),
    )
    return Reply(headers=version_headers(info.version))
