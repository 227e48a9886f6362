"""Encodes and edits a page, which holds some of a backup's sorted rows, one for each object version.

A page is stored as length-prefixed fields: sort key, row, sort key, row, and so on.
"""

from collections.abc import Iterable
from itertools import chain

from dwd.base.units import KIB
from dwd.features.backup.repository.core.rows import Row, join_fields, split_fields

PAGE_BYTES = 512 * KIB
"""The usual size of a page."""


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
