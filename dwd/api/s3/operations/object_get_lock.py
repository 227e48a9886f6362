"""GET /bucket/key?retention and ?legal-hold: GetObjectRetention, GetObjectLegalHold."""

from __future__ import annotations

from dwd.api.s3.core.object_lock import hold_document, retention_document
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.versions import Lock, LockMode
from dwd.objects.access.actions import Action


async def handle_retention(exchange: Exchange) -> Reply:
    """GetObjectRetention."""
    lock = await _lock(exchange, Action.GET_OBJECT_RETENTION)
    if lock.mode is LockMode.NONE:
        raise NotFound("s3.no_lock", "The specified object does not have a ObjectLock configuration")
    return xml_reply(retention_document(lock))


async def handle_hold(exchange: Exchange) -> Reply:
    """GetObjectLegalHold."""
    return xml_reply(hold_document(await _lock(exchange, Action.GET_OBJECT_LEGAL_HOLD)))


async def _lock(exchange: Exchange, action: Action) -> Lock:
    bucket = await exchange.objects.bucket(
        exchange.caller, exchange.head.bucket, action=None, deadline=exchange.deadline()
    )
    if not bucket.locks:
        raise InvalidArgument("objects.bucket_without_lock", "Bucket is missing Object Lock Configuration")
    return (await exchange.look(action)).lock
