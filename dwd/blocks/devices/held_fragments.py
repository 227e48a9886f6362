"""Lists and optionally verifies a device's fragments of given blocks."""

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
    """Returns the blocks' indexed fragments, and verifies each one if `get` is given.

    Raises whatever `get` raises, except Corrupt and NotFound.
    """
    fragments = [
        HeldFragment(key=FragmentKey(block, index), length=place.length, copy=place.copy)
        for block, indexes in zip(blocks, await volumes.of_blocks(blocks), strict=True)
        for index, place in indexes
    ]
    return tuple([await verified(held, get) for held in fragments]) if get is not None else tuple(fragments)


async def verified(held: HeldFragment, get: Get) -> HeldFragment:
    """Reads the whole fragment, and returns `held` with `sound` set to the result."""
    try:
        _ = await get(held.key, 0, held.length)
    except (Corrupt, NotFound):
        return replace(held, sound=False)
    return replace(held, sound=True)
