"""Handles Object Lock requests: a bucket's lock configuration, and an object's retention and legal hold."""

from dwd.api.s3.core.object_lock import (
    hold_document,
    read_hold,
    read_retention,
    read_rule,
    render_lock_configuration,
    retention_document,
)
from dwd.api.s3.core.versions import bypasses_governance, version_headers
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.units import KIB
from dwd.base.versions import Lock, LockMode
from dwd.meta.core.control.documents import OBJECT_LOCK
from dwd.objects.access.actions import Action
from dwd.objects.core.object_lock import decode_rule, encode_rule

DOCUMENT_BYTES_MAX = 16 * KIB


async def handle_get_configuration(exchange: Exchange) -> Reply:
    """Handles GetObjectLockConfiguration (GET /bucket?object-lock)."""
    rule = decode_rule(await exchange.read_document(OBJECT_LOCK))
    if rule is None:
        raise NotFound(
            "s3.no_object_lock", "Object Lock configuration does not exist for this bucket", bucket=exchange.head.bucket
        )
    return xml_reply(render_lock_configuration(rule))


async def handle_put_configuration(exchange: Exchange) -> Reply:
    """Handles PutObjectLockConfiguration (PUT /bucket?object-lock)."""
    rule = await exchange.parse_body(read_rule, DOCUMENT_BYTES_MAX)
    await exchange.store_document(OBJECT_LOCK, encode_rule(rule))
    return Reply()


async def handle_get_retention(exchange: Exchange) -> Reply:
    """Handles GetObjectRetention."""
    lock = await _read_lock(exchange, Action.GET_OBJECT_RETENTION)
    if lock.mode is LockMode.NONE:
        raise NotFound("s3.no_lock", "The specified object does not have a ObjectLock configuration")
    return xml_reply(retention_document(lock))


async def handle_get_hold(exchange: Exchange) -> Reply:
    """Handles GetObjectLegalHold."""
    return xml_reply(hold_document(await _read_lock(exchange, Action.GET_OBJECT_LEGAL_HOLD)))


async def handle_put_retention(exchange: Exchange) -> Reply:
    """Handles PutObjectRetention."""
    return await _set_lock(exchange, retention=await exchange.parse_body(read_retention, DOCUMENT_BYTES_MAX))


async def handle_put_hold(exchange: Exchange) -> Reply:
    """Handles PutObjectLegalHold."""
    return await _set_lock(exchange, hold=await exchange.parse_body(read_hold, DOCUMENT_BYTES_MAX))


async def _read_lock(exchange: Exchange, action: Action) -> Lock:
    bucket = await exchange.objects.bucket(
        exchange.caller, exchange.head.bucket, action=None, deadline=exchange.deadline()
    )
    if not bucket.locks:
        raise InvalidArgument("objects.bucket_without_lock", "Bucket is missing Object Lock Configuration")
    return (await exchange.look(action)).lock


async def _set_lock(exchange: Exchange, *, retention: Lock | None = None, hold: bool | None = None) -> Reply:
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
