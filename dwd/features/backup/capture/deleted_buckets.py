"""Retains a deleted bucket's encryption key until continuous backups have archived all of the bucket's changes.

The archiver needs the key to decrypt those changes. Until it has copied them, a changelog hold makes each metadata
shard retain them.

Invariant: the key is saved after the bucket's last change and before the bucket's metadata row is deleted. The steps of
bucket deletion guarantee this order, so it does not depend on clocks.
"""

from dwd.base.errors import Unavailable
from dwd.base.ids import GroupId
from dwd.features.backup.capture.holds import parse_hold_name
from dwd.features.backup.capture.policy_cursors import TRACK_KIND, policy_cursors
from dwd.features.backup.catalogue.entries import policies
from dwd.features.backup.context import DrContext
from dwd.meta.core.control.records.table import PAGE_MAX
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.changelog.commands import GetHolds, HoldRow
from dwd.objects.deleted_keys import KIND, DeletedKeys

KEYS_MAX = PAGE_MAX
"""The most keys retained at once, because readers load only one page of records."""


def deleted_keys(dr: DrContext) -> DeletedKeys:
    return DeletedKeys(dr.meta, dr.clock, dr.ring)


async def retain_bucket_key(dr: DrContext, row: BucketRow, deadline: float) -> None:
    """Retains the bucket's key if it has unarchived changes. Raises Unavailable backup.deleted_keys.

    `dwd.meta.deletion` calls this as a finalizer.
    """
    meta = dr.meta
    if not meta.view.has_records(TRACK_KIND):
        return
    if not (holds := await _find_unshipped_holds(dr, row.name, {}, deadline)):
        return
    if len(meta.view.records(f"{KIND}/")) >= KEYS_MAX and await sweep_keys(dr) >= KEYS_MAX:
        raise Unavailable(
            "backup.deleted_keys",
            f"continuous backup has a backlog of {KEYS_MAX:,} deleted buckets to archive; see `dwctl backup status`",
            hint="retry after it catches up, run a backup of the policy, or remove the policy",
        )
    await deleted_keys(dr).keep(row, max(hold.newest for hold in holds))


async def sweep_keys(dr: DrContext) -> int:
    """Removes the keys that no archive needs any more, and returns how many stay."""
    if not dr.meta.view.has_records(KIND):
        return 0
    records, known, left = deleted_keys(dr).records, dict[GroupId, list[HoldRow]](), 0
    for record in [record async for record in records.each()]:  # all are listed before the first shard is asked
        holds = await _find_unshipped_holds(dr, record.value.bucket, known, dr.deadline())
        if any(hold.oldest <= record.value.through for hold in holds):
            left += 1
        else:
            await records.remove(record.name)
    return left


async def _find_unshipped_holds(
    dr: DrContext, bucket: str, known: dict[GroupId, list[HoldRow]], deadline: float
) -> list[HoldRow]:
    """Returns the changelog holds that cover the bucket and have unarchived changes. `known` caches holds by shard."""
    shards = dr.meta.holders(bucket)
    for shard in shards:
        if shard not in known:
            holds = (await dr.meta.read_group(shard, GetHolds(), deadline=deadline)).holds
            known[shard] = [
                hold for hold in holds if hold.newest and not hold.broken and await _is_needed_by_archive(dr, hold)
            ]
    return [hold for shard in shards for hold in known[shard] if hold.bucket in {"", bucket}]


async def _is_needed_by_archive(dr: DrContext, hold: HoldRow) -> bool:
    """Returns whether an archive needs the changes that this changelog hold retains.

    That can also be true for a policy that is no longer continuous. Until its next backup, the policy can be made
    continuous again, and then resumes its archive.
    """
    name, _ = parse_hold_name(hold.hold)
    if (policy := await policies(dr).find(name)) is None:
        return False
    return policy.value.continuous or bool((track := await policy_cursors(dr).find(name)) and track.value.archive)
