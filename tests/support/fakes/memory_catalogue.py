"""Block rows in memory: the twin of the catalogue that metadata gives to repair and collection."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import replace

from dwd.base.blocks import Owner, StoredBlock, get_placement_bits
from dwd.base.clock import Clock
from dwd.base.errors import Conflict, NotFound
from dwd.base.ids import BlockId, GroupId, LayoutEpoch, LogIndex, Stamp
from dwd.meta.core.shard.commands import NEVER, UpdateBlock
from dwd.meta.core.shard.queries import BlockKind, BlockPageAnswer, BlocksAfter, BlocksAfterAnswer, GcAnswer
from dwd.meta.core.shard.rows import EpochUse, GcRow, OwnedBlock, ShardCounts


class MemoryCatalogue:
    def __init__(self) -> None:
        self.rows: dict[BlockId, StoredBlock] = {}
        self.gc: dict[BlockId, StoredBlock] = {}
        self._position = 0

    def add(self, *blocks: StoredBlock) -> None:
        self.rows.update({b.block: b for b in blocks})

    def give_up(self, block: BlockId) -> None:
        self.gc[block] = self.rows.pop(block)

    def position(self, group: GroupId) -> LogIndex:
        """A new one each time: whoever asks must look."""
        self._position += 1
        return LogIndex(self._position)

    def groups(self) -> tuple[GroupId, ...]:
        return (GroupId(1),)

    async def gc_page(self, group: GroupId, *, before: Stamp, after: BlockId, limit: int, deadline: float) -> GcAnswer:
        found = sorted(b for b in self.gc if b > after)
        rows = tuple(GcRow(stored=self.gc[b], since=Stamp(0)) for b in found[:limit])
        return GcAnswer(rows=rows, more=len(found) > limit)

    async def ack_gc(self, group: GroupId, blocks: tuple[BlockId, ...], *, deadline: float) -> int:
        return sum(self.gc.pop(block, None) is not None for block in blocks)

    async def repair_page(self, group: GroupId, *, after: BlockId, limit: int, deadline: float) -> BlockPageAnswer:
        return self._page(sorted(b for b in self.rows if b > after and self.rows[b].lacks_target_redundancy), limit)

    async def block_page(
        self, group: GroupId, *, first: int, last: int, after: BlockId, limit: int, deadline: float
    ) -> BlockPageAnswer:
        start = (get_placement_bits(after), after) if after else (-1, after)
        keys = sorted((get_placement_bits(b), b) for b in self.rows if first <= get_placement_bits(b) <= last)
        return self._page([b for bits, b in keys if (bits, b) > start], limit)

    async def list_blocks_after(self, group: GroupId, query: BlocksAfter, *, deadline: float) -> BlocksAfterAnswer:
        rows = [row for block, row in sorted(self.rows.items()) if block > query.after]
        rows = [row for row in rows if row.lacks_target_redundancy or not query.only_marked]
        kinds = (
            BlockKind(profile=row.profile, layout_epoch=row.layout_epoch, is_marked=row.lacks_target_redundancy)
            for row in rows
        )
        return BlocksAfterAnswer(kinds=tuple(kinds), ids=tuple(row.block for row in rows))

    async def find(self, group: GroupId, blocks: tuple[BlockId, ...], *, deadline: float) -> BlockPageAnswer:
        return self._page([b for b in blocks if b in self.rows], len(blocks))

    async def update_block(
        self, group: GroupId, old: StoredBlock, new: StoredBlock, *, made: Stamp = NEVER, deadline: float
    ) -> None:
        if old.block not in self.rows:
            raise NotFound("meta.no_such_block", "deleted")
        if self.rows[old.block] != old:
            raise Conflict("meta.block_changed", "changed")
        self.rows[old.block] = new

    async def update_blocks(self, group: GroupId, updates: tuple[UpdateBlock, ...], *, deadline: float) -> int:
        for made, update in enumerate(updates):
            try:
                await self.update_block(group, update.old, update.new, made=update.made, deadline=deadline)
            except NotFound, Conflict:
                return made
        return len(updates)

    async def replace_block(self, group: GroupId, old: StoredBlock, new: StoredBlock, *, deadline: float) -> None:
        if old.block not in self.rows:
            raise NotFound("meta.no_such_block", "deleted")
        if self.rows[old.block] != old:
            raise Conflict("meta.block_changed", "changed")
        self.give_up(old.block)
        self.rows[new.block] = new

    async def advance(
        self, group: GroupId, blocks: tuple[StoredBlock, ...], epoch: LayoutEpoch, *, deadline: float
    ) -> int:
        same = [b for b in blocks if self.rows.get(b.block) == b and not b.needs_repair]
        self.rows.update({b.block: replace(b, layout_epoch=epoch) for b in same})
        return len(same)

    async def counts(self, group: GroupId, *, deadline: float) -> ShardCounts:
        uses = Counter(row.layout_epoch for row in (*self.rows.values(), *self.gc.values()))
        return ShardCounts(
            objects=0,
            bytes=0,
            blocks=len(self.rows),
            gc_waiting=len(self.gc),
            drains_waiting=0,
            not_fully_redundant=sum(row.needs_repair for row in self.rows.values()),
            epochs=tuple(EpochUse(epoch=epoch, blocks=count) for epoch, count in sorted(uses.items())),
        )

    def shards(self) -> tuple[GroupId, ...]:
        return self.groups()

    async def row(self, block: BlockId, owner: Owner, *, deadline: float) -> StoredBlock | None:
        return self.rows.get(block)

    async def rows_of(self, blocks: Sequence[tuple[BlockId, Owner]], *, deadline: float) -> dict[BlockId, StoredBlock]:
        return {block: self.rows[block] for block, _ in blocks if block in self.rows}

    def _page(self, found: Sequence[BlockId], limit: int) -> BlockPageAnswer:
        blocks = tuple(OwnedBlock(stored=self.rows[b], bucket="b", key="k") for b in found[:limit])
        return BlockPageAnswer(blocks=blocks, more=len(found) > limit)


class CatalogueOwner:
    """`BlockOwner` over the rows in memory."""

    def __init__(self, catalogue: MemoryCatalogue, clock: Clock) -> None:
        self._catalogue, self._clock = catalogue, clock

    async def read_times(self, owners: Sequence[Owner], *, deadline: float) -> list[int]:
        return [self._clock.unix_ms()]

    async def rows(self, blocks: Sequence[tuple[BlockId, Owner]], *, deadline: float) -> dict[BlockId, StoredBlock]:
        return await self._catalogue.rows_of(blocks, deadline=deadline)
