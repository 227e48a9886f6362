"""The loop of a restore that writes, or verifies, the selected object versions in a range of names."""

from collections.abc import AsyncGenerator, AsyncIterator, Hashable, Sequence
from contextlib import asynccontextmanager
from dataclasses import field, replace

from dwd.base.estimates import Work
from dwd.base.frozen import frozen
from dwd.base.ids import GroupId
from dwd.base.limits import SLOW_LINK_SECONDS
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import VersionName
from dwd.features.backup.pace import Pace
from dwd.features.backup.restore.core.items import Item, fit_to_bucket
from dwd.features.backup.restore.core.order import NameRange
from dwd.features.backup.restore.destination import prepare_bucket
from dwd.features.backup.restore.history import Proof, add_proofs
from dwd.features.backup.restore.losses import count_damaged_bodies, count_missing, describe_lost_ranges
from dwd.features.backup.restore.planner import OBJECTS
from dwd.features.backup.restore.slice_job import SliceJob
from dwd.features.backup.restore.source import BATCH_OBJECT_BYTES, Source
from dwd.features.backup.restore.verifier import RestoreVerifier, add_saved_versions
from dwd.features.backup.restore.version_writer import VersionWriter, iter_latest_pending
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.receipt import Receipt
from dwd.meta.core.shard.commands import ShardCommand
from dwd.runtime.budget import ByteBudget


@frozen
class Tally:
    """The counts of a step, or of a part of it, up to the name `after`. The tally of a step is the job's cursor."""

    after: VersionName | None = None
    done: int = 0
    proof: Proof = field(default_factory=Proof)
    deleted_locked: int = 0

    def __add__(self, later: Tally) -> Tally:
        return Tally(
            after=later.after or self.after,
            done=self.done + later.done,
            proof=add_proofs(self.proof, later.proof),
            deleted_locked=self.deleted_locked + later.deleted_locked,
        )


@frozen
class RangeProgress:
    """How far the work on a range has come. It can continue from `tally`, which lags within a key's versions."""

    tally: Tally = field(default_factory=Tally)
    done: int = 0
    """The bytes of all versions so far."""
    work: Work = field(default_factory=Work)
    """The versions that were written or read back. Those that needed no writing are left out."""


class ItemLoop:
    """Writes or verifies versions on this node, depending on the job's step."""

    def __init__(self, job: SliceJob, source: Source, budget: ByteBudget, pace: Pace) -> None:
        self._job, self._source, self._pace = job, source, pace
        self._budget = _PacedBudget(source.dr, budget, pace)
        self._placed = 0

    async def run(self, names: NameRange) -> AsyncGenerator[RangeProgress]:
        """Yields the progress after each batch. The last tally is at `names.last`."""
        checkpoint, tally, work = Tally(), Tally(), Work()
        async for batch, resume in self._source.scan_range(names.after, names.last, self._size_batch):
            if self._pace.bytes_per_second:
                await self._pace.throttle(sum(len(item.saved.inline or b"") for item in batch))
            self._placed = 0
            tally += (added := await self._process_batch(batch)) + self._note_lost_names(names)
            worked = self._placed if self._job.step_name == OBJECTS else added.proof.proven
            work += Work(objects=worked, bytes=added.done * min(1.0, worked / max(1, len(batch))))
            if resume:
                checkpoint = replace(tally, after=resume)
            yield RangeProgress(tally=checkpoint, done=tally.done, work=work)
        tally += self._note_lost_names(names)
        yield RangeProgress(tally=replace(tally, after=names.last), done=tally.done, work=work)

    def _note_lost_names(self, names: NameRange) -> Tally:
        """Returns the lost ranges that the scan has met. Adding them to a tally a second time changes nothing."""
        return Tally(proof=Proof(damage=describe_lost_ranges(self._source, names.after, names.last)))

    def _size_batch(self) -> int:
        return self._pace.batch_bytes if self._pace.bytes_per_second else BATCH_OBJECT_BYTES

    async def _process_batch(self, batch: Sequence[Item]) -> Tally:
        job, source, proof, locked = self._job, self._source, Proof(), 0
        items, deleted = [item for item in batch if item.is_restorable], list[Item]()
        if items and (row := await prepare_bucket(job, source, items)):
            items = [fit_to_bucket(item, row, source.spec.versions) for item in items]
            if job.step_name == OBJECTS:
                proof = await self._write_items(row, items)
            else:
                verifier = RestoreVerifier(source, row, job, self._budget)
                proof, deleted = await verifier.prove(items, proof), verifier.deleted
        else:
            proof, deleted = replace(proof, spared=len(items)), items
        proof = add_proofs(proof, await count_damaged_bodies(source, batch))
        if job.step_name != OBJECTS:
            proof = add_saved_versions(proof, batch)
            locked = sum(item.content.lock.forbids_deletion(source.dr.clock.unix_ms()) for item in deleted)
        return Tally(done=sum(item.content.size for item in items), proof=proof, deleted_locked=locked)

    async def _write_items(self, row: BucketRow, items: Sequence[Item]) -> Proof:
        """Writes the items, and returns the count of those that the repository cannot supply."""
        source = self._source
        async for first in iter_latest_pending(source, items):
            row = await prepare_bucket(self._job, source, [first]) or row
            await VersionWriter(source, row, self._propose, self._budget).fill(
                [fit_to_bucket(first, row, source.spec.versions)]
            )
        writer = VersionWriter(source, row, self._propose, self._budget)
        await writer.fill(items)
        if source.spec.overwrite:
            await writer.overwrite([item for item in items if item.saved.name not in writer.unreadable])
        failed = ((item, writer.unreadable.get(item.saved.name)) for item in items)
        return count_missing(source.dr, [(item, error) for item, error in failed if error])

    async def _propose(self, group: GroupId, command: ShardCommand) -> Receipt:
        receipt = await self._job.shard(group, command)
        self._placed += receipt.count
        return receipt


class _PacedBudget:
    """A `BlockBudget` that waits for the restore's bandwidth limit before it takes memory from other restores."""

    def __init__(self, dr: DrContext, budget: ByteBudget, pace: Pace) -> None:
        self._dr, self._budget, self._pace = dr, budget, pace

    @asynccontextmanager
    async def hold(self, size: int, *, deadline: float, line: Hashable = None) -> AsyncIterator[None]:
        if self._pace.bytes_per_second:
            await self._pace.throttle(size)
            deadline = self._dr.deadline(SLOW_LINK_SECONDS)
        async with self._budget.hold(size, deadline=deadline, line=line):
            yield
