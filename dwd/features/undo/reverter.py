"""Writes an undo's versions and delete markers, in batches for each shard."""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import groupby

from dwd.base.errors import Conflict, NotFound, Unavailable
from dwd.base.ids import GroupId, Stamp
from dwd.base.units import KIB
from dwd.base.versions import NULL_VERSION, Versioning
from dwd.base.writers import add_writer
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import SavedVersion, VersionName
from dwd.features.backup.restore.core.items import Item, split_by_size
from dwd.features.backup.restore.source import Source
from dwd.features.backup.restore.version_writer import VersionWriter
from dwd.features.undo.decisions import Decision, Selection
from dwd.features.undo.spec import UNDO_USER
from dwd.meta.core.command_versions import TOO_EARLY
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.batches import split_into_batches
from dwd.meta.core.shard.commands import BATCH_MAX, DescribeObject, Reversion, RevertKeys
from dwd.meta.core.shard.queries import HeadObject
from dwd.meta.core.shard.replication.rows import Reservation, Slot
from dwd.meta.core.shard.rows import ObjectRow
from dwd.meta.core.shard.trash.commands import TrashEntry, TrashSource
from dwd.meta.jobs.kinds import RunningJob
from dwd.objects.attribution import identify_job
from dwd.objects.class_retention import classification_of, rules_changed_error
from dwd.objects.conditional import reserve_keys_and_commit
from dwd.objects.context import propose
from dwd.objects.core.edits import record_undo
from dwd.objects.reversions import build_reversion, choose_lock, encode_returning_headers, remove_obstacle
from dwd.objects.versions import build_description
from dwd.runtime.budget import ByteBudget
from dwd.runtime.concurrency import for_each_concurrent

BATCH_BYTES = 768 * KIB
"""The most bytes of keys, headers and inline data that one command writes."""
EDITS_AT_ONCE = 32


class Reverter:
    """Carries out the decisions of one page. Every new version gets the timestamp `stamp`."""

    def __init__(self, dr: DrContext, job: RunningJob, bucket: BucketRow, stamp: Stamp) -> None:
        self._dr, self._job, self._bucket, self._stamp = dr, job, bucket, stamp
        self._writer = identify_job(dr.meta, UNDO_USER, job.id)
        self.unreadable: set[VersionName] = set()
        """The saved versions that were left out because the repository is damaged."""

    async def revert(self, decisions: Sequence[Decision]) -> bool:
        """Returns keys to their earlier versions, or hides them. Returns False if some key has changed meanwhile."""
        return await self._propose([(self._build_reversion(due), due.source) for due in decisions]) == len(decisions)

    async def remove_obstacles(self, decisions: Sequence[Decision]) -> None:
        async def remove(row: ObjectRow) -> None:
            await remove_obstacle(self._dr.objects, self._bucket, self._writer, row, deadline=self._dr.deadline())

        await for_each_concurrent([due.obstacle for due in decisions if due.obstacle], remove, at_once=EDITS_AT_ONCE)

    async def put_back(
        self, missing: Sequence[TrashEntry | SavedVersion], source: Source | None, budget: ByteBudget
    ) -> bool:
        """Restores permanently deleted versions under their own IDs. Returns False if the trash has dropped some."""
        due, items = list[tuple[Reversion, ObjectRow]](), list[Item]()
        for record in missing:
            if isinstance(record, TrashEntry):
                entry = TrashSource(created=self._bucket.created, entry=record.id, in_place=True)
                due.append(
                    (Reversion(key=record.object.key, latest=Stamp(0), headers=b"", trashed=entry), record.object)
                )
            else:
                slot = Slot(key=record.name.key, name=record.name.version)
                items.append(Item(saved=record, bucket=self._bucket.name, slot=slot, content=record.content))
        count = await self._propose(due)
        if source:
            for batch in self._split(items):
                await (writer := VersionWriter(source, self._bucket, self._job.shard, budget)).fill(batch)
                self.unreadable.update(writer.unreadable)
        return count == len(due)

    async def restore(self, versions: Sequence[SavedVersion], source: Source, budget: ByteBudget) -> set[str]:
        """Adds saved versions as new versions. Returns the keys that it skipped, because clients have changed them."""
        name, items = self._bucket.name, [self._build_item(saved) for saved in versions]
        states = await source.inspect(name, [item.latest_lookup for item in items])
        changed = {item.slot.key for item, state in zip(items, states, strict=True) if state.touched}
        replaced = {
            item.slot.key: state.content.modified for item, state in zip(items, states, strict=True) if state.content
        }
        for batch in self._split([item for item in items if item.slot.key not in changed]):
            writer = VersionWriter(source, self._bucket, self._job.shard, budget)
            if self._bucket.versioning is Versioning.OFF:
                await writer.replace([(item, replaced.get(item.slot.key, 0)) for item in batch])
            else:
                await writer.fill(batch)
            self.unreadable.update(writer.unreadable)
        return changed

    def _split(self, items: Sequence[Item]) -> Iterator[Sequence[Item]]:
        for _, of_shard in groupby(items, lambda item: self._dr.meta.view.group_of(item.bucket, item.slot.key)):
            yield from split_by_size(
                of_shard, lambda item: item.command_bytes, bytes_max=BATCH_BYTES, count_max=BATCH_MAX
            )

    async def _propose(self, reversions: Sequence[tuple[Reversion, ObjectRow | None]]) -> int:
        """Commits the reversions, each of which comes with its source. Returns how many were applied."""
        bucket, count = self._bucket, 0
        for group, of_shard in groupby(reversions, lambda due: self._dr.meta.view.group_of(bucket.name, due[0].key)):
            for fitting in split_by_size(of_shard, _measure, bytes_max=BATCH_BYTES, count_max=BATCH_MAX):
                for batch in split_into_batches(fitting, lambda due: due[1].size if due[1] else 0):
                    command = RevertKeys(
                        job=self._job.id,
                        bucket=bucket.name,
                        bucket_epoch=bucket.epoch,
                        stamp=self._stamp,
                        reversions=tuple(reversion for reversion, _ in batch),
                        unversioned=bucket.versioning is Versioning.OFF,
                    )
                    try:
                        count += await self._commit(group, command)
                    except Conflict as error:
                        if error.code in {TOO_EARLY, "meta.bucket_stale"}:
                            raise Unavailable(error.code, error.message) from error
                        raise
        return count

    async def _commit(self, group: GroupId, command: RevertKeys) -> int:
        async def commit(reservations: Mapping[str, Reservation]) -> int:
            return (await self._job.shard(group, command.with_reservations(reservations))).count

        # With versioning, the job has waited for the writes before its timestamp, and later ones stay current.
        keys = [reversion.key for reversion in command.reversions if command.unversioned]
        return await reserve_keys_and_commit(self._dr.objects, self._bucket, keys, commit, deadline=self._dr.deadline())

    def _build_reversion(self, decision: Decision) -> Reversion:
        source, latest = decision.source, decision.latest.modified if decision.latest else Stamp(0)
        if source is None or source.marker:
            writer = self._writer._replace(source=source.modified if source else 0)
            return Reversion(key=decision.key, latest=latest, headers=add_writer(b"", writer))
        return build_reversion(self._dr.objects, self._bucket, self._writer, source, decision.trashed, latest)

    def _build_item(self, saved: SavedVersion) -> Item:
        key, headers = saved.name.key, saved.content.headers
        content = replace(
            saved.content,
            modified=self._stamp,
            headers=add_writer(encode_returning_headers(headers), self._writer._replace(saved=saved.content.modified)),
            lock=choose_lock(self._dr.objects, self._bucket, key, headers),
        )
        name = NULL_VERSION if self._bucket.versioning is Versioning.OFF else self._stamp
        return Item(saved=saved, bucket=self._bucket.name, slot=Slot(key=key, name=name), content=content)


async def revert_edits(dr: DrContext, bucket: BucketRow, selection: Selection, rows: Sequence[ObjectRow]) -> None:
    """Reverts the selected edits of those versions that still exist."""

    def build(row: ObjectRow, headers: bytes, current: BucketRow) -> DescribeObject:
        if classification_of(dr.meta.view, current) != selection.classes:
            raise rules_changed_error(current.name)  # the job then decides again
        return build_description(row, record_undo(row.headers, headers, dr.clock.unix_ms()), current)

    async def revert(listed: ObjectRow) -> None:
        query = HeadObject(bucket=bucket.name, key=listed.key, version=listed.version)
        row = (await dr.meta.read(query, deadline=dr.deadline())).object
        if row and (headers := selection.revert_edits(row).headers) != row.headers:
            try:
                await propose(dr.objects, bucket, partial(build, row, headers), deadline=dr.deadline())
            except (Conflict, NotFound) as error:  # a client has changed it, so the page is read again
                raise Unavailable(error.code, error.message) from error

    await for_each_concurrent(rows, revert, at_once=EDITS_AT_ONCE)


def _measure(due: tuple[Reversion, ObjectRow | None]) -> int:
    reversion, source = due
    return len(reversion.key.encode()) + (len(source.headers) + max(source.inline_bytes, 0) if source else 0)
