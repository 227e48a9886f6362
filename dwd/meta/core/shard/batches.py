"""Splits a list of object versions to delete into batches, each small enough for one Raft command."""

from collections.abc import Callable, Iterable, Iterator

from dwd.base.limits import BLOCK_BYTES
from dwd.meta.core.shard.commands import BATCH_MAX, INLINE_BLOCKS_MAX


def split_into_batches[V](versions: Iterable[V], size_of: Callable[[V], int]) -> Iterator[list[V]]:
    """Splits the versions to delete into batches, so that no command has to release too many blocks.

    The number of blocks is estimated from each version's size, and capped at INLINE_BLOCKS_MAX. The blocks of a larger
    object are released in the background by later commands.
    """
    batch: list[V] = []
    weight = 0
    for version in versions:
        blocks = min(INLINE_BLOCKS_MAX, size_of(version) // BLOCK_BYTES) + 1
        if batch and weight + blocks > BATCH_MAX:
            yield batch
            batch, weight = [], 0
        batch.append(version)
        weight += blocks
    if batch:
        yield batch
