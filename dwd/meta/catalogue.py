"""Lets repair and garbage collection read and update block metadata in the shards that this node leads.

Each stored block has one row in its shard's database.
"""

from typing import Protocol

from dwd.base.blocks import StoredBlock
from dwd.base.errors import Conflict
from dwd.base.ids import BlockId, GroupId, LayoutEpoch, LogIndex, Stamp
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.commands import NEVER, AckGc, AdvanceBlocks, ReplaceBlock, UpdateBlock, UpdateBlocks
from dwd.meta.core.shard.queries import (
    BlockPage,
    BlockPageAnswer,
    BlocksAfter,
    BlocksAfterAnswer,
    FindBlocks,
    GcAnswer,
    GcPage,
    RepairPage,
)
from dwd.meta.core.shard.rows import ShardCounts


class BlockCatalogue(Protocol):
    """The interface through which repair and garbage collection read and update block rows.

    Each `*_page` method returns one page of a shard query. Updates use compare-and-swap.
    """

    def groups(self) -> tuple[GroupId, ...]:
        """Returns the shards that this node leads now. Other nodes handle the rest."""
        ...

    def position(self, group: GroupId) -> LogIndex:
        """Returns the shard's locally applied log index.

        While the index stays the same, the shard's rows do not change. Only a query that depends on the time can then
        return a different result.
        """
        ...

    async def gc_page(self, group: GroupId, *, before: Stamp, after: BlockId, limit: int, deadline: float) -> GcAnswer:
        """Reads a page of the garbage blocks that were released before `before`, in ID order."""
        ...

    async def ack_gc(self, group: GroupId, blocks: tuple[BlockId, ...], *, deadline: float) -> int:
        """Removes collected blocks from the garbage queue, and returns the number of rows removed."""
        ...

    async def repair_page(self, group: GroupId, *, after: BlockId, limit: int, deadline: float) -> BlockPageAnswer:
        """Reads a page of the shard's blocks that need repair."""
        ...

    async def block_page(
        self, group: GroupId, *, first: int, last: int, after: BlockId, limit: int, deadline: float
    ) -> BlockPageAnswer:
        """Reads a page of the blocks whose placement bits are between `first` and `last`, inclusive.

        The placement bits are the 16 bits of a block's ID that determine which devices store it.
        """
        ...

    async def list_blocks_after(self, group: GroupId, query: BlocksAfter, *, deadline: float) -> BlocksAfterAnswer:
        """Reads the next block IDs from one part of the shard's table, for a scan in ID order."""
        ...

    async def find(self, group: GroupId, blocks: tuple[BlockId, ...], *, deadline: float) -> BlockPageAnswer:
        """Reads the rows of the given blocks, omitting blocks that the shard does not own."""
        ...

    async def update_block(
        self, group: GroupId, old: StoredBlock, new: StoredBlock, *, made: Stamp = NEVER, deadline: float
    ) -> None:
        """Replaces a block's row if it still equals `old`.

        Raises NotFound meta.no_such_block if the row is gone, or Conflict meta.block_changed or meta.repair_too_old.
        """
        ...

    async def update_blocks(self, group: GroupId, updates: tuple[UpdateBlock, ...], *, deadline: float) -> int:
        """Applies updates in order until one is rejected, and returns how many succeeded.

        Returns 0 if the shard has not been upgraded to a version that supports batched updates.
        """
        ...

    async def replace_block(self, group: GroupId, old: StoredBlock, new: StoredBlock, *, deadline: float) -> None:
        """Replaces `old` with `new`, and queues `old` for garbage collection. Raises like `update_block`."""
        ...

    async def advance(
        self, group: GroupId, blocks: tuple[StoredBlock, ...], epoch: LayoutEpoch, *, deadline: float
    ) -> int:
        """Records that the blocks now follow the layout (placement table) of `epoch`. Returns how many rows it updated.

        A block is skipped if its row has changed since the caller read it.
        """
        ...

    async def counts(self, group: GroupId, *, deadline: float) -> ShardCounts:
        """Reads the shard's totals, such as its numbers of objects, bytes and blocks."""
        ...


class ClientCatalogue:
    """Implements `BlockCatalogue` with the node's `MetaClient`."""

    def __init__(self, client: MetaClient) -> None:
        self._client = client

    @property
    def client(self) -> MetaClient:
        return self._client

    def groups(self) -> tuple[GroupId, ...]:
        """Returns the shards that this node leads now."""
        return tuple(group for group in self._client.shards() if self._client.leads(group))

    def position(self, group: GroupId) -> LogIndex:
        """Returns the shard's locally applied log index."""
        return self._client.position(group)

    async def gc_page(self, group: GroupId, *, before: Stamp, after: BlockId, limit: int, deadline: float) -> GcAnswer:
        """Reads a page of the shard's garbage queue."""
        return await self._client.read_group(group, GcPage(before=before, after=after, limit=limit), deadline=deadline)

    async def ack_gc(self, group: GroupId, blocks: tuple[BlockId, ...], *, deadline: float) -> int:
        """Removes collected blocks from the garbage queue, and returns the number of rows removed."""
        return (await self._client.shard(group, AckGc(blocks=blocks), deadline=deadline)).count

    async def repair_page(self, group: GroupId, *, after: BlockId, limit: int, deadline: float) -> BlockPageAnswer:
        """Reads a page of the shard's blocks that need repair."""
        return await self._client.read_group(group, RepairPage(after=after, limit=limit), deadline=deadline)

    async def block_page(
        self, group: GroupId, *, first: int, last: int, after: BlockId, limit: int, deadline: float
    ) -> BlockPageAnswer:
        query = BlockPage(first=first, last=last, after=after, limit=limit)
        return await self._client.read_group(group, query, deadline=deadline)

    async def list_blocks_after(self, group: GroupId, query: BlocksAfter, *, deadline: float) -> BlocksAfterAnswer:
        return await self._client.read_group(group, query, deadline=deadline)

    async def find(self, group: GroupId, blocks: tuple[BlockId, ...], *, deadline: float) -> BlockPageAnswer:
        return await self._client.read_group(group, FindBlocks(blocks=blocks), deadline=deadline)

    async def replace_block(self, group: GroupId, old: StoredBlock, new: StoredBlock, *, deadline: float) -> None:
        await self._client.shard(group, ReplaceBlock(old=old, new=new), deadline=deadline)

    async def update_block(
        self, group: GroupId, old: StoredBlock, new: StoredBlock, *, made: Stamp = NEVER, deadline: float
    ) -> None:
        await self._client.shard(group, UpdateBlock(old=old, new=new, made=made), deadline=deadline)

    async def update_blocks(self, group: GroupId, updates: tuple[UpdateBlock, ...], *, deadline: float) -> int:
        try:
            return (await self._client.shard(group, UpdateBlocks(updates=updates), deadline=deadline)).count
        except Conflict:  # meta.version_needed
            return 0

    async def advance(
        self, group: GroupId, blocks: tuple[StoredBlock, ...], epoch: LayoutEpoch, *, deadline: float
    ) -> int:
        """Records that the blocks now follow the layout of `epoch`, and returns how many rows it updated."""
        command = AdvanceBlocks(blocks=blocks, layout_epoch=epoch)
        return (await self._client.shard(group, command, deadline=deadline)).count

    async def counts(self, group: GroupId, *, deadline: float) -> ShardCounts:
        """Reads the shard's totals, such as its numbers of objects, bytes and blocks."""
        return await self._client.counts(group, deadline=deadline)
