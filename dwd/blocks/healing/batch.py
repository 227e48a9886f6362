"""Updates the rows of many healed blocks in one command."""

from __future__ import annotations

from collections.abc import Sequence

from dwd.base.errors import DwError
from dwd.base.former_paths import offer_moved_names
from dwd.base.ids import GroupId
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.core.shard.commands import UpdateBlock
from dwd.runtime.concurrency import run_all

SINGLES_AT_ONCE = 32


async def update_rows(
    catalogue: BlockCatalogue, group: GroupId, updates: Sequence[UpdateBlock], *, deadline: float
) -> list[DwError | None]:
    """Swaps rows, and returns for each what `BlockCatalogue.update_block` would have raised.

    One command makes them all, up to the first that is refused. From there they go one by one, to learn each reason.
    No swap that may have been made is sent again: the row may since have come back to what it was.
    """

    async def alone(update: UpdateBlock) -> DwError | None:
        try:
            await catalogue.update_block(group, update.old, update.new, made=update.made, deadline=deadline)
        except DwError as error:
            return error
        return None

    try:
        made = await catalogue.update_blocks(group, tuple(updates), deadline=deadline) if len(updates) > 1 else 0
    except DwError as error:
        return [error] * len(updates)
    found: list[DwError | None] = [None] * made
    for at in range(made, len(updates), SINGLES_AT_ONCE):
        found += await run_all([alone(update) for update in updates[at : at + SINGLES_AT_ONCE]])
    return found


offer_moved_names(__name__)
