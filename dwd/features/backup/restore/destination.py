"""Prepares the buckets that a restore writes to."""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace

from dwd.base.errors import (
    AlreadyExists,
    Busy,
)
from dwd.base.policy import AUTO, Policy
from dwd.base.versions import UNLOCKED, Versioning
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved_control import SavedBucket
from dwd.features.backup.restore.core.items import Item, check_destination_key
from dwd.features.backup.restore.history import STRAY_OWNER, update_restore_record
from dwd.features.backup.restore.planner import (
    require_restorable,
    truncate_notes,
)
from dwd.features.backup.restore.settings import Settings
from dwd.features.backup.restore.slice_job import SliceJob
from dwd.features.backup.restore.source import Source
from dwd.meta.core.control.commands import ControlCommand, SetBucketDocument
from dwd.meta.core.control.documents import ENABLED, OBJECT_LOCK, VERSIONING
from dwd.meta.core.control.queries import GetBucket
from dwd.meta.core.control.rows import BucketRow, BucketState, Standing
from dwd.meta.core.shard.commands import UnsealBucket
from dwd.objects.at_rest import object_encryption
from dwd.objects.core.object_lock import LockRule, encode_rule
from dwd.objects.encryption import EncryptionMode


async def prepare_bucket(job: SliceJob, source: Source, items: Sequence[Item]) -> BucketRow | None:
    """Prepares the destination bucket for the items, and returns its row.

    The saved settings may be older than the items, so any missing versioning, object lock or named key is added
    where possible. Returns None if a client has deleted the bucket since the restore created it.
    """
    dr, settings, name, origin = source.dr, Settings(source), items[0].bucket, items[0].saved.name.bucket
    owner = await source.owner_of(origin)
    if (row := await _find_bucket(dr, name)) is None and not owner:
        settings.notes.append(f"bucket {name} is assigned to {STRAY_OWNER}: the backup lacks its settings")
        stray = SavedBucket(name=origin, owner=STRAY_OWNER, created=source.started, policy=Policy(profile=AUTO))
        await execute_commands(dr, job, settings.bucket(stray), settings)
        row = await _find_bucket(dr, name)
    if row is None:
        return None
    require_restorable(dr.meta.view, name)
    settings.require_owner(row, origin, owner or (STRAY_OWNER if settings.may_configure(row) else row.owner))
    if lacking := list(_plan_prerequisites(settings, row, items)):
        await execute_commands(dr, job, lacking, settings)
        row = await _find_bucket(dr, name)
    return row


async def _find_bucket(dr: DrContext, bucket: str) -> BucketRow | None:
    row = (await dr.meta.read(GetBucket(name=bucket), deadline=dr.deadline())).bucket
    if row and row.state is BucketState.DELETING:
        raise make_deleting_error(row)
    return row


async def execute_commands(
    dr: DrContext, job: SliceJob, commands: Iterable[ControlCommand], settings: Settings
) -> None:
    """Runs control commands that restore settings, and adds the notes of `settings` to the restore's record."""
    for command in commands:
        with suppress(AlreadyExists):
            receipt = await job.control(command)
            if isinstance(command, SetBucketDocument) and command.fenced:
                for group in dr.meta.holders(command.bucket):
                    await job.shard(group, UnsealBucket(bucket=command.bucket, bucket_epoch=receipt.bucket_epoch))
    if settings.notes:
        await update_restore_record(
            dr,
            job.fence,
            lambda record: replace(record, notes=truncate_notes(list(dict.fromkeys((*record.notes, *settings.notes))))),
        )


def make_deleting_error(row: BucketRow) -> Busy:
    """Builds the error that retries the step until the bucket's deletion completes or is refused."""
    return Busy("restore.bucket_deleting", f"bucket {row.name} is being deleted", hint="wait for it to finish")


def _plan_prerequisites(settings: Settings, row: BucketRow, items: Sequence[Item]) -> Iterator[ControlCommand]:
    named = set[str]()
    for item in items:
        encryption = object_encryption(item.content.sealing)
        check_destination_key(item, customers=encryption.mode is EncryptionMode.CUSTOMER_KEY)
        named.add(encryption.named_key)
    for name in sorted(named - {""}):
        yield from settings.named_key(name, Standing.ENABLED)
    if settings.may_configure(row):
        locks = not row.object_lock and any(item.content.lock != UNLOCKED for item in items)
        if locks or (row.versioning is Versioning.OFF and any(item.needs_versioning for item in items)):
            yield SetBucketDocument(bucket=row.name, kind=VERSIONING, document=ENABLED, fenced=True)
        if locks:
            yield SetBucketDocument(bucket=row.name, kind=OBJECT_LOCK, document=encode_rule(LockRule()), fenced=True)
