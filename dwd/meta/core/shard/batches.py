"""Cuts the versions that are to be deleted into portions, one for each command."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import TypeVar

from dwd.base.limits import BLOCK_BYTES
from dwd.meta.core.shard.commands import BATCH_MAX, INLINE_BLOCKS_MAX

V = TypeVar("V")


def batches(versions: Iterable[V], size_of: Callable[[V], int]) -> Iterator[list[V]]:
    """Yields portions whose blocks one command can give up. Long lists of blocks drain later, and weigh no more."""
    some: list[V] = []
    weight = 0
    for one in versions:
        blocks = min(INLINE_BLOCKS_MAX, size_of(one) // BLOCK_BYTES) + 1
        if some and weight + blocks > BATCH_MAX:
            yield some
            some, weight = [], 0
        some.append(one)
        weight += blocks
    if some:
        yield some
