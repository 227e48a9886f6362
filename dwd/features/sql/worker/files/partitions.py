"""Infers the types of Hive partition columns from folder names.

DuckDB's own inference would drop a UTC offset, read 0x10 as 16, and read 01-02-03 as a date in the year 1.
"""

import datetime as dt
import re
from collections.abc import Callable, Sequence
from urllib.parse import unquote

from dwd.features.sql.core.catalogue import File
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.read_options import Options

_FOLDER = re.compile(r"(?<=[/\\])([^/\\=?\n]+)=([^/\\=?\n]*)(?=[/\\])")
_NULLS = {"__HIVE_DEFAULT_PARTITION__", "NULL"}
_DAY, _TIME = r"\d{4}-\d\d?-\d\d?", r"[ T]\d\d:\d\d(:\d\d(\.\d{1,6}0*)?)?"
_TYPES: tuple[tuple[str, str, Callable[[str], object]], ...] = (
    ("BIGINT", r"0|-?[1-9]\d{0,18}", lambda text: int(text).to_bytes(8, signed=True)),
    ("DATE", _DAY, lambda text: dt.date(*map(int, text.split("-")))),
    ("TIMESTAMP", f"{_DAY}{_TIME}Z?", dt.datetime.fromisoformat),
    ("TIMESTAMPTZ", rf"{_DAY}{_TIME}(Z|[-+]\d\d(:?\d\d)?)", dt.datetime.fromisoformat),
)


def infer_partition_types(files: Sequence[File], options: Options) -> dict[str, str]:
    """Returns the type of each partition column. Raises sql.invalid_read."""
    declared = {name.lower(): kind for name, kind in options.get("hive_types", {}).items()}
    if options.get("hive_partitioning") is False:
        return {}
    parsed = [parse_folders(file) for file in files]
    if odd := next(
        (file for file, folders in zip(files, parsed, strict=True) if folders.keys() != parsed[0].keys()), None
    ):
        if declared or options.get("hive_partitioning"):
            message = f"{files[0].path} and {odd.path} have different partitions"
            raise Failure.INVALID_READ.error(message, hint="match fewer files, or set hive_partitioning => false")
        return {}
    types = {
        key: declared.pop(key.lower(), "") or _infer_type({folders[key] for folders in parsed} - _NULLS)
        for key in sorted(parsed[0])
    }
    if declared:
        message = f"{files[0].path} has no partition {min(declared)!r}"
        raise Failure.INVALID_READ.error(
            message, hint="in hive_types, use the partition names from folders such as day=1"
        )
    return types


def parse_folders(file: File) -> dict[str, str]:
    """Returns the value of each partition in the file's path."""
    return {key: unquote(value) for key, value in reversed(_FOLDER.findall(file.path))}


def _infer_type(values: set[str]) -> str:
    for name, pattern, parse in _TYPES:
        try:
            if values and all(re.fullmatch(pattern, value, re.ASCII) and parse(value) for value in values):
                return name
        except ValueError, OverflowError:
            continue
    return "VARCHAR"
