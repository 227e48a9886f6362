"""Implements RestoreObject: makes a temporary local copy of an object in a remote tier."""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from functools import partial

from dwd.base.errors import Unavailable
from dwd.base.ids import BlockId, GroupId
from dwd.base.limits import CALL_SECONDS
from dwd.base.versions import CURRENT, NULL_VERSION
from dwd.blocks.placement.core.classes import STANDARD
from dwd.blocks.placement.policies import class_remote_tier
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.commands import Moved, RestoreVersion
from dwd.meta.core.shard.queries import HeadObject
from dwd.meta.core.shard.resharding.commands import (
    ForeignName,
    ListForeignBlocks,
    RestoreBlocks,
)
from dwd.meta.core.shard.rows import ObjectRow
from dwd.objects.access.actions import Action
from dwd.objects.authorisation import load_bucket_access
from dwd.objects.consistency import require_region_can_serve, sync_strong_key
from dwd.objects.context import Context, propose
from dwd.objects.core.edits import keep_edits
from dwd.objects.core.headers import decode_headers, encode_headers
from dwd.objects.core.lifecycle_actions import LATEST_MS, REAL_DAYS
from dwd.objects.values import Caller
from dwd.objects.version_ids import resolve_requested_version
from dwd.objects.versions import DESCRIBE_TRIES


async def restore(
    context: Context, caller: Caller, bucket: str, key: str, *, days: int, version: str = "", deadline: float
) -> bool:
    """Starts or extends a restore. Returns whether a new copy is being made; see `Objects.restore`."""
    access = await load_bucket_access(context, caller, bucket, deadline=deadline)
    require_region_can_serve(context, caller, access.row)
    await sync_strong_key(context, access.row, key, deadline=deadline)
    until = min(REAL_DAYS.due_ms(context.clock.unix_ms(), days), LATEST_MS)
    for _ in range(DESCRIBE_TRIES):
        name = await resolve_requested_version(context, access.row, key, version, deadline=deadline)
        query = HeadObject(bucket=bucket, key=key, version=name)
        answer = await context.meta.read(query, deadline=deadline)
        row = access.authorize_object(Action.RESTORE_OBJECT, key, answer, version=version)
        headers = decode_headers(row.headers)
        if not class_remote_tier(headers.storage_class, context.meta.view.topology()):
            return False

        def build_command(current: BucketRow, row: ObjectRow = row) -> RestoreVersion:
            return build_restore_command(row, current, until)

        if (await propose(context, access.row, build_command, deadline=deadline)).count:
            await _restore_foreign_blocks(context, row)
            return not headers.restored_until_ms
    raise Unavailable("objects.object_changing", "the object keeps being modified concurrently", hint="try again")


async def _restore_foreign_blocks(context: Context, row: ObjectRow) -> None:
    """Restores the blocks that the version shares with objects in other shards. Only their owners can move them.

    Each page has its own deadline, because the work grows with the object's size.
    """
    meta = context.meta
    query = ListForeignBlocks(bucket=row.bucket, key=row.key, version=row.version, modified=row.modified)
    while True:
        deadline = context.clock.monotonic() + CALL_SECONDS
        page = await meta.read_key(row.bucket, row.key, query, deadline=deadline)
        await meta.retry_on_wrong_shard(partial(_send_to_owners, meta, page.names, deadline), deadline=deadline)
        if not page.next_offset:
            return
        query = replace(query, offset=page.next_offset)


async def _send_to_owners(meta: MetaClient, blocks: Sequence[ForeignName], deadline: float) -> None:
    by_owner: defaultdict[GroupId, list[BlockId]] = defaultdict(list)
    for block in blocks:
        by_owner[meta.view.group_of(block.bucket, block.key)].append(block.name)
    for owner, names in by_owner.items():
        await meta.shard(owner, RestoreBlocks(names=tuple(names)), deadline=deadline)


def build_restore_command(row: ObjectRow, bucket: BucketRow, until_unix_ms: int) -> RestoreVersion:
    """Builds the command that keeps a local copy until the given time. Zero sends the version back to its tier."""
    headers = replace(decode_headers(row.headers), restored_until_ms=until_unix_ms)
    return RestoreVersion(
        bucket=row.bucket,
        key=row.key,
        bucket_epoch=bucket.epoch,
        version=Moved(
            key=row.key,
            version=NULL_VERSION if row.version == CURRENT else row.version,
            seen=row.changed,
            headers=keep_edits(row.headers, encode_headers(headers)),
        ),
        storage_class=STANDARD if until_unix_ms else headers.storage_class or STANDARD,
        until_unix_ms=until_unix_ms,
    )
