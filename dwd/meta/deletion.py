"""Deleting a bucket: begin in the control group, seal every shard that may hold its keys, verify emptiness, finish;
or undo all of it.

Every step can be repeated, so a deletion that broke off half-way is completed, or undone, by the next one. Each
deletion has its own epoch, so steps of an older one that come late change nothing. A bucket that plainly holds objects
is refused before anything is closed.

Other packages take part through hooks, whoever deletes: a client, the worker, or another region.
* `checks` run early too, but decide once the bucket is DELETING. So work that first registers in the control group, and
  then waits while its bucket is DELETING, is either seen by them or finds the deletion over.
* `finalizers` run once the bucket is sealed and empty. An error of either kind of hook undoes the deletion.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from typing import Protocol, TypeVar

from dwd.base.errors import Conflict, DwError, NotFound, Unavailable, WrongShard
from dwd.base.ids import CONTROL_GROUP, GroupId
from dwd.base.units import counted
from dwd.meta.core.control.commands import BeginDeleteBucket, CancelDeleteBucket, ControlCommand, FinishDeleteBucket
from dwd.meta.core.control.queries import GetBucket
from dwd.meta.core.control.rows import BucketRow, BucketState
from dwd.meta.core.query import Query
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import AbortUpload, SealBucket, ShardCommand, UnsealBucket
from dwd.meta.core.shard.queries import GetUsage, ListUploads

A = TypeVar("A")
Hook = Callable[[BucketRow, float], Awaitable[None]]
"""Takes the bucket and a deadline. It may be called several times for one deletion."""

SENDING_PAUSES = (0.1, 0.2, 0.4, 0.8, 1.5, 2.0)
"""Seconds between the looks at whether other regions have heard that the bucket's last objects were deleted."""
UNDO_SECONDS = 10.0
"""A hook may use up the caller's time. Undoing the deletion may take so much longer."""


class Steps(Protocol):
    """What deletion asks of `MetaClient`."""

    async def control(self, command: ControlCommand, *, deadline: float) -> Receipt: ...

    async def shard(self, group: GroupId, command: ShardCommand, *, deadline: float) -> Receipt: ...

    async def read_group(self, group: GroupId, query: Query[A], *, deadline: float) -> A: ...

    async def refresh_view(self, *, deadline: float) -> None: ...

    def holders(self, bucket: str) -> tuple[GroupId, ...]: ...


async def delete_bucket(
    steps: Steps,
    name: str,
    *,
    deadline: float,
    begun_under: int = 0,
    checks: Sequence[Hook] = (),
    finalizers: Sequence[Hook] = (),
) -> None:
    """`begun_under`: only go on with the deletion of that epoch. Raises NotFound, Conflict objects.bucket_not_empty,
    Unavailable while this node knows of no shard: a bucket that is looked for nowhere would be found empty.
    """
    if not steps.holders(name):
        raise Unavailable("meta.no_shards", "this node has not loaded the shard map yet")
    if not begun_under:
        await _refuse_early(steps, name, checks, deadline)
    begun = await steps.control(BeginDeleteBucket(name=name, epoch=begun_under), deadline=deadline)
    epoch = begun.count
    if (row := await _deleting(steps, name, epoch, deadline)) is None:
        return
    await _run_hooks(steps, row, checks, deadline)
    seal = SealBucket(bucket=name, bucket_epoch=epoch)
    sealed = [await _seal(steps, group, seal, deadline) for group in steps.holders(name)]
    if (refusal := _refusal(name, sealed)) is not None:
        await _undo(steps, name, epoch, deadline)
        raise refusal
    await _run_hooks(steps, row, finalizers, deadline)
    for group in steps.holders(name):
        await _abort_uploads(steps, group, name, epoch, deadline)
    await steps.control(FinishDeleteBucket(name=name, epoch=epoch), deadline=deadline)


async def _run_hooks(steps: Steps, row: BucketRow, hooks: Sequence[Hook], deadline: float) -> None:
    try:
        for hook in hooks:
            await steps.refresh_view(deadline=deadline)
            await hook(row, deadline)
    except DwError as error:
        if not isinstance(error, WrongShard):
            await _undo(steps, row.name, row.epoch, deadline + UNDO_SECONDS)
        raise


async def _deleting(steps: Steps, name: str, epoch: int, deadline: float) -> BucketRow | None:
    """Returns None if somebody else has finished this deletion. Raises Conflict if the bucket is in use again."""
    row = (await steps.read_group(CONTROL_GROUP, GetBucket(name=name), deadline=deadline)).bucket
    if row is not None and row.epoch != epoch:
        raise Conflict("meta.bucket_not_deleting", f"bucket {name} was modified concurrently", epoch=row.epoch)
    return row


async def _seal(steps: Steps, group: GroupId, seal: SealBucket, deadline: float) -> Receipt:
    """Tombstones go with their bucket. A region that had not got them would bring the deleted objects back."""
    sealed = await steps.shard(group, seal, deadline=deadline)
    for pause in SENDING_PAUSES:
        if sealed.count or sealed.existed or not sealed.more:
            break
        await asyncio.sleep(pause)
        sealed = await steps.shard(group, seal, deadline=deadline)
    return sealed


def _refusal(name: str, sealed: list[Receipt]) -> Conflict | Unavailable | None:
    if objects := sum(receipt.count for receipt in sealed):
        return _not_empty(name, objects)
    if any(receipt.existed for receipt in sealed):
        return Conflict(
            "objects.bucket_not_empty",
            f"bucket {name} is not empty: it has unresolved conflicts with writes from another region",
            hint=f"ask an operator to discard them with `dwctl geo conflict resolve {name} --all --keep current`",
        )
    return _not_sent(name) if any(receipt.more for receipt in sealed) else None


def _not_sent(name: str) -> Unavailable:
    return Unavailable(
        "geo.deletions_unsent",
        f"deletions in bucket {name} have not been replicated to every region yet",
        hint="retry when `dwctl geo lag` shows no lag for the bucket",
    )


def _not_empty(name: str, objects: int) -> Conflict:
    return Conflict(
        "objects.bucket_not_empty",
        f"bucket {name} is not empty: it contains {counted(objects, 'object')}",
        hint=f"delete its objects first: `dwctl bucket empty {name}`",
        objects=objects,
    )


async def _refuse_early(steps: Steps, name: str, checks: Sequence[Hook], deadline: float) -> None:
    """While a bucket is being deleted nobody can use it: not worth it for one that is in use. The seal decides."""
    row = (await steps.read_group(CONTROL_GROUP, GetBucket(name=name), deadline=deadline)).bucket
    if row is None or row.state is not BucketState.ACTIVE:
        return
    for check in checks:
        await check(row, deadline)
    objects = 0
    for group in steps.holders(name):
        usage = await steps.read_group(group, GetUsage(bucket=name), deadline=deadline)
        objects += sum(found.objects for found in usage.buckets)
    if objects:
        raise _not_empty(name, objects)


async def _undo(steps: Steps, name: str, epoch: int, deadline: float) -> None:
    """A new epoch first: shards then accept writes of those who saw the bucket active again, and of nobody older. If
    somebody else has undone it, or begun again, the rest is theirs.
    """
    with suppress(Conflict, NotFound):
        cancelled = await steps.control(CancelDeleteBucket(name=name, epoch=epoch), deadline=deadline)
        for group in steps.holders(name):
            await steps.shard(group, UnsealBucket(bucket=name, bucket_epoch=cancelled.count), deadline=deadline)


async def _abort_uploads(steps: Steps, group: GroupId, name: str, epoch: int, deadline: float) -> None:
    while True:
        page = await steps.read_group(group, ListUploads(bucket=name), deadline=deadline)
        if page.uploads and await _deleting(steps, name, epoch, deadline) is None:  # they may be of a later bucket
            return
        for row in page.uploads:
            command = AbortUpload(bucket=row.bucket, key=row.key, upload=row.upload)
            await steps.shard(group, command, deadline=deadline)
        if not page.truncated:
            return
