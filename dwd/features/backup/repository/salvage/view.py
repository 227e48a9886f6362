"""A view that goes on past damage. It takes what it can from copies and other backups, and records the rest.

Invariants:
* data from elsewhere is used only if it matches the digest of the version;
* a version that a damaged file may have replaced or removed is marked `may_be_outdated`, and lies in one of `losses`.
"""

import asyncio
from bisect import bisect_right
from collections.abc import AsyncIterator, Sequence
from contextlib import suppress
from dataclasses import replace
from operator import itemgetter
from typing import Protocol

from dwd.base.errors import Corrupt, DwError
from dwd.base.ids import Stamp
from dwd.base.units import TIB
from dwd.features.backup.core.saved import SavedBlock, SavedVersion
from dwd.features.backup.repository.core.content_root import content_root
from dwd.features.backup.repository.core.damage import DAMAGE
from dwd.features.backup.repository.core.nodes import Partition, Root, Run
from dwd.features.backup.repository.core.placed_rows import decode_placed_row, measure_rows
from dwd.features.backup.repository.core.rows import Row, sort_key, sort_prefix
from dwd.features.backup.repository.core.run_files import PageEntry
from dwd.features.backup.repository.core.values import Manifest, Tree
from dwd.features.backup.repository.reader import format_stamp
from dwd.features.backup.repository.salvage.files import SalvageRepository
from dwd.features.backup.repository.salvage.runs import LostRange, drop_affected_objects, read_remains
from dwd.features.backup.repository.salvage.segments import Replay
from dwd.features.backup.repository.spool import END
from dwd.features.backup.repository.tree_reader import PAGES_AT_ONCE_MAX
from dwd.features.backup.repository.view import DECODED_AT_ONCE, View

SEARCHED_BYTES_MAX = TIB
"""Up to this size of a backup, the table of every pack is read to find another copy of a damaged block."""
_KEY = itemgetter(0)


class _OutdatedRow(bytes):
    """The value of a row that a lost row may have overridden."""

    __slots__ = ()


class Alternatives(Protocol):
    """Opens what may stand in for the damaged parts of one view. Nothing is read until it is asked for."""

    def iter_views(self) -> AsyncIterator[SalvageView]:
        """Yields other saved states of the same cluster, which may have the same versions."""
        ...

    async def open_substitute(self) -> SalvageView | None:
        """Returns the other state that comes closest to the backup's own."""
        ...

    async def read_control(self) -> tuple[bytes, str]:
        """Returns the closest readable control state, and a sentence that says which it is."""
        ...


class SalvageView(View):
    """Raises no error for a damaged file, except from `read_block` and `read_blocks`. Outages are still raised.

    `tree` is an error if the top of the tree is unreadable, and so is `control` if the control state is missing.
    """

    def __init__(
        self,
        repository: SalvageRepository,
        manifest: Manifest,
        *,
        stamp: Stamp,
        tree: Root | Tree | DwError,
        replay: Replay,
        control: list[str] | DwError,
        alternatives: Alternatives,
    ) -> None:
        super().__init__(
            repository,
            manifest,
            stamp=stamp,
            tree=Root() if isinstance(tree, DwError) else tree,
            changes=replay.changes,
            packs={*replay.packs, *(tree.packs if isinstance(tree, Tree) else ())},
            control_paths=[] if isinstance(control, DwError) else control,
        )
        self.repository, self._reader = repository, repository.trees
        self._replay, self._alternatives = replay, alternatives
        self._tree_error = tree if isinstance(tree, DwError) else None
        self._control_error = control if isinstance(control, DwError) else None
        self._repaired: tuple[Partition, list[Row], list[LostRange]] | None = None
        self._lost: dict[tuple[bytes, bytes], LostRange] = {}
        self._exact: dict[tuple[bytes, bytes], bool] = {}
        self._block_readers: dict[SalvageRepository, View] = {}
        if error := replay.error:
            period = f"from {format_stamp(replay.lost_after)} to {format_stamp(replay.lost_until)}"
            message = f"{error.message}, so the changes {period} are unknown"
            self._note_loss(LostRange(b"", END, Corrupt(error.code, message, hint=error.hint, **error.fields)))
        self.later_damage: DwError | None = None
        """The damage that hides a later state, if the latest one was asked for."""
        self.doubts: list[str] = []
        """Says what stands in for a damaged manifest or control state. `control` adds to it."""

    @property
    def losses(self) -> list[LostRange]:
        """The ranges with unknown versions that reads have met so far, in order."""
        return [self._lost[bounds] for bounds in sorted(self._lost)]

    def describe_later_damage(self) -> str:
        """Says why a later state may be lost, or returns "" if none is."""
        error = self.later_damage
        return f"{error.message}, so the changes after {format_stamp(self.stamp)} are lost" if error else ""

    def find_loss(self, bucket: str, key: str) -> LostRange | None:
        """Returns a range that includes some versions of this key, which must have been read."""
        start = sort_prefix(bucket, key) + b"\0\0"
        return next(
            (lost for lost in self._lost.values() if lost.first <= start + END * 8 and start <= lost.last), None
        )

    async def control(self) -> bytes:
        error = self._control_error
        if error is None:
            try:
                return await super().control()
            except DAMAGE as damage:
                error = damage
        state, which = await self._alternatives.read_control()
        if (doubt := f"{error.message}, so {which}") not in self.doubts:
            self.doubts.append(doubt)
        return state

    async def read_next_control_state(self) -> bytes | None:
        with suppress(*DAMAGE):
            return await super().read_next_control_state()
        return None

    async def read_block(self, block: SavedBlock) -> bytes:
        """Also looks in other repositories. Raises Corrupt."""
        return await self.read_block_of(None, block)

    async def read_block_of(self, version: SavedVersion | None, block: SavedBlock) -> bytes:
        """Also looks in other repositories, and in what other backups have of the block's `version`. Raises Corrupt."""
        try:
            return await super().read_block(block)
        except DAMAGE as error:
            damage = Corrupt(error.code, error.message, hint=error.hint, **error.fields)
        tried = {(self.repository, block.blob, block.place)}
        async for other in self._alternatives.iter_views():
            candidates = [block]
            if version:
                with self.repository.trying(other.repository):
                    for key, row in await other.find_rows([sort_key(version.name)]):
                        if content_root([twin := decode_placed_row(key, row, {})]) == content_root([version]):
                            candidates.insert(0, twin.blocks[version.blocks.index(block)])
            for candidate in candidates:
                if (place := (other.repository, candidate.blob, candidate.place)) not in tried:
                    tried.add(place)
                    with self.repository.trying(other.repository):
                        return await View.read_block(other, candidate)
        for copy in await self.repository.list_copies():  # its manifests may be damaged too
            with self.repository.trying(copy):
                return await self._make_block_reader(copy).read_block(block)
        raise damage

    def _make_block_reader(self, copy: SalvageRepository) -> View:
        if copy not in self._block_readers:
            self._block_readers[copy] = View(
                copy,
                self.manifest,
                stamp=self.stamp,
                tree=Root(),
                changes=self._changes,
                packs=self._packs,
                control_paths=[],
            )
        return self._block_readers[copy]

    async def find_rows(self, keys: Sequence[bytes]) -> list[Row]:
        """Returns the rows that these sorted keys have here. Raises Corrupt or VersionRefused."""
        rows = dict[bytes, bytes]()
        async for partition in self._reader.iter_partitions(self._top, keys[0][:-1], keys[-1]):
            rows |= await self._reader.find(partition.runs, keys)
        for key in keys if self.stamp > self.manifest.cut else ():
            rows.update(row for row in await self._changes.read_batch(_just_before(key), key) if row[0] == key)
        return [row for row in rows.items() if row[1]]

    def _should_search_all_packs(self, block: SavedBlock) -> bool:
        return not block.place or self.manifest.object_bytes <= SEARCHED_BYTES_MAX

    async def _iter_partitions(self, after: bytes, last: bytes) -> AsyncIterator[Partition]:
        async for part in self._iter_parts(after, last):
            if isinstance(part, Partition):
                yield part
            elif not await self._is_exact(await self._alternatives.open_substitute(), part):
                self._note_loss(part)

    async def _list_pages(self, run: Run) -> list[PageEntry]:
        with suppress(*DAMAGE):
            return await super()._list_pages(run)
        return [PageEntry(run.first, run.last, run.rows, 0, 0)]

    async def _iter_batches(
        self, after: bytes, last: bytes, *, with_bodies: bool = True
    ) -> AsyncIterator[list[SavedVersion]]:
        async for rows in self._iter_windows(after, last):
            bodies, errors = await self._reader.read_bodies(rows) if with_bodies else ({}, {})
            if errors:
                bodies |= await self._find_bodies({key: row for key, row in rows if key in errors})
            for start in range(0, len(rows), DECODED_AT_ONCE):
                yield await asyncio.to_thread(self._decode, rows[start : start + DECODED_AT_ONCE], bodies, errors)

    def _decode(self, rows: list[Row], bodies: dict[bytes, bytes], errors: dict[bytes, Corrupt]) -> list[SavedVersion]:
        versions, lost_until = [], self._replay.lost_until
        for key, row in rows:
            version = decode_placed_row(key, row, bodies)
            if key in errors and key not in bodies:
                version = replace(version, inline=None, damage=errors[key])
            if isinstance(row, _OutdatedRow) or version.content.modified <= lost_until:
                version = replace(version, may_be_outdated=True)
            versions.append(version)
        return versions

    async def _find_bodies(self, wanted: dict[bytes, bytes]) -> dict[bytes, bytes]:
        """Returns those bodies of the rows that a copy or another backup has, by sort key."""
        found = dict[bytes, bytes]()
        for copy in await self.repository.list_copies():
            with self.repository.trying(copy):
                found |= (await copy.trees.read_bodies([row for row in wanted.items() if row[0] not in found]))[0]
        async for other in self._alternatives.iter_views():
            if not (keys := [key for key in wanted if key not in found]):
                break
            with self.repository.trying(other.repository):
                rows = [
                    (key, row)
                    for key, row in await other.find_rows(keys)
                    if (row != wanted[key] or other.repository is not self.repository)
                    and measure_rows([(key, row)]) == measure_rows([(key, wanted[key])])
                ]
                bodies, _ = await other.repository.trees.read_bodies(rows)
                found |= {key: body for key, row in rows if (body := decode_placed_row(key, row, bodies).inline)}
        return found

    async def _iter_tree_rows(self, after: bytes, last: bytes) -> AsyncIterator[tuple[list[Row], bytes]]:
        pages = 1
        async for part in self._iter_parts(after, last):
            end = min(last, part.last)
            if isinstance(part, LostRange):
                async for rows in self._iter_substitutes(part, max(after, _just_before(part.first)), end):
                    yield rows, rows[-1][0]
                continue
            try:
                async for rows, reached in self._reader.merge_runs(part.runs, after, end, pages=pages):
                    yield [row for row in rows if row[1]], reached
                    after = reached
            except DAMAGE:
                rows, losses = await self._repair_partition(part)
                for lost in losses:
                    if lost.last > after and lost.first <= end:
                        self._note_loss(lost)
                yield rows[bisect_right(rows, after, key=_KEY) : bisect_right(rows, end, key=_KEY)], end
            pages = min(4 * pages, PAGES_AT_ONCE_MAX)
        yield [], last

    async def _iter_parts(self, after: bytes, last: bytes) -> AsyncIterator[Partition | LostRange]:
        """Yields the partitions that may have sort keys in the range, and the ranges of unreadable branches."""
        if self._tree_error:
            yield LostRange(b"", END, self._tree_error)
        elif isinstance(self._top, Tree):
            async for partition in self._reader.iter_partitions(self._top, after, last):
                yield partition
        else:
            for link in self._top.branches[bisect_right(self._top.branches, after, key=lambda link: link.last) :]:
                if link.first > last:
                    return
                try:
                    async for partition in self._reader.iter_partitions(Root(branches=(link,)), after, last):
                        yield partition
                except DAMAGE as error:
                    yield LostRange(link.first, link.last, drop_affected_objects(error, link.path))

    async def _iter_substitutes(self, lost: LostRange, after: bytes, last: bytes) -> AsyncIterator[list[Row]]:
        """Yields what another backup has in a lost range. That is a loss, unless its archive leads to this backup."""
        other = await self._alternatives.open_substitute()
        if not await self._is_exact(other, lost):
            self._note_loss(lost)
        is_exact = (lost.first, lost.last) not in self._lost
        async for rows in self._iter_rows_of(other, after, last):
            yield rows if is_exact else [(key, _OutdatedRow(row)) for key, row in rows]

    async def _is_exact(self, other: SalvageView | None, lost: LostRange) -> bool:
        """Returns whether the other view has the state of this backup, and has all of it in the range."""
        if other is None or other.stamp != self.manifest.cut:
            return False
        if (bounds := (lost.first, lost.last)) not in self._exact:
            async for _ in self._iter_rows_of(other, _just_before(lost.first), lost.last):
                pass
            self._exact[bounds] = not any(own.first <= lost.last and lost.first <= own.last for own in other.losses)
        return self._exact[bounds]

    async def _iter_rows_of(self, other: SalvageView | None, after: bytes, last: bytes) -> AsyncIterator[list[Row]]:
        """Yields the other view's rows, without those written after this backup."""
        if other is None:
            return
        cut = self.manifest.cut
        async for rows in other._iter_rows(after, last):  # noqa: SLF001 - it has the same class
            is_later = other.stamp > cut
            earlier = [row for row in rows if not is_later or decode_placed_row(*row, {}).content.modified <= cut]
            if earlier:
                yield earlier

    async def _repair_partition(self, partition: Partition) -> tuple[list[Row], list[LostRange]]:
        """Merges what is left of a partition's runs with what another backup has in the lost ranges."""
        if self._repaired and self._repaired[0] == partition:
            return self._repaired[1:]
        merged, losses = dict[bytes, bytes](), list[LostRange]()
        for run in partition.runs:
            rows, lost_ranges = await read_remains(self.repository, run)
            for lost in lost_ranges:
                if not await self._fill_range(merged, lost, overrides=bool(partition.dead_bytes)):
                    losses.append(lost)
            merged.update(rows)
        self._repaired = partition, sorted(row for row in merged.items() if row[1]), losses
        return self._repaired[1:]

    async def _fill_range(self, merged: dict[bytes, bytes], lost: LostRange, *, overrides: bool) -> bool:
        """Adds another backup's rows to those of the older runs, and returns whether that makes up for the lost ones.

        `overrides` says whether the lost rows may have replaced or removed any row.
        """
        other = await self._alternatives.open_substitute()
        is_exact = await self._is_exact(other, lost)
        for key in [key for key in merged if lost.first <= key <= lost.last]:
            if is_exact:
                del merged[key]
            elif merged[key] and (overrides or decode_placed_row(key, merged[key], {}).versioned):
                merged[key] = _OutdatedRow(merged[key])
        async for rows in self._iter_rows_of(other, _just_before(lost.first), lost.last):
            for key, row in rows:
                merged.setdefault(key, row if is_exact else _OutdatedRow(row))
        return is_exact

    def _note_loss(self, lost: LostRange) -> None:
        self._lost.setdefault((lost.first, lost.last), lost)


def _just_before(key: bytes) -> bytes:
    """Returns a value between a sort key and every lower one."""
    if not key or not key[-1]:
        return key[:-1]
    return key[:-1] + bytes([key[-1] - 1]) + END
