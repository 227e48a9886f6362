"""Escapes CSV cells that a spreadsheet would run as formulas.

Source: RFC 4180; CWE-1236.
"""

import re

_SIGNS = r"\-+=@\uff0d\uff0b\uff1d\uff20"
_UNSIGNED = r"(?:(?:[0-9]++(?:\.[0-9]*+)?|\.[0-9]++)(?:[eE][-+]?[0-9]++)?%?|inf|infinity|nan)"
_BLANKS = r"\s\x00-\x1f\ufeff"
_NUMBER = re.compile(rf"[-+]{_UNSIGNED}|-")
_FORMULA = re.compile(rf"[{_BLANKS}]*+[{_SIGNS}]")
_IN_QUOTES = r'(?>[^"]++|"")*+'
_HARMLESS = rf'[^"{_BLANKS}{_SIGNS},;][^,\r\n;\t]*+|"(?![{_BLANKS}{_SIGNS}]){_IN_QUOTES}"|{_NUMBER.pattern}|'
_FIELDS = re.compile(rf'((?:(?:{_HARMLESS})[,\r\n]++){{0,256}})("({_IN_QUOTES})"|[^,\r\n]*+)')
"""Matches a run of harmless fields and the field after them.

Python code examines only that last field, which keeps escaping fast for large output.
"""


def escape_csv_formulas(records: str) -> str:
    """Puts an apostrophe before each cell that begins like a formula. The input must consist of whole CSV records.

    Unquoted numbers and an unquoted lone dash are left unchanged. A cell with a semicolon or a tab is quoted, because
    some spreadsheets treat those characters as separators.
    """
    return _FIELDS.sub(_escape_field, records)


def _escape_field(found: re.Match[str]) -> str:
    harmless, field, quoted = found[1], found[2], found[3] is not None
    cell = found[3] if quoted else field
    if _FORMULA.match(cell) and not _NUMBER.fullmatch(field):
        cell = "'" + cell
    return harmless + (f'"{cell}"' if quoted or ";" in cell or "\t" in cell else cell)
