"""Splits a stream of buffers into blocks, without copying the buffers that already fit."""

from dwd.base.limits import BLOCK_BYTES
from dwd.runtime.files import Buffer


class Chunker:
    """Splits a stream into blocks. A block ends at every multiple of `block_bytes`, and wherever `rest` is called.

    A buffer that is exactly one block is not copied. Smaller buffers are copied once, when they are joined. Less than
    one block is ever buffered.
    """

    def __init__(self, block_bytes: int = BLOCK_BYTES) -> None:
        self._block_bytes = block_bytes
        self._pieces: list[Buffer] = []
        self._held = 0
        self._missing = block_bytes

    @property
    def buffered_bytes(self) -> int:
        """Returns how many bytes are buffered."""
        return self._held

    def feed(self, data: Buffer) -> list[Buffer]:
        """Returns the blocks that `data` completes, in order. `data` must not change afterwards."""
        blocks: list[Buffer] = []
        while len(data) >= self._missing:
            view = memoryview(data)
            self._pieces.append(view[: self._missing])
            blocks.append(self.rest())
            data, self._missing = view[self._missing :], self._block_bytes
        if len(data):
            self._pieces.append(data)
            self._held += len(data)
            self._missing -= len(data)
        return blocks

    def rest(self) -> Buffer:
        """Removes and returns the buffered bytes. There are none on a block boundary."""
        pieces, self._pieces, self._held = self._pieces, [], 0
        return pieces[0] if len(pieces) == 1 else b"".join(pieces)
