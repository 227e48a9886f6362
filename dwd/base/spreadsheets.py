"""Guards CSV, so that a spreadsheet runs no cell as a formula.

Source: RFC 4180; CWE-1236.
"""

from __future__ import annotations

import re

_SIGNS = r"\-+=@\uff0d\uff0b\uff1d\uff20"
_UNSIGNED = r"(?:(?:[0-9]++(?:\.[0-9]*+)?|\.[0-9]++)(?:[eE][-+]?[0-9]++)?%?|inf|infinity|nan)"
_HARMLESS = re.compile(rf"[-+]{_UNSIGNED}|-")
_FORMULA = re.compile(rf"[\s\x00-\x1f\ufeff]*+[{_SIGNS}]")
_FIELD = re.compile(r'"((?:[^"]++|"")*+)"|[^,\r\n]++')
_SUSPECT = re.compile(rf"[{_SIGNS};\t](?<![0-9A-Za-z][{_SIGNS}])(?!(?<![^,\n].)(?<=-){_UNSIGNED}[,\r\n])")
"""Records without a match need no guard. Searching for it is much faster than looking at each field."""


def guarded_csv(records: str) -> str:
    """Puts an apostrophe before each cell that begins like a formula. Takes whole records.

    Numbers and a lone dash stay, unless quotes mark them as text. A cell with a semicolon or a tab is quoted, because
    some spreadsheets split there too.
    """
    return _FIELD.sub(_guarded, records) if _SUSPECT.search(records) else records


def _guarded(field: re.Match[str]) -> str:
    quoted = field[1] is not None
    cell = field[1] if quoted else field[0]
    if _FORMULA.match(cell) and not _HARMLESS.fullmatch(field[0]):
        cell = "'" + cell
    return f'"{cell}"' if quoted or ";" in cell or "\t" in cell else cell
