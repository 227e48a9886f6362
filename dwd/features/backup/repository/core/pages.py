"""Splits a backup's sorted rows, one for each object version, into pages.

A page is stored as length-prefixed fields: sort key, row, sort key, row, and so on.

Invariant: page boundaries depend only on the rows, not on the order of earlier edits. The same rows therefore always
produce the same pages.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Sequence
from itertools import chain

from dwd.base.units import KIB
from dwd.features.backup.repository.core.rows import Row, join_fields, split_fields

PAGE_BYTES = 512 * KIB
"""The average page size. A page always ends once it reaches four times this size."""


def cut_pages(rows: Sequence[Row], page_bytes: int) -> tuple[list[Sequence[Row]], list[Row]]:
    """Splits sorted rows into pages at content-defined boundaries. Returns the full pages and the leftover rows."""
    pages, start, held = [], 0, 0
    for end, (key, row) in enumerate(rows, 1):
        weight = len(key) + len(row)
        held += weight
        if held >= 4 * page_bytes or int.from_bytes(hashlib.sha256(key).digest()[:8]) % page_bytes < weight:
            pages.append(rows[start:end])
            start, held = end, 0
    return pages, list(rows[start:])


def apply_row_changes(rows: Iterable[Row], changes: Iterable[Row]) -> list[Row]:
    """Applies the changes to the rows, and returns the result sorted. A change with an empty value removes its row."""
    return sorted(row for row in dict(chain(rows, changes)).items() if row[1])


def encode_page(rows: Iterable[Row]) -> bytes:
    """Encodes the rows as the unencrypted content of a page file."""
    return join_fields(chain.from_iterable(rows))


def decode_page(plain: bytes) -> list[Row]:
    """Undoes `encode_page`."""
    fields = split_fields(plain)
    return list(zip(fields[::2], fields[1::2], strict=True))
