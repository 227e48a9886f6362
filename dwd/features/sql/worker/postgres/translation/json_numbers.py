"""Keeps the digits of numbers in JSON, which DuckDB's functions would pass through a double.

In a document with a number that would change, the numbers pass as strings that begin with the character zero.
PostgreSQL extracts no such string.
"""

from __future__ import annotations

from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.worker.syntax.expressions import constant, fill

# The appended number makes the last match end with the text, so that no match begins inside a string.
_PROTECTED: LiteralString = r"""CASE WHEN json_type(json_extract($1, $2)) IN ('DOUBLE', 'ARRAY', 'OBJECT')
    AND regexp_matches($1::VARCHAR,
        '(^|[:,\[])\s*-?(\d+\.\d+0|0\.0000\d+|[\d.]{17,}|[\d.]+[eE][-+]?\d+)\s*([,\]}]|$)')
    THEN regexp_replace($1::VARCHAR || ' 0',
        '((?:"(?:[^"\\]|\\.)*"|[^"\d])*?)(-?\d+(?:\.\d+)?(?:[eE][-+]?\d+)?)', '\1"\\u0000\2"', 'g')[:-11]
    ELSE $1::VARCHAR END"""


def protected(document: Node, path: Node | None = None) -> Node:
    """Returns the text of a document. It is changed only if the part at the path can hold a number, to save time."""
    return fill(_PROTECTED, document, path or constant("$"))


def restored(part: Node) -> Node:
    """Returns the text of what was extracted from a protected document, as JSON or as a string."""
    return fill(r"""regexp_replace($1::VARCHAR, '^\x00([-+.\deE]+)$|"\\u0000([-+.\deE]+)"', '\1\2', 'g')""", part)
