"""Handles RestoreObject.

Archived objects are always readable in dwd. So a restore only copies back data that was moved to external storage.

Source: AWS RestoreObject, which returns 202 while a copy is being made and 200 if it exists.
"""

from dwd.api.s3.core.storage_classes import ARCHIVES, parse_restore_days
from dwd.api.s3.exchange import Exchange, Reply
from dwd.base.errors import Conflict
from dwd.base.units import KIB
from dwd.objects.access.actions import Action

DOCUMENT_BYTES_MAX = 64 * KIB


async def handle(exchange: Exchange) -> Reply:
    days = await exchange.parse_body(parse_restore_days, DOCUMENT_BYTES_MAX)
    info = await exchange.look(Action.RESTORE_OBJECT)
    if info.headers.storage_class not in ARCHIVES:
        raise Conflict("s3.not_archived", "Restore is not allowed for the object's current storage class")
    head = exchange.head
    begun = await exchange.objects.restore(
        exchange.caller,
        head.bucket,
        head.key,
        days=days,
        version=head.query.get("versionId", ""),
        deadline=exchange.deadline(),
    )
    return Reply(status=202 if begun else 200)
