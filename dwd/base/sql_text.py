"""Builds the only non-literal text allowed in SQL statements: quoted identifiers and placeholders.

Values are always bound as parameters. A table or column name cannot be bound, so it is checked and quoted here. SQLite,
DuckDB and PostgreSQL all accept the same quoting. `tools/sql_rule` checks that no source file builds SQL in another
way.

Source: SQL:2016, 5.2, "delimited identifier".
Hazard: quoting prevents SQL injection, but does not check that the caller may use the named table or column. Look up a
name that a caller supplies in the catalog first.
"""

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
