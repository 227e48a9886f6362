"""Lists the fragments that a device stores for a set of blocks, and optionally verifies their checksums."""

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import replace

from dwd.base.errors import Corrupt, NotFound
from dwd.base.ids import BlockId
from dwd.blocks.devices.fragments import Fetched, HeldFragment
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.devices.volumes.volumes import Volumes

Get = Callable[[FragmentKey, int, int], Awaitable[Fetched]]


async def list_held_fragments(volumes: Volumes, blocks: Sequence[BlockId], get: Get | None) -> tuple[HeldFragment, ...]:
    """Returns the fragments of `blocks` that the device's index lists.

    If the read function `get` is given, each fragment is also read and verified. Raises whatever `get` raises, except
    Corrupt and NotFound.
    """
    fragments = [
        HeldFragment(key=FragmentKey(block, index), length=place.length, copy=place.copy_id)
        for block, indexes in zip(blocks, await volumes.find_by_blocks(blocks), strict=True)
        for index, place in indexes
    ]
    return tuple([await verify_fragment(held, get) for held in fragments]) if get is not None else tuple(fragments)


async def verify_fragment(held: HeldFragment, get: Get) -> HeldFragment:
    """Reads the whole fragment. Returns a copy of `held` whose `sound` field says whether the fragment is intact."""
    try:
        _ = await get(held.key, 0, held.length)
    except Corrupt, NotFound:
        return replace(held, sound=False)
    return replace(held, sound=True)
