"""Converts a worker's exceptions to the errors of `dwd.features.sql.core.errors`, removing internal details."""

import difflib
import json
import re
import traceback
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

import duckdb
import pyarrow as pa

from dwd.base.errors import DwError
from dwd.features.sql.core.errors import CODES, Failure, out_of_memory_error, position, temporary_space_error
from dwd.features.sql.core.statements import Limits
from dwd.features.sql.worker.files.reader_errors import translate_reader_error
from dwd.features.sql.worker.files.system import SCHEME, URL_PREFIX

ORIGIN_FRAMES = 8
_REPORT = re.compile(r"(?P<kind>[A-Za-z ]{2,30}) Error: (?P<text>.*)", re.DOTALL)
_INTERNALS = re.compile(
    r"\s*(\nLINE \d+:|\nStack Trace:|\nAt:\n|Possible (fixes|solutions?):|(?<=by zero) in expression ).*",
    re.DOTALL | re.IGNORECASE,
)
"""Matches the parts of DuckDB's error messages that are hidden from the caller.

These are the rewritten query, stack traces, and advice on settings that a caller cannot change.
"""
_BY_KIND = {
    "parser": Failure.SYNTAX,
    "syntax": Failure.SYNTAX,
    "binder": Failure.INVALID_QUERY,
    "catalog": Failure.INVALID_QUERY,
    "mismatch type": Failure.INVALID_QUERY,
    "invalid type": Failure.INVALID_QUERY,
    "parameter not resolved": Failure.INVALID_PARAMETER,
    "parameter not allowed": Failure.INVALID_PARAMETER,
    "conversion": Failure.CONVERSION,
    "out of range": Failure.OUT_OF_RANGE,
    "decimal": Failure.OUT_OF_RANGE,
    "divide by zero": Failure.INVALID_DATA,
    "invalid input": Failure.INVALID_DATA,
    "invalid": Failure.INVALID_DATA,
    "io": Failure.INVALID_FILE,
    "serialization": Failure.INVALID_FILE,
    "data corruption": Failure.INVALID_FILE,
    "not implemented": Failure.NOT_SUPPORTED,
}
_BY_WORDS = (
    (re.compile(r"Referenced column .* not found|does not have a column named"), Failure.NO_SUCH_COLUMN),
    (re.compile(r"^Table with name|^Referenced table"), Failure.NO_SUCH_TABLE),
    (re.compile(r"Function with name|^No function matches|^Could not choose a best"), Failure.NO_SUCH_FUNCTION),
)
_OF_A_FILE = re.compile(rf"{SCHEME}://|Parquet|TProtocolException|^CSV Error")
"""Matches the errors of DuckDB's file readers.

They must be recognized by their text, because DuckDB reports both them and function errors as "invalid input".
"""
_LAST_NAME = re.compile(r'"(?:[^"]*\.)?([^"]+)"')
"""Matches a name in double quotes, and captures it without its table qualifier."""
_FAILED_CHECK = re.compile(r"""Could not convert string ['"]#(range|data): ([^'"]+)""")
"""Matches the error from a runtime check that the translation from PostgreSQL's dialect adds to a query.

Such a check fails by casting its message to a type that it does not fit. It avoids DuckDB's error() function, because
DuckDB does not move calls of error() within a query, and does not let a window function use them.
"""
_LOCKED = frozenset({"permission", "extension autoloading", "missing extension", "invalid configuration"})
_CODING_ERRORS = (ImportError, AttributeError, NameError)
"""Exceptions whose messages are safe to log because they describe only code. Others may quote data."""


def translate_failure(error: Exception, limits: Limits) -> tuple[DwError, str]:
    """Returns the error to send to the caller, and a text for the log.

    If the exception indicates a bug, the text says where it was raised. Otherwise the text is empty.
    """
    if isinstance(error, DwError) and error.code in CODES:
        return error, ""
    if isinstance(error, MemoryError):
        return out_of_memory_error(limits.memory_bytes), ""
    if isinstance(error, RecursionError):
        return Failure.TOO_COMPLEX.error("the query or its data is nested too deeply"), ""
    # An error in mid-result comes through Arrow, which keeps only its text.
    kind, text = _parse_error(str(error)) if isinstance(error, duckdb.Error | pa.ArrowException | OSError) else ("", "")
    if type(error) is duckdb.Error and not kind and "Traceback" not in text:
        kind = "serialization"  # the library that reads a Parquet footer gives its errors no kind
    if known := _translate_error(kind, text, limits):
        return known, ""
    return Failure.INTERNAL.error("the query failed with an internal error"), _describe_origin(error, kind)


def add_column_hint(error: DwError, text: str, columns: Iterable[str]) -> DwError:
    """Adds a hint to a sql.no_such_column error, such as the closest column name.

    `columns` lists all columns of the query's system tables. DuckDB's own suggestions are incomplete, because it knows
    only the columns that the query scans.
    """
    message, _, candidates = error.message.partition("\n")
    name, offset = "".join(_LAST_NAME.findall(message)[-1:]), position(error)
    if close := difflib.get_close_matches(name.lower(), [*columns, *_LAST_NAME.findall(candidates)], n=1):
        hint = f"did you mean {close[0]}?"
    else:
        hint = (
            "double quotes denote an identifier; use single quotes for a string"
            if text[offset - 1 : offset] == '"'
            else ""
        )
    return Failure.NO_SUCH_COLUMN.error(message, hint=hint, position=offset)


def _parse_error(error: str) -> tuple[str, str]:
    """Returns the kind and message of a DuckDB error, which may be plain text, JSON, or JSON after a text prefix."""
    worded = _REPORT.match(error)
    kind, text = (worded["kind"], worded["text"]) if worded else ("", error)
    with suppress(ValueError, KeyError, TypeError, RecursionError):
        document, _ = json.JSONDecoder().raw_decode(text)
        kind, text = kind or str(document["exception_type"]), str(document["exception_message"])
    return kind.lower(), text


def _translate_error(kind: str, text: str, limits: Limits) -> DwError | None:
    if kind == "out of memory" and "max_temp_directory_size" in text:
        return temporary_space_error(limits.temporary_bytes)
    if kind == "out of memory" or (kind == "invalid" and "bad_alloc" in text):
        return out_of_memory_error(limits.memory_bytes)
    if kind in _LOCKED or "configuration has been locked" in text:
        return Failure.FORBIDDEN_FUNCTION.error("queries cannot access local files, extensions or settings")
    if kind == "invalid input" and text.startswith("JSON exceeds maximum recursion depth"):
        return Failure.TOO_COMPLEX.error(
            text, hint="use read(..., columns => {'name': 'JSON'}) to leave a value unparsed"
        )
    if of_reader := translate_reader_error(text):
        return of_reader
    failure = _BY_KIND.get(kind)
    if check := _FAILED_CHECK.match(text):
        failure, text = Failure.OUT_OF_RANGE if check[1] == "range" else Failure.INVALID_DATA, check[2]
    if failure is Failure.INVALID_DATA and _OF_A_FILE.search(text):
        failure = Failure.INVALID_FILE
    if failure is Failure.INVALID_QUERY:
        failure = next((finer for words, finer in _BY_WORDS if words.search(text)), failure)
    return None if failure is None else failure.error(re.sub(URL_PREFIX, "", _INTERNALS.sub("", text)).strip())


def _describe_origin(error: Exception, kind: str) -> str:
    frames = list(traceback.walk_tb(error.__traceback__))[-ORIGIN_FRAMES:]
    places = " < ".join(f"{Path(frame.f_code.co_filename).name}:{line}" for frame, line in reversed(frames))
    return f"{type(error).__name__}({error if isinstance(error, _CODING_ERRORS) else kind}) at {places}"
