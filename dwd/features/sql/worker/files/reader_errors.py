"""Rewords the errors of DuckDB's readers, so that each names its file and advises only options that `read()` has."""

import re

from dwd.base.errors import DwError
from dwd.features.sql.core.decoding import ENCODING_HINT
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.worker.files.system import URL_PREFIX

HINT_MARK = "\nHint of read(): "
"""Separates the message from the hint in an error that one of our expressions raises."""
_CSV_FILE = re.compile(rf"\n  file = {URL_PREFIX}(.*)")
_CSV_LINE = re.compile(r"CSV Error on Line: (\d+)")
_FIELDS = re.compile(r"Expected Number of Columns: (\d+) Found: (\d+)")
_QUOTE_HINT = "specify how values are quoted, such as quote => '' or escape => '\\'"
LONG_LINE_HINT = f"increase max_line_size, or {_QUOTE_HINT}"
_OF_CSV = {
    "Invalid unicode": ("is not valid UTF-8", ENCODING_HINT),
    "Maximum line size": ("is too long", LONG_LINE_HINT),
    "unterminated quote": ("has an unterminated quote", _QUOTE_HINT),
    "invalid state": ("has a misplaced quote or line break", _QUOTE_HINT),
}
_SHORT_HINT = (
    "set null_padding => true to fill short rows with NULL, comment => '#' to skip comments, or ignore_errors "
    "=> true to skip such rows"
)
_LONG_HINT = (
    "quote values that contain the delimiter, or set delim, quote, skip or header; set ignore_errors => true "
    "to skip such rows"
)
_JSON = re.compile(r"(?:Malformed JSON|JSON transform error) in file.*?(?=\s*(?:Try |\Z))", re.DOTALL)
_JSON_HINT = "fix the file, or set columns; for JSON Lines, set ignore_errors => true to read such lines as NULL"


def translate_reader_error(text: str) -> DwError | None:
    """Converts a CSV or JSON reader error to sql.invalid_file. Returns None for any other error."""
    if re.match(URL_PREFIX, text) and HINT_MARK in text:
        message, _, hint = text.rpartition(HINT_MARK)
    elif (file := _CSV_FILE.search(text)) and (cause := _diagnose_csv(text)):
        line = _CSV_LINE.search(text)
        message, hint = f"line {line[1]} of {file[1]} {cause[0]}" if line else f"{file[1]} {cause[0]}", cause[1]
    elif match := _JSON.match(text):
        message, hint = match[0], ENCODING_HINT if "utf-8" in text.lower() else _JSON_HINT
    else:
        return None
    return Failure.INVALID_FILE.error(re.sub(URL_PREFIX, "", message), hint=hint)


def _diagnose_csv(text: str) -> tuple[str, str] | None:
    if fields := _FIELDS.search(text):
        if int(fields[2]) < int(fields[1]):
            return f"has only {fields[2]} of {fields[1]} fields", _SHORT_HINT
        return f"has more than the expected {fields[1]} fields", _LONG_HINT
    return next((cause for words, cause in _OF_CSV.items() if words in text), None)
