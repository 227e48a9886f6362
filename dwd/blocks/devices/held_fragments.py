"""Telling which fragments of some blocks a device has, and whether they are sound."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace

from dwd.base.errors import Corrupt, NotFound
from dwd.base.ids import BlockId
from dwd.blocks.devices.fragments import Fetched, HeldFragment
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.devices.volumes.volumes import Volumes

Get = Callable[[FragmentKey, int, int], Awaitable[Fetched]]


async def held_in(volumes: Volumes, blocks: Sequence[BlockId], get: Get | None) -> tuple[HeldFragment, ...]:
    """Tells what is held, by the index; with `get` each is read too. Raises what `get` does, but Corrupt, NotFound."""
    found = [
        HeldFragment(key=FragmentKey(block, index), length=place.length, copy=place.copy)
        for block, indexes in zip(blocks, await volumes.of_blocks(blocks), strict=True)
        for index, place in indexes
    ]
    return tuple([await verified(held, get) for held in found]) if get is not None else tuple(found)


async def verified(held: HeldFragment, get: Get) -> HeldFragment:
    """The same, and whether all of its pages are as they were written."""
    try:
        _ = await get(held.key, 0, held.length)
    except (Corrupt, NotFound):
        return replace(held, sound=False)
    return replace(held, sound=True)
