"""Lists a shard's blocks in the order of their IDs, for the scans that make devices work.

A block ID starts with a timestamp, so this is the order of every device's fragment index, and nearly that of its
volumes. The shard's table is in placement order instead. A *window* of the next IDs is therefore collected from all
parts of the table (`BlocksAfter`), which costs about the same for each ID however large the shard is.

Hazard: an entry says how its row was when the window was read. Read the row again before acting on it.
"""

import struct
from bisect import bisect_right
from collections import deque
from collections.abc import Callable
from typing import NamedTuple

from dwd.base.ids import BLOCK_ID_BYTES, BlockId, GroupId
from dwd.base.work import Work
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.core.shard.queries import FROM_THE_START, BlockKind, BlocksAfter
from dwd.runtime.turns import run_in_steps

_ENTRY = struct.Struct(">16sH")


class Listed(NamedTuple):
    block: BlockId
    kind: BlockKind


class IdOrder:
    """The position of one scan in ID order. With `only_marked`, it lists only the rows that are marked for repair."""

    def __init__(
        self, catalogue: BlockCatalogue, group: GroupId, *, after: BlockId = FROM_THE_START, only_marked: bool = False
    ) -> None:
        self._catalogue, self._group, self._only_marked = catalogue, group, only_marked
        self._window, self._kinds, self._offset = b"", list[BlockKind](), 0
        self._window_end: BlockId | None = after
        """The ID after which the next window begins, or None if this window is the last."""

    @property
    def has_more(self) -> bool:
        return self._offset < len(self._window) or self._window_end is not None

    async def peek(self, limit: int, make_deadline: Callable[[], float]) -> list[Listed]:
        """Returns up to `limit` of the next blocks, without moving on. Raises whatever the catalogue raises."""
        if self._offset == len(self._window) and self._window_end is not None:
            await self._read_window(self._window_end, make_deadline)
        entries, kinds = self._window[self._offset : self._offset + limit * _ENTRY.size], self._kinds
        return [Listed(block, kinds[number]) for block, number in _ENTRY.iter_unpack(entries)]

    def advance(self, count: int) -> None:
        """Moves past so many of the blocks that `peek` returned."""
        self._offset += count * _ENTRY.size

    async def _read_window(self, after: BlockId, make_deadline: Callable[[], float]) -> None:
        """Reads each part of the table. The window ends at the lowest ID at which an answer was cut short."""
        runs, numbers = deque[list[bytes]](), dict[BlockKind, bytes]()
        first: int | None = 0
        last: BlockId | None = None
        while first is not None:
            query = BlocksAfter(first=first, after=after, last=last, only_marked=self._only_marked)
            answer = await self._catalogue.list_blocks_after(self._group, query, deadline=make_deadline())
            for kind, ids in zip(answer.kinds, answer.ids, strict=True):
                number = numbers.setdefault(kind, len(numbers).to_bytes(2))
                runs.append([ids[at : at + BLOCK_ID_BYTES] + number for at in range(0, len(ids), BLOCK_ID_BYTES)])
            first, last = answer.next_first, answer.last or last
        entries = await run_in_steps(_merge_runs(runs))
        if last is not None:
            del entries[bisect_right(entries, last + b"\xff\xff") :]
        self._window, self._kinds, self._offset, self._window_end = b"".join(entries), list(numbers), 0, last


def _merge_runs(runs: deque[list[bytes]]) -> Work[list[bytes]]:
    """Merges sorted lists two at a time, because one sort of a large window would block the event loop."""
    while len(runs) > 1:
        runs.append(sorted(runs.popleft() + runs.popleft()))
        yield
    return runs[0] if runs else []
