"""Detects a paginated listing that would never end because the server repeats its pages.

The check uses constant memory, and does not assume that the keys are sorted.

Source: R. P. Brent's cycle detection. Each page's last key is compared with the one saved at page 1, 2, 4, 8 and so on.
"""

from dwd.objects.s3client.core.answers import malformed_response_error

EMPTY_PAGES_MAX = 1_000
"""The limit on consecutive empty pages. A server may send some while it skips delete markers."""


class LoopGuard:
    """Detects a paginated listing that repeats itself. `start` is the entry after which the listing begins."""

    def __init__(self, start: object = None) -> None:
        self._previous = self._checkpoint = start
        self._pages = self._empty = 0

    def advance(self, last: object) -> None:
        """Records the last entry of a page, or None for an empty page. Raises Corrupt if the listing repeats itself."""
        if last is None:
            self._empty += 1
            if self._empty > EMPTY_PAGES_MAX:
                raise malformed_response_error(f"a listing has over {EMPTY_PAGES_MAX:,} consecutive empty pages")
            return
        if last in (self._previous, self._checkpoint):
            raise malformed_response_error("a listing repeats itself")
        self._previous, self._empty = last, 0
        self._pages += 1
        if self._pages.bit_count() == 1:
            self._checkpoint = last
