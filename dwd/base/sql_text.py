"""Builds the only non-literal text allowed in SQL statements: quoted identifiers and placeholders.

Values are always bound as parameters. A name cannot be bound, so it is checked and quoted here. SQLite, DuckDB
and PostgreSQL read the result alike. `tools/sql_rule` enforces this in all source files.

Source: SQL:2016, 5.2, "delimited identifier".
Hazard: quoting makes a name harmless, but not permitted. Check a caller's name against the catalogue first.
"""

from __future__ import annotations

import re

from dwd.base.errors import InvalidArgument

IDENTIFIER_CHARACTERS_MAX = 255

# A NUL ends the text for a parser written in C, and half a surrogate pair has no form in UTF-8.
_UNSAFE = re.compile("[\x00-\x1f\x7f\ud800-\udfff]")


def quote_identifier(name: str) -> str:
    """Returns the name of a table, a column or a schema between double quotes.

    Raises InvalidArgument if the name is empty, is too long, or holds a control character.
    """
    if not 0 < len(name) <= IDENTIFIER_CHARACTERS_MAX or _UNSAFE.search(name):
        raise InvalidArgument(
            "sql.invalid_name",
            "invalid table or column name",
            hint=f"use 1 to {IDENTIFIER_CHARACTERS_MAX} characters, and no control characters",
        )
    return '"' + name.replace('"', '""') + '"'


def placeholders(count: int) -> str:
    """Returns "?, ?, ?" for a count of 3."""
    return ", ".join("?" * count)
