"""Archived objects whose class is kept on a remote: a copy on this cluster for some days."""

from __future__ import annotations

from dataclasses import replace

from dwd.base.errors import Unavailable
from dwd.base.versions import CURRENT, NULL_VERSION
from dwd.blocks.placement.core.classes import STANDARD
from dwd.blocks.placement.policies import class_remote_tier
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.commands import Moved, RestoreVersion
from dwd.meta.core.shard.queries import HeadObject
from dwd.meta.core.shard.rows import ObjectRow
from dwd.objects.access.actions import Action
from dwd.objects.authorisation import visit
from dwd.objects.consistency import require_served, settle
from dwd.objects.context import Context, propose
from dwd.objects.core.headers import decode_headers, encode_headers
from dwd.objects.core.lifecycle_actions import LATEST_MS, REAL_DAYS
from dwd.objects.values import Caller
from dwd.objects.version_ids import wanted_version
from dwd.objects.versions import DESCRIBE_TRIES


async def restore(
    context: Context, caller: Caller, bucket: str, key: str, *, days: int, version: str = "", deadline: float
) -> bool:
    """As the port says."""
    at = await visit(context, caller, bucket, deadline=deadline)
    require_served(context, caller, at.row)
    await settle(context, at.row, key, deadline=deadline)
    until = min(REAL_DAYS.due_ms(context.clock.unix_ms(), days), LATEST_MS)
    for _ in range(DESCRIBE_TRIES):
        name = await wanted_version(context, at.row, key, version, deadline=deadline)
        query = HeadObject(bucket=bucket, key=key, version=name)
        answer = await context.meta.read(query, deadline=deadline)
        found = at.found(Action.RESTORE_OBJECT, key, answer, version=version)
        said = decode_headers(found.headers)
        if not class_remote_tier(said.storage_class, context.meta.view.topology()):
            return False

        def make(now: BucketRow, found: ObjectRow = found) -> RestoreVersion:
            return restoring(found, now, until)

        if (await propose(context, at.row, make, deadline=deadline)).count:
            return not said.restored_until_ms
    raise Unavailable("objects.object_changing", "the object keeps being modified concurrently", hint="try again")


def restoring(row: ObjectRow, bucket: BucketRow, until_unix_ms: int) -> RestoreVersion:
    """The command that has a version copied here until then; 0: it goes back to where its class is kept."""
    said = replace(decode_headers(row.headers), restored_until_ms=until_unix_ms)
    return RestoreVersion(
        bucket=row.bucket,
        key=row.key,
        bucket_epoch=bucket.epoch,
        version=Moved(
            key=row.key,
            version=NULL_VERSION if row.version == CURRENT else row.version,
            seen=row.changed,
            headers=encode_headers(said),
        ),
        storage_class=STANDARD if until_unix_ms else said.storage_class or STANDARD,
        until_unix_ms=until_unix_ms,
    )
