"""Preserves the exact digits of JSON numbers, which DuckDB's functions would round by converting them to doubles.

If a document has a number that would change, its numbers are temporarily replaced by strings that begin with NUL. These
cannot be confused with real values, because PostgreSQL never extracts a string that contains NUL.
"""

from __future__ import annotations

from typing import LiteralString

from dwd.features.sql.guard.checked import Node
from dwd.features.sql.worker.syntax.expressions import constant, fill

# The appended number makes the last match end with the text, so that no match begins inside a string.
_PROTECTED: LiteralString = r"""CASE WHEN list_bool_or(list_transform(json_keys(concat('[', $1::VARCHAR, ']'), '$..*'),
        lambda "#keys": CASE WHEN len("#keys") > 1 THEN list_unique("#keys") < len("#keys") END))
    THEN '#data: a JSON object repeats a key; json_extract() takes its first value'::INT::VARCHAR
    WHEN json_type(json_extract($1, $2)) IN ('DOUBLE', 'ARRAY', 'OBJECT')
    AND regexp_matches($1::VARCHAR,
        '(^|[:,\[])\s*-?(\d+\.\d+0|0\.0000\d+|[\d.]{17,}|[\d.]+[eE][-+]?\d+)\s*([,\]}]|$)')
    THEN regexp_replace($1::VARCHAR || ' 0',
        '((?:"(?:[^"\\]|\\.)*"|[^"\d])*?)(-?\d+(?:\.\d+)?(?:[eE][-+]?\d+)?)', '\1"\\u0000\2"', 'g')[:-11]
    ELSE $1::VARCHAR END"""
_POINT: LiteralString = r"""len(regexp_extract($1, '\d+')) + regexp_extract($1, '[eE](.*)', 1)::DECIMAL(3)::INT"""
_DIGITS: LiteralString = r"regexp_replace($1, '[eE].*|\D', '', 'g')"
_SHIFTED: LiteralString = r"""regexp_replace(regexp_extract($1, '^-') || '0' || rpad($2, greatest($3, 0)::INT, '0')
    || '.' || repeat('0', -$3) || $2[greatest($3, 0) + 1:], '^(-?)0*(\d+(?:\.\d+)?)\.?$', '\1\2')"""


def expand_exponent(number: Node) -> Node:
    """Builds an expression that rewrites a number's text without its exponent, as `jsonb` prints it.

    An exponent of more than three digits is an error.
    """
    return fill(_SHIFTED, number, fill(_DIGITS, number), fill(_POINT, number))


def quote_json_numbers(document: Node, path: Node | None = None) -> Node:
    """Builds an expression for a document's text in which the numbers are quoted, so that they keep their digits.

    To save time, they are quoted only if the value at `path` can contain a number. The expression fails if an object
    repeats a key, because DuckDB would take the first value and PostgreSQL the last.
    """
    return fill(_PROTECTED, document, path or constant("$"))


def unquote_json_numbers(part: Node) -> Node:
    """Undoes `quote_json_numbers` on an extracted value, and returns its text as JSON or as a string."""
    return fill(r"""regexp_replace($1::VARCHAR, '^\x00([-+.\deE]+)$|"\\u0000([-+.\deE]+)"', '\1\2', 'g')""", part)
