"""Finds out which deletions an undo can see, and what becomes of the objects that it replaces."""

from __future__ import annotations

from collections.abc import Iterator
from enum import Enum, auto
from typing import NamedTuple

from dwd.base import gates
from dwd.base.ids import CONTROL_GROUP, GroupId, Stamp, stamp_ms
from dwd.base.settings.frameworks import enabled_frameworks
from dwd.base.units import format_instant
from dwd.base.versions import Versioning
from dwd.features.backup.context import DrContext
from dwd.features.undo.decisions import NO_END, Selection
from dwd.features.undo.spec import KIND, UndoSpec
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.trash.commands import GetTrashTotals
from dwd.meta.trash.buckets import list_deleted_buckets
from dwd.meta.trash.client import Trash
from dwd.meta.trash.settings import TRASH_PERIOD
from dwd.meta.workers.upkeep import UpkeepOptions
from dwd.runtime.concurrency import map_concurrent

TOMBSTONE_MS = int(UpkeepOptions().tombstone_hours * 3_600_000)
JOBS_READ = 200
_NO_BUCKET = "-"
"""A name from which nothing is ever removed. Its trash is complete since the shard has had one."""


class Keeping(Enum):
    """Where the objects go that an undo replaces or removes."""

    VERSIONS = auto()
    SUSPENDED_VERSIONS = auto()
    """The cluster is too old for a trash, so the undo suspends versioning."""
    TRASH = auto()
    NEW_TRASH = auto()
    """The undo turns the bucket's trash on."""
    NOWHERE = auto()
    UNDECIDED = auto()
    """The operator must choose between a trash and --overwrite."""


class Reach(NamedTuple):
    """How far back a bucket's trash is complete. Shards record this even while the trash is off."""

    start: Stamp
    """The time after which no removal is missing."""
    last_loss: Stamp
    """The time of the last removal that is known to be missing, or 0."""


def supports_trash(dr: DrContext) -> bool:
    return dr.meta.version(CONTROL_GROUP) >= gates.TRASH


def choose_keeping(dr: DrContext, spec: UndoSpec, bucket: BucketRow) -> Keeping:
    stored = dr.meta.view.topology()
    if bucket.versioning is not Versioning.OFF:
        return Keeping.VERSIONS
    if Trash(dr.meta, dr.clock).seconds(bucket.name):
        return Keeping.TRASH
    if spec.overwrite or dr.meta.view.get_strong_config(bucket.name):
        return Keeping.NOWHERE if spec.overwrite else Keeping.UNDECIDED
    if not supports_trash(dr):
        return Keeping.SUSPENDED_VERSIONS
    if stored.setting(TRASH_PERIOD.key(bucket=bucket.name)):  # it was turned off for this very bucket
        return Keeping.NOWHERE
    return Keeping.UNDECIDED if enabled_frameworks(stored, bucket.name) else Keeping.NEW_TRASH


async def read_reach(dr: DrContext, bucket: BucketRow) -> Reach:
    async def read(group: GroupId) -> Reach:
        began, start = [
            (await dr.meta.read_group(group, GetTrashTotals(bucket=name), deadline=dr.deadline())).complete_since
            for name in (_NO_BUCKET, bucket.name)
        ]
        last_loss = Stamp(start if start > began else 0)
        return Reach(Stamp(start) if bucket.created < began else last_loss, last_loss)

    if not supports_trash(dr):
        return Reach(NO_END, Stamp(0))
    shards = await dr.meta.retry_on_wrong_shard(
        lambda: map_concurrent(dr.meta.holders(bucket.name), read), deadline=dr.deadline()
    )
    return Reach(max(shard.start for shard in shards), max(shard.last_loss for shard in shards))


async def list_undo_periods(dr: DrContext, bucket: str) -> tuple[tuple[int, int], ...]:
    """Returns when the recent undos of the bucket ran."""
    periods = []
    for row in (await dr.jobs.page(kind=KIND, over=True, limit=JOBS_READ, deadline=dr.deadline())).jobs:
        arguments = {argument.name: argument.value for argument in row.arguments}
        if arguments.get("bucket") == bucket and arguments.get("check") != "true" and row.done:
            periods.append((row.created, row.updated))
    return tuple(periods)


def list_former_buckets(dr: DrContext, spec: UndoSpec, bucket: BucketRow) -> Iterator[str]:
    """Describes the buckets that had this name since the start of the undo, and are still in the trash."""
    for former in list_deleted_buckets(dr.meta.view, spec.bucket):
        if former.created != bucket.created and former.deleted >= spec.since:
            when = format_instant(stamp_ms(former.deleted))
            yield f"an earlier bucket {spec.bucket}, deleted at {when}, can return only while its name is free"


async def explain_unverifiable(dr: DrContext, selection: Selection, bucket: BucketRow) -> str:
    """Returns why a check without a backup must fail, although no key shows damage, or an empty string."""
    since = selection.spec.since
    if selection.is_recorded(since):
        return ""
    last_loss = (await read_reach(dr, bucket)).last_loss
    if selection.is_versioned and last_loss >= since:
        return f"versions in this bucket were destroyed for good, the last at {format_instant(stamp_ms(last_loss))}"
    if bucket.versioning is Versioning.ENABLED:
        return ""
    if not supports_trash(dr):
        return "without versioning or a backup, deletions cannot be found until the upgrade is finalized"
    if stamp_ms(max(since, bucket.created)) < dr.clock.unix_ms() - TOMBSTONE_MS:
        return "deletions from more than a day ago cannot be found"
    return ""


def describe_blind_spot(selection: Selection, *, has_backup: bool) -> str:
    """Says what can be missing although the undo finds nothing, or returns an empty string."""
    if selection.is_recorded(selection.spec.since):
        return ""
    if has_backup:
        return "no trash or continuous backup covers that time: an object newer than the backup may be lost unseen"
    return "no trash or backup covers that time: what was permanently deleted cannot return"
