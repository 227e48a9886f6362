"""Creates DuckDB views over Parquet files, and checks that the files' schemas agree.

Without the check, DuckDB would cast every file to the columns of the first file. The schemas of a sample of the files
are compared first. If they are equal, all files go to DuckDB's reader unchanged. Each file outside the sample is then
checked when DuckDB opens it. That costs no extra read, because DuckDB needs the file's footer anyway.
"""

import base64
import re
from collections import Counter, defaultdict
from collections.abc import Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import lru_cache, partial

import duckdb
import pyarrow as pa
import pyarrow.parquet as pq
from duckdb import Expression, col
from duckdb.sqltypes import DOUBLE, DuckDBPyType

from dwd.base.units import KIB, MIB
from dwd.features.sql.core.catalogue import File
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.frames import LANES
from dwd.features.sql.worker.files.expressions import FILE_COLUMN, call, case_when, error_expression, expression
from dwd.features.sql.worker.files.source import SCANS_MAX, Source, sample_mismatch_error
from dwd.features.sql.worker.files.system import url_of

TAIL_BYTES_MIN, TAIL_BYTES_MAX = 16 * KIB, 256 * KIB
FOOTER_BYTES_MAX = 128 * MIB
_TRAILER_BYTES = 8
_END_OF_SCHEMA, _NO_ROWS = re.compile(rb"\0\x16[\x80-\xff]{0,9}[\0-\x7f]\x19"), b"\0\x16\0\x19\x0c\0"
"""A pattern that finds the end of the schema in a footer, and the bytes that replace the rest of the footer.

In Thrift's compact form, num_rows and row_groups follow the schema. Without those fields, files with the same schema
have identical footers, so the parsed schema can be cached.
"""
_ARROW_SCHEMA = re.compile(rb"ARROW:schema\x18[\x80-\xff]{0,9}[\0-\x7f]([A-Za-z0-9+/=]+)")
"""Matches the footer entry in which Arrow stores its own schema.

Parquet has no duration type. Arrow writes durations as integers, and records their unit in this entry.
"""
_WIDE_DECIMAL = re.compile(r"decimal256\((?:39|[4-7]\d)")
_APART_HINT = "read the files of each type with a separate read(), cast the column, and use UNION ALL BY NAME"

_Schema = tuple[tuple[str, str], ...]
"""The name of each column in lower case, with its type."""


def bind_parquet(source: Source) -> Collection[str]:
    """Creates the view for a set of Parquet files, and returns their columns. Raises sql.invalid_file."""
    sample = source.sample(when_pruned=1)
    schemas = _read_schemas(source, sample)
    if len(set(schemas.values())) > 1:
        _bind_mixed_schemas(
            source, schemas | _read_schemas(source, [file for file in source.files if file not in schemas])
        )
        return {name for schema in schemas.values() for name, _ in schema}
    expected = dict(schemas[sample[0]])
    used = source.usage.columns if len(sample) < len(source.files) else None

    def check_schema(file: File) -> None:
        if file not in schemas:
            for name, _ in sorted(expected.items() ^ set(_read_schema(source, file))):
                if used is None or name in used:
                    raise sample_mismatch_error(file, f"column {name!r}")

    urls = [source.query.files.add(file, partial(check_schema, file)) for file in source.files]
    options = source.pick_options("binary_as_string", "file_row_number")
    if source.options.get("filename") and urls != list(map(url_of, source.files)):
        _create_combined_view(source, [source.scan(0, "read_parquet", urls, options)])
    else:
        source.create_view(source.name, "read_parquet", urls, options | source.pick_options("filename"))
    return expected


def _read_schemas(source: Source, files: Sequence[File]) -> dict[File, _Schema]:
    with ThreadPoolExecutor(LANES) as threads:
        return dict(zip(files, threads.map(partial(_read_schema, source), files), strict=True))


def _read_schema(source: Source, file: File) -> _Schema:
    """Returns the schema from a file's footer.

    It reads the same range at the end of the file as DuckDB does. That range is cached, so DuckDB needs no second
    request.
    """
    guess = min(file.size, max(TAIL_BYTES_MIN, min(TAIL_BYTES_MAX, 1 << (file.size // 1000).bit_length())))
    tail = source.query.files.read_range(file, file.size - guess, guess)
    length = int.from_bytes(tail[-_TRAILER_BYTES:-4], "little") + _TRAILER_BYTES
    if guess < length <= min(file.size, FOOTER_BYTES_MAX):
        tail = source.query.files.read_range(file, file.size - length, length)
    footer = tail[-length:-_TRAILER_BYTES]
    arrow = _ARROW_SCHEMA.search(footer)
    if end := _END_OF_SCHEMA.search(footer):
        footer = footer[: end.start()] + _NO_ROWS
    try:
        schema = _parse_footer(footer + len(footer).to_bytes(4, "little") + tail[-4:])
    except pa.ArrowException, OSError, ValueError:
        if len(source.files) == 1:
            return ()  # DuckDB may know a type that Arrow does not, and otherwise names the fault
        raise Failure.INVALID_FILE.error(f"{file.path} has no valid Parquet footer") from None
    for name, kind in () if source.options.get("round_decimals") else schema:
        if _WIDE_DECIMAL.search(kind) and source.usage.needs(name):
            message = f"column {name!r} of {file.path} has more than 38 digits"
            raise Failure.INVALID_FILE.error(message, hint="set round_decimals => true to read it as a DOUBLE")
    with suppress(pa.ArrowException, OSError, ValueError):  # DuckDB needs no such entry
        if arrow:
            written = pa.ipc.read_schema(pa.py_buffer(base64.b64decode(arrow[1] + b"==")))
            units = (" ".join(["", *re.findall(r"duration\[\w+]", str(field.type))]) for field in written)
            return tuple((name, kind + unit) for (name, kind), unit in zip(schema, units, strict=True))
    return schema


@lru_cache(maxsize=SCANS_MAX)
def _parse_footer(tail: bytes) -> _Schema:
    schema = pq.read_metadata(pa.BufferReader(tail)).schema.to_arrow_schema()
    counts = Counter(map(str.lower, schema.names))
    # DuckDB tells names that differ only in case by their position, so that counts as part of their type.
    return tuple(
        (field.name.lower(), _type_name(field.type) + f" as {field.name} at {index}" * (counts[field.name.lower()] > 1))
        for index, field in enumerate(schema)
    )


def _type_name(kind: pa.DataType) -> str:
    """Returns a type's name, without the writer-specific names of list elements."""
    if isinstance(kind, pa.ListType):
        return f"{_type_name(kind.value_type)}[]"
    if isinstance(kind, pa.StructType):
        return str([(field.name, _type_name(field.type)) for field in kind])
    return str(kind)


def _bind_mixed_schemas(source: Source, schemas: Mapping[File, _Schema]) -> None:
    """Creates the view for files whose schemas differ. Files that agree on the column types share one scan."""
    kinds, groups = defaultdict[str, dict[str, File]](dict), defaultdict(list)
    for schema, file in {schema: file for file, schema in schemas.items()}.items():
        if len(dict(schema)) < len(schema):
            message = f"{file.path} has columns whose names differ only in case, and other files have other columns"
            raise Failure.INVALID_FILE.error(message, hint="read it with a separate read()")
        for name, kind in schema:
            kinds[name][kind] = file
    for name, files_by_kind in kinds.items():
        _require_comparable(source, name, files_by_kind)
    for file in source.files:
        groups[frozenset(column for column in schemas[file] if len(kinds[column[0]]) > 1)].append(file)
    scans = []
    for number, files in enumerate(groups.values()):
        urls = [source.query.files.add(file, lambda: None) for file in files]
        options = source.pick_options("binary_as_string", "file_row_number")
        options["union_by_name"] = len({schemas[file] for file in files}) > 1
        scans.append(source.scan(number, "read_parquet", urls, options))
    _create_combined_view(source, scans)


def _require_comparable(source: Source, name: str, files_by_kind: Mapping[str, File]) -> None:
    """Rejects booleans or durations mixed with other types, because DuckDB would treat them as numbers."""
    examples = [f"{kind} in {file.path}" for kind, file in files_by_kind.items() if kind != "null"]
    is_special = any(kind == "bool" or "duration[" in kind for kind in files_by_kind)
    if len(examples) > 1 and is_special and source.usage.needs(name):
        raise Failure.INVALID_FILE.error(f"column {name!r} is {examples[0]}, but {examples[1]}", hint=_APART_HINT)


def _create_combined_view(source: Source, scans: Sequence[duckdb.DuckDBPyRelation]) -> None:
    names: dict[str, str] = {}
    for scan in scans:
        for name in scan.columns:
            if name != FILE_COLUMN and name not in source.partitions:
                names.setdefault(name.lower(), name)
    own = [dict(zip(map(str.lower, scan.columns), scan.types, strict=True)) for scan in scans]
    common = {key: _find_common_type(source, [types[key] for types in own if key in types]) for key in names}
    source.create_union_view(
        [
            source.project(scan, {name: _widen(name, types.get(key), common[key]) for key, name in names.items()})
            for scan, types in zip(scans, own, strict=True)
        ]
    )


def _find_common_type(source: Source, kinds: Sequence[DuckDBPyType]) -> DuckDBPyType:
    """Returns the type that a UNION gives."""
    common, *others = kinds
    for kind in others:
        if kind != common:
            left, right = (
                source.query.connection.sql("SELECT 1").select(expression(None).cast(side)) for side in (common, kind)
            )
            (common,) = left.union(right).types
            common = DOUBLE if common.id == "float" else common
    return common


def _widen(name: str, own: DuckDBPyType | None, common: DuckDBPyType) -> Expression:
    """Builds a cast of a column to the `common` type. It fails for a value that would not survive a round trip."""
    if own is None or own.id == "null":
        return expression(None).cast(common)
    value = col(name)
    if own == common:
        return value
    same = call("list_contains", call("list_value", value.try_cast(common).try_cast(own)), value)
    failure = error_expression(
        f"column {name!r}", value, f"does not fit the type {common} that other files need", _APART_HINT
    )
    return case_when(value.isnull() | same, value.cast(common), failure)
