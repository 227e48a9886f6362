"""Finds the buckets whose configuration documents mention a name, without reading all documents each time.

The buckets are divided into pages by name. For each page that was read, a Bloom filter of its words says whether a
search can pass it over. A change of a bucket discards the filter of its page.
"""

import re
from bisect import bisect_left, bisect_right
from collections.abc import Callable, Container, Iterable, Iterator

from dwd.meta.change_journal import Changes

FILTER_BITS = 1 << 16
PAGES_MAX = 4_096
_SYMBOLS = (b"${", b"\\u")
"""Texts that are found even inside a word: the start of a policy variable, and a JSON escape."""
_TO_WORDS = bytes(byte if bytes([byte]).isalnum() else ord(" ") for byte in range(256))

Documents = list[tuple[str, str, bytes]]
"""Rows of bucket, kind and document, sorted by bucket."""


class DocumentSearch:
    """`read_page` returns the documents of some buckets after a name, and whether more may follow."""

    def __init__(
        self, list_changes: Callable[[int | None], Changes], read_page: Callable[[str], tuple[Documents, bool]]
    ) -> None:
        self._list_changes, self._read_page = list_changes, read_page
        self._position: int | None = None
        self._starts = [""]
        """Each page has the buckets after its start, up to and including the start of the next page."""
        self._filters: list[bytearray | None] = [None]

    def iter_pages(self, kinds: Container[str], texts: Iterable[str], after: str) -> Iterator[list[str]]:
        """Yields the sorted buckets of each page that is read. Buckets may change between two pages."""
        wanted = [text.encode().lower() for text in texts]
        pattern, bits = re.compile(b"|".join(map(_build_pattern, wanted))), [_list_bits(text) for text in wanted]
        while (index := self._find_next_page(after, bits)) is not None:
            rows, end = self._read_and_index(index)
            yield sorted({name for name, kind, text in rows if name > after and kind in kinds and pattern.search(text)})
            if end is None:
                return
            after = max(after, end)

    def _find_next_page(self, after: str, wanted: list[set[int]]) -> int | None:
        changes = self._list_changes(self._position)
        if not changes.is_complete or (changes.buckets and len(self._starts) > PAGES_MAX):
            self._starts, self._filters = [""], [None]
        for name in changes.buckets:
            self._filters[bisect_left(self._starts, name) - 1] = None
        self._position = changes.position
        for index in range(bisect_right(self._starts, after) - 1, len(self._starts)):
            known = self._filters[index]
            if known is None or any(all(known[bit >> 3] >> (bit & 7) & 1 for bit in bits) for bits in wanted):
                return index
        return None

    def _read_and_index(self, index: int) -> tuple[Documents, str | None]:
        """Returns a page's documents in lower case, and its end, if it has one. A page that has grown is split."""
        end = self._starts[index + 1] if index + 1 < len(self._starts) else None
        read, has_more = self._read_page(self._starts[index])
        rows = [(name, kind, text.lower()) for name, kind, text in read if end is None or name <= end]
        if has_more and (end is None or read[-1][0] < end):
            self._starts.insert(index + 1, end := read[-1][0])
            self._filters.insert(index + 1, None)
        if self._filters[index] is None:
            self._filters[index] = known = bytearray(FILTER_BITS // 8)
            for bit in _hash_words(_split_words(b" ".join(text for *_, text in rows))):
                known[bit >> 3] |= 1 << (bit & 7)
        return rows, end


def _build_pattern(text: bytes) -> bytes:
    if text in _SYMBOLS:
        return re.escape(text)
    return re.escape(text) + rb"(?![a-z0-9])(?<![a-z0-9]" + re.escape(text) + b")"


def _list_bits(text: bytes) -> set[int]:
    return _hash_words({text} if text in _SYMBOLS else _split_words(text))


def _split_words(text: bytes) -> set[bytes]:
    return {*text.translate(_TO_WORDS).split(), *(symbol for symbol in _SYMBOLS if symbol in text)}


def _hash_words(words: set[bytes]) -> set[int]:
    return {(digest >> shift) % FILTER_BITS for digest in map(hash, words) for shift in (0, 16)}
