"""Tells the orphan sweep whether a block still exists, by looking it up in its shard.

The orphan sweep deletes fragments that no metadata refers to. It deletes a fragment only after two lookups have failed
to find its block.
"""

from collections import defaultdict
from collections.abc import Mapping, Sequence

from dwd.base.blocks import UNKNOWN_OWNER, Owner, StoredBlock
from dwd.base.errors import Unavailable
from dwd.base.ids import BlockId, GroupId
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.client import MetaClient
from dwd.meta.shard_time import read_shard_times


class MetaBlockOwner:
    """Looks up blocks in the metadata shards that own them (`dwd.blocks.healing.orphans.BlockOwner`)."""

    def __init__(self, meta: MetaClient, catalogue: BlockCatalogue) -> None:
        self._meta = meta
        self._catalogue = catalogue

    async def rows(self, blocks: Sequence[tuple[BlockId, Owner]], *, deadline: float) -> Mapping[BlockId, StoredBlock]:
        """Reads the blocks' metadata from the shards that now own their objects' keys.

        Raises if a shard does not respond, or if the local copy of the shard map may be stale.
        """
        await self._meta.freshness.ensure()
        by_group: dict[GroupId, list[BlockId]] = defaultdict(list)
        for block, owner in blocks:
            for group in self._list_possible_shards(owner):
                by_group[group].append(block)
        rows: dict[BlockId, StoredBlock] = {}
        for group, wanted in by_group.items():
            answer = await self._catalogue.find(group, tuple(wanted), deadline=deadline)
            rows.update({owned.stored.block: owned.stored for owned in answer.blocks})
        return rows

    async def read_times(self, owners: Sequence[Owner], *, deadline: float) -> list[int]:
        """Reads the current time of each shard that holds one of these objects' keys."""
        groups = {group for owner in owners for group in self._list_possible_shards(owner)}
        return await read_shard_times(self._meta, groups, deadline=deadline)

    def _list_possible_shards(self, owner: Owner) -> Sequence[GroupId]:
        if owner != UNKNOWN_OWNER:
            return (self._meta.view.group_of(owner.bucket, owner.key),)
        if not (shards := self._meta.shards()):
            raise Unavailable("blocks.starting", "this node is still starting")
        return shards
