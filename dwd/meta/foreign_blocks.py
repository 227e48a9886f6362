"""Completes query results that refer to foreign blocks, which are blocks whose metadata is in another shard.

This happens when objects share a block, and a split puts their keys in different shards. See
`dwd.meta.core.shard.resharding.foreign`.
"""

from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from typing import Any

from dwd.base.ids import BlockId, GroupId
from dwd.meta.core.shard.changelog.commands import ImagesAnswer, VersionImage
from dwd.meta.core.shard.queries import BlocksAnswer, ObjectAnswer
from dwd.meta.core.shard.replication.queries import ParcelAnswer, ParcelsAnswer
from dwd.meta.core.shard.replication.rows import Parcel
from dwd.meta.core.shard.resharding.commands import NAMES_MAX, ClaimedAnswer, FindClaimed
from dwd.meta.core.shard.restore.commands import InspectedVersion, InspectionAnswer
from dwd.meta.core.shard.rows import PlacedBlock

WAYS: dict[type[Any], str] = {
    ObjectAnswer: "blocks",
    BlocksAnswer: "blocks",
    ParcelAnswer: "parcel",
    ParcelsAnswer: "parcels",
    Parcel: "blocks",
    ImagesAnswer: "images",
    VersionImage: "blocks",
    InspectionAnswer: "found",
    InspectedVersion: "blocks",
}
"""Maps each type in a query result to the name of its field that contains blocks, directly or nested."""


def find_foreign_blocks(value: object) -> list[PlacedBlock]:
    """Returns the blocks in a query result that must be looked up in another shard."""
    if isinstance(value, ObjectAnswer):  # every GET asks
        return [placed for placed in value.blocks if placed.foreign]
    if isinstance(value, PlacedBlock):
        return [value] if value.foreign else []
    if isinstance(value, ImagesAnswer):  # a backup reads every row, and most have no foreign block
        return [placed for image in value.images for placed in image.blocks if placed.foreign]
    if isinstance(value, tuple):
        return [placed for element in value for placed in find_foreign_blocks(element)]
    field_name = WAYS.get(type(value))
    return [] if field_name is None else find_foreign_blocks(getattr(value, field_name))


async def resolve_foreign_blocks[A](
    answer: A,
    foreign: Sequence[PlacedBlock],
    group_of: Callable[[str, str], GroupId],
    ask: Callable[[GroupId, FindClaimed], Awaitable[ClaimedAnswer]],
) -> A:
    """Returns the answer with its foreign blocks resolved by the shards that own them.

    Raises whatever `ask` raises, including NotFound meta.no_such_manifest if the object has since been deleted.
    """
    by_owner: defaultdict[GroupId, dict[BlockId, None]] = defaultdict(dict)
    for placed in foreign:
        by_owner[group_of(placed.owned.bucket, placed.owned.key)][placed.owned.stored.block] = None
    resolved: dict[BlockId, PlacedBlock] = {}
    for owner, block_ids in by_owner.items():
        names = tuple(block_ids)
        for page in (names[start : start + NAMES_MAX] for start in range(0, len(names), NAMES_MAX)):
            resolved.update(zip(page, (await ask(owner, FindClaimed(names=page))).blocks, strict=True))
    filled: A = _fill_in_blocks(answer, resolved)
    return filled


def _fill_in_blocks(value: Any, found: dict[BlockId, PlacedBlock]) -> Any:
    if isinstance(value, PlacedBlock) and value.foreign:
        source = found[value.owned.stored.block]
        return replace(value, owned=source.owned, member=source.member, foreign=False)
    if isinstance(value, tuple):
        return tuple(_fill_in_blocks(element, found) for element in value)
    field_name = WAYS.get(type(value))
    return (
        value
        if field_name is None
        else replace(value, **{field_name: _fill_in_blocks(getattr(value, field_name), found)})
    )
