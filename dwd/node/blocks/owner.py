"""Tells the orphan sweep whether a block still exists, by looking it up in its shard.

The orphan sweep deletes fragments that no metadata refers to. It deletes a fragment only after two lookups have failed
to find its block.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Sequence

from dwd.base.blocks import Owner, StoredBlock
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
            by_group[self._meta.view.group_of(owner.bucket, owner.key)].append(block)
        rows: dict[BlockId, StoredBlock] = {}
        for group, wanted in by_group.items():
            answer = await self._catalogue.find(group, tuple(wanted), deadline=deadline)
            rows.update({owned.stored.block: owned.stored for owned in answer.blocks})
        return rows

    async def read_times(self, owners: Sequence[Owner], *, deadline: float) -> list[int]:
        """Reads the current time of each shard that holds one of these objects' keys."""
        groups = {self._meta.view.group_of(owner.bucket, owner.key) for owner in owners}
        return await read_shard_times(self._meta, groups, deadline=deadline)
