"""Finds card numbers in a stream, even across chunk boundaries."""

from __future__ import annotations

from collections.abc import Collection

from dwd.base.card_numbers import CHARACTERS_MAX, CONTEXT, find_card_numbers, mask_card_digits
from dwd.base.errors import InvariantViolation
from dwd.base.units import KIB
from dwd.objects.screen_port import EDGE_BYTES

PIECE_BYTES = 32 * KIB
"""The maximum number of bytes to search in one call. It is limited because a search holds the GIL."""

if EDGE_BYTES < CHARACTERS_MAX + 2 * CONTEXT:
    raise InvariantViolation("the edge of a part must fit a card number and its surrounding bytes")


class CardScanner:
    """Scans a stream for card numbers, keeping only its last EDGE_BYTES.

    `feed` and `end` return the first number found, masked, or an empty string.

    `allowed` lists masked numbers to ignore. An entry that ends in `****` matches any last four digits.
    """

    def __init__(self, allowed: Collection[str] = ()) -> None:
        self._allowed = frozenset(allowed)
        self._tail = b""
        self._cut = False
        """Whether other bytes precede the tail."""

    def feed(self, data: bytes | bytearray | memoryview) -> str:
        for offset in range(0, len(data), PIECE_BYTES):
            window = self._tail + bytes(data[offset : offset + PIECE_BYTES])
            if number := self._search(window, len(window) - CONTEXT):
                return number
            self._tail, self._cut = window[-EDGE_BYTES:], self._cut or len(window) > EDGE_BYTES
        return ""

    def mark_gap(self) -> None:
        """Marks a gap in the stream. Digits next to it may belong to a longer number, so they are ignored."""
        self._tail, self._cut = b"", True

    def end(self) -> str:
        return self._search(self._tail, len(self._tail))

    def _search(self, window: bytes, last: int) -> str:
        first = CONTEXT if self._cut else 0
        for start, end, digits in find_card_numbers(window):
            shown = mask_card_digits(digits)
            if first <= start and end <= last and self._allowed.isdisjoint((shown, shown[:-4] + "****")):
                return shown
        return ""
