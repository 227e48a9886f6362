"""Keeps DuckDB from changing strings that hold a no-break space or another space of Unicode.

DuckDB turns such spaces into plain ones before it parses, and means to leave strings alone. But that first pass knows
no block comments and no escapes. After /* it's */ it takes code for strings and strings for code, and alters values.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from itertools import pairwise

from dwd.features.sql.core.errors import Failure
from dwd.features.sql.guard.edits import Edit
from dwd.features.sql.guard.tokens import UNICODE_SPACES, Kind, Token

_SPACE = re.compile(f"[{UNICODE_SPACES}]")


def plain_gaps(text: str, found: Sequence[Token]) -> Iterator[Edit]:
    """Yields edits that leave only plain white space between tokens. Raises a DwError where that is not enough."""
    if not _SPACE.search(text):
        return
    misled = False
    for token in found:
        if misled and _SPACE.search(token.text):
            message = "this string or name holds a space of Unicode, which the engine would change here"
            raise Failure.NOT_SUPPORTED.error(message, hint="send the string as a parameter", position=token.start + 1)
        misled = misled or _misleads(token)
    for before, after in pairwise(found):
        gap = text[before.end : after.start]
        if gap.strip(" \t\r\n"):
            yield Edit(before.end, after.start, "\n" if "\n" in gap else " ")


def _misleads(token: Token) -> bool:
    if token.kind is Kind.STRING:
        return token.text[0] in "eE" and "\\'" in token.text
    return token.text[0] == "`" or (token.kind is Kind.WORD and "$" in token.text)
