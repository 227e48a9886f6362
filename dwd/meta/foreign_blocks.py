"""Completes answers in which a shard names blocks whose rows another shard has (`resharding.foreign`)."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace
from typing import Any, TypeVar

from dwd.base.ids import BlockId, GroupId
from dwd.meta.core.shard.changelog.commands import ImagesAnswer, VersionImage
from dwd.meta.core.shard.queries import BlocksAnswer, ObjectAnswer
from dwd.meta.core.shard.replication.queries import ParcelAnswer
from dwd.meta.core.shard.replication.rows import Parcel
from dwd.meta.core.shard.resharding.commands import NAMES_MAX, ClaimedAnswer, FindClaimed
from dwd.meta.core.shard.restore.commands import InspectedVersion, InspectionAnswer
from dwd.meta.core.shard.rows import PlacedBlock

A = TypeVar("A")

WAYS: dict[type[Any], str] = {
    ObjectAnswer: "blocks",
    BlocksAnswer: "blocks",
    ParcelAnswer: "parcel",
    Parcel: "blocks",
    ImagesAnswer: "images",
    VersionImage: "blocks",
    InspectionAnswer: "found",
    InspectedVersion: "blocks",
}
"""The field that leads to the blocks in each answer that has any, and in its parts."""


def foreign_in(value: object) -> list[PlacedBlock]:
    """Returns the blocks of an answer that have yet to be asked for."""
    if isinstance(value, PlacedBlock):
        return [value] if value.foreign else []
    if isinstance(value, tuple):
        return [placed for one in value for placed in foreign_in(one)]
    way = WAYS.get(type(value))
    return [] if way is None else foreign_in(getattr(value, way))


async def completed(
    answer: A,
    foreign: Sequence[PlacedBlock],
    group_of: Callable[[str, str], GroupId],
    ask: Callable[[GroupId, FindClaimed], Awaitable[ClaimedAnswer]],
) -> A:
    """Raises what asking raises, and NotFound meta.no_such_manifest where the object has gone since the answer."""
    by_owner: defaultdict[GroupId, dict[BlockId, None]] = defaultdict(dict)
    for placed in foreign:
        by_owner[group_of(placed.owned.bucket, placed.owned.key)][placed.owned.stored.block] = None
    found: dict[BlockId, PlacedBlock] = {}
    for owner, wanted in by_owner.items():
        names = tuple(wanted)
        for page in (names[at : at + NAMES_MAX] for at in range(0, len(names), NAMES_MAX)):
            found.update(zip(page, (await ask(owner, FindClaimed(names=page))).blocks, strict=True))
    filled: A = _filled(answer, found)
    return filled


def _filled(value: Any, found: dict[BlockId, PlacedBlock]) -> Any:
    if isinstance(value, PlacedBlock) and value.foreign:
        there = found[value.owned.stored.block]
        return replace(value, owned=there.owned, member=there.member, foreign=False)
    if isinstance(value, tuple):
        return tuple(_filled(one, found) for one in value)
    way = WAYS.get(type(value))
    return value if way is None else replace(value, **{way: _filled(getattr(value, way), found)})
