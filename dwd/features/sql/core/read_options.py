"""Defines and validates the options of the SQL function `read(...)`.

The options have the same names as in DuckDB's file readers. No option writes anything, or accesses anything but the
files being read.
"""

from collections.abc import Callable, Mapping
from typing import Any

from dwd.base.frozen import frozen
from dwd.features.sql.core.decoding import find_codec
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.formats import Format
from dwd.features.sql.core.statements import Value

Options = Mapping[str, Any]


@frozen(kw_only=False)
class _Kind:
    """An option's type. `convert` returns the value for DuckDB, or None if the value is invalid."""

    allowed: str
    convert: Callable[[Value], object]


def _convert_strings(value: Value) -> list[Value] | None:
    fits = isinstance(value, tuple) and bool(value) and all(isinstance(item, str) for item in value)
    return list(value) if fits and isinstance(value, tuple) else None


def _convert_types(value: Value) -> dict[Value, Value] | None:
    pairs = [_convert_strings(item) or [] for item in value] if isinstance(value, tuple) else []
    return {pair[0]: pair[1] for pair in pairs} if {len(pair) for pair in pairs} == {2} else None


def _build_choice_converter(*choices: str) -> Callable[[Value], str | None]:
    return lambda value: value.lower() if isinstance(value, str) and value.lower() in choices else None


def _build_text_converter(bytes_max: int) -> Callable[[Value], str | None]:
    def convert(value: Value) -> str | None:
        if not isinstance(value, str) or {"\r", "\n"} & set(value):
            return None
        text = value.replace("\\t", "\t")
        return text if len(text.encode()) <= bytes_max else None

    return convert


_FLAG = _Kind("true or false", lambda value: value if isinstance(value, bool) else None)
_NUMBER = _Kind("an integer", lambda value: value if type(value) is int else None)
_TEXT = _Kind("a text", lambda value: value if isinstance(value, str) else None)
_TEXTS = _Kind("a list of strings", lambda value: [value] if isinstance(value, str) else _convert_strings(value))
_TYPES = _Kind("names with their types, such as {'day': 'DATE'}", _convert_types)
_COUNT = _Kind("a non-negative integer", lambda value: value if type(value) is int and value >= 0 else None)
_ROWS = _Kind(
    "a number of rows, or -1 for all",
    lambda value: value if type(value) is int and (value > 0 or value == -1) else None,
)
_CHARACTER = _Kind("one ASCII character, or '' for none", _build_text_converter(1))
_DELIMITER = _Kind("at most four bytes, such as ';'", _build_text_converter(4))
_ENCODING = _Kind("an encoding such as 'utf-8', 'utf-16' or 'windows-1252'", lambda value: find_codec(str(value)))
_COMPRESSION = _Kind(
    "'auto', 'none', 'gzip' or 'zstd'",
    _build_choice_converter("auto", "auto_detect", "infer", "none", "uncompressed", "", "gzip", "zstd"),
)

_COMMON_OPTIONS = {"filename": _FLAG, "hive_partitioning": _FLAG, "hive_types": _TYPES, "union_by_name": _FLAG}
_TEXT_OPTIONS = _COMMON_OPTIONS | {
    "columns": _TYPES,
    "compression": _COMPRESSION,
    "dateformat": _TEXT,
    "encoding": _ENCODING,
    "ignore_errors": _FLAG,
    "sample_size": _ROWS,
    "timestampformat": _TEXT,
}
OPTIONS: Mapping[Format, Mapping[str, _Kind]] = {
    Format.PARQUET: _COMMON_OPTIONS
    | dict.fromkeys(("binary_as_string", "file_row_number", "ignore_table_log", "round_decimals"), _FLAG),
    Format.JSON: _TEXT_OPTIONS | {"maximum_depth": _NUMBER, "maximum_object_size": _NUMBER},
    Format.CSV: _TEXT_OPTIONS
    | dict.fromkeys(("comment", "escape", "quote"), _CHARACTER)
    | {
        "delim": _DELIMITER,
        "sep": _DELIMITER,
        "decimal_separator": _Kind("'.' or ','", _build_choice_converter(".", ",")),
    }
    | dict.fromkeys(("all_varchar", "header", "normalize_names", "null_padding", "strict_mode"), _FLAG)
    | dict.fromkeys(("keep_empty_rows", "keep_repeated_headers", "keep_totals"), _FLAG)
    | {"max_line_size": _NUMBER, "names": _TEXTS, "nullstr": _TEXTS, "skip": _COUNT, "types": _TYPES},
}


def validate_read_options(form: Format, options: Mapping[str, Value], position: int) -> dict[str, object]:
    """Returns the options as DuckDB takes them, without `format`. Raises sql.invalid_read.

    `position` is the character position in the query that an error reports, or 0 for none.
    """
    known, checked = OPTIONS[form], {}
    for name, value in options.items():
        if name == "format":
            continue
        if name not in known:
            hint = f"valid options for {form}: {', '.join(sorted([*known, 'format']))}"
            raise Failure.INVALID_READ.error(f"unknown read() option {name[:64]!r}", hint=hint, position=position)
        checked[name] = known[name].convert(value)
        if checked[name] is None:
            hint = f"specify {known[name].allowed}"
            raise Failure.INVALID_READ.error(f"invalid value for option {name}", hint=hint, position=position)
    return checked
