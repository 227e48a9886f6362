"""Reads a file that lists object versions, and sorts it on disk, so that memory does not grow with the list.

The file has a JSON object with `bucket`, `key` and `version` for each version. dwctl prints one on each line. They may
also be indented or in an array, as jq and editors leave them. Lines that begin with # are comments. An object whose
`state` is "range" stands for all versions of the keys from its `key` through its `last_key`.
"""

import json
import re
import sqlite3
from collections.abc import Iterable, Iterator, Mapping
from contextlib import closing
from typing import NamedTuple

from dwd.base import user_files
from dwd.base.errors import InvalidArgument, StorageFailed
from dwd.base.limits import KEY_BYTES_MAX, LIST_PART_BYTES_MAX, LIST_PART_ENTRIES_MAX
from dwd.base.units import KIB

Name = tuple[str, str, str]
KeyRange = tuple[str, str, str, str]
FIELDS = ("bucket", "key", "version")
RANGE_FIELDS = ("bucket", "key", "last_bucket", "last_key")
ENTRY_CHARS_MAX = 64 * KIB
_BETWEEN_ENTRIES = re.compile(r"(?>[\s\ufeff\u200b\x1a,\[\]]+|#[^\n]*\n)++")
_TABLE = "CREATE TABLE names (bucket, key, version, PRIMARY KEY (bucket, key, version)) WITHOUT ROWID"
_FORMAT_HINT = 'each line must look like {"bucket": "photos", "key": "cat.jpg", "version": "null"}'


class Part(NamedTuple):
    """As many entries as one request can upload."""

    versions: list[Name]
    ranges: list[KeyRange]


def iter_parts(source: str) -> Iterator[Part]:
    """Checks the whole file, and then yields its ranges, and its distinct versions in order.

    Raises InvalidArgument, or StorageFailed if there is no space for sorting.
    """
    with closing(sqlite3.connect("")) as database:  # a temporary file that has no name
        ranges = set[KeyRange]()
        try:
            database.execute(_TABLE)
            database.executemany("INSERT OR IGNORE INTO names VALUES (?, ?, ?)", _iter_names(source, ranges))
        except sqlite3.OperationalError as error:
            hint = "set TMPDIR to a directory with free space"
            raise StorageFailed("restore.list", f"cannot sort the list: {error}", hint=hint) from error
        if ranges:
            yield Part([], sorted(ranges))
        names, size = list[Name](), 0
        for name in database.execute("SELECT * FROM names ORDER BY bucket, key, version"):
            if size + (more := _measure(name)) > LIST_PART_BYTES_MAX or len(names) == LIST_PART_ENTRIES_MAX:
                yield Part(names, [])
                names, size = [], 0
            names.append(name)
            size += more
        if names:
            yield Part(names, [])


def _iter_names(source: str, ranges: set[KeyRange]) -> Iterator[Name]:
    """Yields the versions, and adds the ranges to `ranges`."""
    size = 0
    try:
        for line, entry in _iter_entries(user_files.iter_text(source)):
            if not isinstance(entry, dict):
                raise _make_line_error(line, "is not a JSON object")
            if "error" in entry:
                message = f"line {line} of the list is an error message, so the list is incomplete"
                raise InvalidArgument("restore.list", message, hint="make the list again, or delete that line")
            if entry.get("state") == "range":
                bucket, key, last_bucket, last_key = (_read_field(line, entry, name) for name in RANGE_FIELDS)
                ranges.add(listed := (bucket, key, last_bucket, last_key))
                if (size := size + _measure(listed)) > LIST_PART_BYTES_MAX or len(ranges) > LIST_PART_ENTRIES_MAX:
                    message, hint = "the list has too many ranges", "split the file, or omit --only"
                    raise InvalidArgument("restore.list", message, hint=hint)
            elif "summary" not in entry:  # `heal damaged` prints that on stderr
                bucket, key, version = (_read_field(line, entry, name, is_required=True) for name in FIELDS)
                yield bucket, key, version
    except OSError as error:
        raise InvalidArgument("restore.list", f"cannot read {source}: {error.strerror}") from error


def _iter_entries(chunks: Iterable[str]) -> Iterator[tuple[int, object]]:
    """Yields each JSON value with the number of its first line."""
    decoder, text, line = json.JSONDecoder(), "", 1
    for chunk in _end_with_none(chunks):
        text, position = text + ("\n" if chunk is None else chunk), 0
        while True:
            start = between.end() if (between := _BETWEEN_ENTRIES.match(text, position)) else position
            line, position = line + text.count("\n", position, start), start
            if start == len(text) or (chunk is not None and len(text) - start < ENTRY_CHARS_MAX):
                break
            try:
                entry, position = decoder.raw_decode(text, start)
            except ValueError, RecursionError:
                raise _make_line_error(line, "is not a JSON object") from None
            yield line, entry
            line += text.count("\n", start, position)
        text = text[position:]


def _end_with_none(chunks: Iterable[str]) -> Iterator[str | None]:
    yield from chunks
    yield None


def _read_field(line: int, entry: Mapping[str, object], name: str, *, is_required: bool = False) -> str:
    value = entry.get(name, "")
    if not isinstance(value, str) or (is_required and not value):
        raise _make_line_error(line, f"has no text in the field `{name}`")
    encoded = value.encode(errors="ignore")
    if len(encoded) > KEY_BYTES_MAX or encoded.decode() != value:
        raise _make_line_error(line, f"has a `{name}` that is too long, or is not valid Unicode")
    return value


def _measure(texts: Iterable[str]) -> int:
    return len("".join(texts).encode())


def _make_line_error(line: int, what: str) -> InvalidArgument:
    return InvalidArgument("restore.list", f"line {line} of the list {what}", hint=_FORMAT_HINT)
