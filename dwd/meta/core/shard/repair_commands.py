"""Commands by which repair tells a shard where the fragments of its blocks are."""

from __future__ import annotations

from dataclasses import dataclass

from dwd.base.blocks import StoredBlock
from dwd.base.ids import Stamp

NEVER = Stamp(0)
UPDATE_BLOCKS_VERSION = 14
"""The version of a shard from which on it knows UpdateBlocks."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UpdateBlock:
    """Compare-and-swap of a block's place: repair says where its fragments are now. `made`: not later than when it
    began to write fragments that only the new row names; 0: it wrote none. Refused: NotFound meta.no_such_block
    (deleted meanwhile), Conflict meta.block_changed, meta.repair_too_old, meta.layout_fenced.
    """

    old: StoredBlock
    new: StoredBlock
    made: Stamp = NEVER


@dataclass(frozen=True, slots=True, kw_only=True)
class UpdateBlocks:
    """Makes the swaps in order, and stops before the first one that is refused. Receipt.count: swaps made."""

    updates: tuple[UpdateBlock, ...]
