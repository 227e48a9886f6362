"""Draws random rows from a shard's table of blocks, without favoring old or new blocks.

The table is sorted by the placement bits of the ID, which are random, and then by age. A page that ends within one
value of those bits omits that value's newest blocks. The rest of them therefore join the draw, by reservoir sampling.

A draw thus reads about one in 65,536 of the shard's rows beyond those that it returns. By default a shard splits before
10 million objects or 32 TiB, which is under 20 million blocks, and so about 300 such rows in one query.
"""

from dwd.base.blocks import get_placement_bits
from dwd.base.clock import Clock, Rng
from dwd.base.ids import BlockId, GroupId
from dwd.base.limits import CALL_SECONDS
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.core.shard.queries import FROM_THE_START, QUERY_PAGE_MAX, BlockPageAnswer
from dwd.meta.core.shard.rows import OwnedBlock


async def draw_blocks(
    catalogue: BlockCatalogue, group: GroupId, placements: range, count: int, *, rng: Rng, clock: Clock
) -> list[OwnedBlock]:
    """Returns up to `count` blocks whose placement bits lie in `placements`. Raises what the catalogue raises."""

    async def read_page(first: int, last: int, after: BlockId, limit: int) -> BlockPageAnswer:
        deadline = clock.monotonic() + CALL_SECONDS
        return await catalogue.block_page(group, first=first, last=last, after=after, limit=limit, deadline=deadline)

    start = placements[rng.below(len(placements))]
    page = await read_page(start, placements[-1], FROM_THE_START, count)
    drawn = list(page.blocks)
    if len(drawn) < count and start > placements[0]:
        page = await read_page(placements[0], start - 1, FROM_THE_START, count - len(drawn))
        drawn += page.blocks
    seen = len(drawn)
    while page.more:
        after = page.blocks[-1].stored.block
        page = await read_page(get_placement_bits(after), get_placement_bits(after), after, QUERY_PAGE_MAX)
        for owned in page.blocks:
            seen += 1
            if (slot := rng.below(seen)) < len(drawn):
                drawn[slot] = owned
    return drawn
