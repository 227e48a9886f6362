"""Updates the metadata rows of many repaired blocks with a single command to their shard."""

from collections.abc import Sequence

from dwd.base.errors import DwError
from dwd.base.ids import GroupId
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.core.shard.commands import UpdateBlock
from dwd.runtime.concurrency import run_all

SINGLES_AT_ONCE = 32


async def update_rows(
    catalogue: BlockCatalogue, group: GroupId, updates: Sequence[UpdateBlock], *, deadline: float
) -> list[DwError | None]:
    """Updates the metadata rows of blocks by compare-and-swap, and returns None or an error for each update.

    The errors are those that `update_block` would raise. One command applies the updates in order, and stops at the
    first one that is rejected. The rest are sent individually, so that each gets its own error.

    An update that may have been applied is never resent. The row may since have returned to its old value, and the
    update would then apply twice.
    """

    async def update_row(update: UpdateBlock) -> DwError | None:
        try:
            await catalogue.update_block(group, update.old, update.new, made=update.made, deadline=deadline)
        except DwError as error:
            return error
        return None

    try:
        applied_count = (
            await catalogue.update_blocks(group, tuple(updates), deadline=deadline) if len(updates) > 1 else 0
        )
    except DwError as error:
        return [error] * len(updates)
    errors: list[DwError | None] = [None] * applied_count
    for start in range(applied_count, len(updates), SINGLES_AT_ONCE):
        errors += await run_all([update_row(update) for update in updates[start : start + SINGLES_AT_ONCE]])
    return errors
