"""Deletes a bucket in steps, and undoes those steps if the deletion is refused.

First the control Raft group marks the bucket as DELETING. Then every shard that may hold the bucket's keys is sealed,
which means that it rejects writes to the bucket. If all those shards are empty, the control group removes the bucket. A
bucket that clearly holds objects is refused before any shard is sealed.

Every step can be repeated, so the next attempt completes or undoes an interrupted deletion. Each attempt has its own
epoch number, so a delayed step of an older attempt changes nothing.

Other packages take part through two kinds of hooks. They run whether a client, a background worker or another region
deletes the bucket. An error from either kind undoes the deletion.

* `checks` may refuse the deletion. They run once before it begins, and again after the bucket is marked DELETING. Only
  the second run is safe from races. An operation that conflicts with a deletion must first register itself in the
  control group, and then wait while the bucket is DELETING. If it registers before the second run, the checks see it.
  Otherwise it sees the DELETING state, and waits for the outcome.
* `finalizers` run once the bucket is sealed and empty. They may return records that outlast the bucket, which the
  command that removes it stores. The records are stored earlier if unfinished uploads must be aborted.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Protocol

from dwd.base.errors import Busy, Conflict, DwError, InvalidArgument, NotFound, Unavailable, WrongShard
from dwd.base.ids import CONTROL_GROUP, GroupId
from dwd.base.units import counted
from dwd.meta.core.control.commands import BeginDeleteBucket, CancelDeleteBucket, ControlCommand, FinishDeleteBucket
from dwd.meta.core.control.queries import GetBucket
from dwd.meta.core.control.records.commands import SetRecord
from dwd.meta.core.control.rows import BucketRow, BucketState
from dwd.meta.core.query import Query
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import AbortUpload, SealBucket, ShardCommand, UnsealBucket
from dwd.meta.core.shard.queries import GetUsage, ListUploads

Hook = Callable[[BucketRow, float], Awaitable[Sequence[SetRecord] | None]]
"""A callback that runs during a bucket's deletion. It receives the bucket's row and a deadline.

It may be called several times for one deletion.
"""

SENDING_PAUSES = (0.1, 0.2, 0.4, 0.8, 1.5, 2.0)
"""The pauses, in seconds, while waiting for a bucket's last object deletions to reach the other regions."""
UNDO_SECONDS = 10.0
"""Extra time for undoing a deletion, because a hook may use up the caller's deadline."""


class Steps(Protocol):
    """The methods of `MetaClient` that deletion uses."""

    async def control(self, command: ControlCommand, *, deadline: float) -> Receipt:
        """Proposes a command to the control group."""
        ...

    async def shard(self, group: GroupId, command: ShardCommand, *, deadline: float) -> Receipt:
        """Proposes a command to a shard."""
        ...

    async def read_group[A](self, group: GroupId, query: Query[A], *, deadline: float) -> A: ...

    async def refresh_view(self, *, deadline: float) -> None: ...

    def holders(self, bucket: str) -> tuple[GroupId, ...]:
        """Returns the shards that may store keys of the bucket."""
        ...


async def delete_bucket(
    steps: Steps,
    name: str,
    *,
    deadline: float,
    begun_under: int = 0,
    checks: Sequence[Hook] = (),
    finalizers: Sequence[Hook] = (),
) -> None:
    """Deletes an empty bucket. If `begun_under` is set, only resumes the deletion with that epoch.

    Raises NotFound, or Conflict objects.bucket_not_empty. Raises Unavailable while this node knows no shards, because
    every bucket would then appear empty.
    """
    if not steps.holders(name):
        raise Unavailable("meta.no_shards", "this node has not loaded the shard map yet")
    if not begun_under:
        await _precheck_deletion(steps, name, checks, deadline)
    begun = await steps.control(BeginDeleteBucket(name=name, epoch=begun_under), deadline=deadline)
    epoch = begun.bucket_epoch
    if (row := await _read_deleting_bucket(steps, name, epoch, deadline)) is None:
        return
    await _run_hooks(steps, row, checks, deadline)
    seal = SealBucket(bucket=name, bucket_epoch=epoch)
    sealed = [await _close_to_writes(steps, group, seal, deadline) for group in steps.holders(name)]
    if (refusal := _find_refusal(name, sealed)) is not None:
        await _cancel_deletion(steps, name, epoch, deadline)
        raise refusal
    has_uploads = any(receipt.size for receipt in sealed)
    records = await _run_hooks(steps, row, finalizers, deadline, store_now=has_uploads)
    if has_uploads:  # aborting them cannot be undone, so no record may be refused afterward
        for group in steps.holders(name):
            await _abort_uploads(steps, group, name, epoch, deadline)
    try:
        await steps.control(FinishDeleteBucket(name=name, epoch=epoch, records=records), deadline=deadline)
    except Busy, Conflict, InvalidArgument:  # such as a refusal of the records
        await _cancel_deletion(steps, name, epoch, deadline)
        raise


async def _run_hooks(
    steps: Steps, row: BucketRow, hooks: Sequence[Hook], deadline: float, *, store_now: bool = False
) -> tuple[SetRecord, ...]:
    """Returns the hooks' records that are still to be stored. An error undoes the deletion."""
    try:
        if hooks:
            await steps.refresh_view(deadline=deadline)
        records = [record for hook in hooks for record in await hook(row, deadline) or ()]
        while store_now and records:
            await steps.control(records.pop(0), deadline=deadline)
        return tuple(records)
    except DwError as error:
        if not isinstance(error, WrongShard):
            await _cancel_deletion(steps, row.name, row.epoch, deadline + UNDO_SECONDS)
        raise


async def _read_deleting_bucket(steps: Steps, name: str, epoch: int, deadline: float) -> BucketRow | None:
    """Returns the bucket's row, or None if another caller has finished the deletion.

    Raises Conflict if the bucket's epoch has changed, which means that it was put back in use.
    """
    row = (await steps.read_group(CONTROL_GROUP, GetBucket(name=name), deadline=deadline)).bucket
    if row is not None and row.epoch != epoch:
        raise Conflict("meta.bucket_not_deleting", f"bucket {name} was modified concurrently", epoch=row.epoch)
    return row


async def _close_to_writes(steps: Steps, group: GroupId, seal: SealBucket, deadline: float) -> Receipt:
    """Closes the bucket to writes in one shard, and waits briefly for the bucket's tombstones to reach other regions.

    Deleting the bucket also deletes its tombstones. A region that had not received them would still have the deleted
    objects, and would replicate them back.
    """
    sealed = await steps.shard(group, seal, deadline=deadline)
    for pause in SENDING_PAUSES:
        if sealed.count or sealed.existed or not sealed.more:
            break
        await asyncio.sleep(pause)
        sealed = await steps.shard(group, seal, deadline=deadline)
    return sealed


def _find_refusal(name: str, sealed: list[Receipt]) -> Conflict | Unavailable | None:
    if objects := sum(receipt.count for receipt in sealed):
        return _build_not_empty_error(name, objects)
    if any(receipt.existed for receipt in sealed):
        return Conflict(
            "objects.bucket_not_empty",
            f"bucket {name} is not empty: it has unresolved conflicts with writes from another region",
            hint=f"ask an operator to discard them with `dwctl geo conflict resolve {name} --all --keep current`",
        )
    return _build_unreplicated_error(name) if any(receipt.more for receipt in sealed) else None


def _build_unreplicated_error(name: str) -> Unavailable:
    return Unavailable(
        "geo.deletions_unsent",
        f"deletions in bucket {name} have not been replicated to every region yet",
        hint="retry when `dwctl geo lag` shows no lag for the bucket",
    )


def _build_not_empty_error(name: str, objects: int) -> Conflict:
    return Conflict(
        "objects.bucket_not_empty",
        f"bucket {name} is not empty: it contains {counted(objects, 'object')}",
        hint=f"delete its objects first: `dwctl bucket empty {name}`",
        objects=objects,
    )


async def _precheck_deletion(steps: Steps, name: str, checks: Sequence[Hook], deadline: float) -> None:
    """Refuses a deletion that would clearly fail, before the bucket is closed to clients.

    This is only a precheck. Emptiness is decided later, when the shards are sealed against writes.
    """
    row = (await steps.read_group(CONTROL_GROUP, GetBucket(name=name), deadline=deadline)).bucket
    if row is None or row.state is not BucketState.ACTIVE:
        return
    for check in checks:
        await check(row, deadline)
    objects = 0
    for group in steps.holders(name):
        usage = await steps.read_group(group, GetUsage(bucket=name), deadline=deadline)
        objects += sum(bucket_usage.objects for bucket_usage in usage.buckets)
    if objects:
        raise _build_not_empty_error(name, objects)


async def _cancel_deletion(steps: Steps, name: str, epoch: int, deadline: float) -> None:
    """Cancels the deletion, then reopens the bucket to writes in each shard, using the bucket's new epoch.

    Shards then accept only writers that have seen the bucket active again. If another caller has already canceled or
    restarted the deletion, that caller does the rest.
    """
    with suppress(Conflict, NotFound):
        cancelled = await steps.control(CancelDeleteBucket(name=name, epoch=epoch), deadline=deadline)
        for group in steps.holders(name):
            await steps.shard(group, UnsealBucket(bucket=name, bucket_epoch=cancelled.bucket_epoch), deadline=deadline)


async def _abort_uploads(steps: Steps, group: GroupId, name: str, epoch: int, deadline: float) -> None:
    while True:
        page = await steps.read_group(group, ListUploads(bucket=name), deadline=deadline)
        if (
            page.uploads and await _read_deleting_bucket(steps, name, epoch, deadline) is None
        ):  # the uploads may belong to a new bucket of the same name
            return
        for row in page.uploads:
            command = AbortUpload(bucket=row.bucket, key=row.key, upload=row.upload)
            await steps.shard(group, command, deadline=deadline)
        if not page.truncated:
            return
