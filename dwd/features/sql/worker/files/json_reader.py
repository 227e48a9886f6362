"""Creates views over JSON and JSON Lines files.

DuckDB extracts each field as text, and dwd's expressions convert the text to the field's type.
"""

import json
import re
from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from functools import partial
from typing import Any

import re2
from duckdb import DuckDBPyRelation, Expression, col
from duckdb.sqltypes import VARCHAR

from dwd.base.units import KIB
from dwd.features.sql.core.catalogue import File
from dwd.features.sql.worker.files.conversion import INTEGERS, Conversion
from dwd.features.sql.worker.files.json_shapes import Fraction, Integer, Shape
from dwd.features.sql.worker.files.notations import JSON_TIMESTAMP, UUID, Notation, fits_double, temporal_notations
from dwd.features.sql.worker.files.source import SAMPLE_BYTES_MIN, SAMPLE_FILES, Source

NUMBER_BYTES_MAX = 64 * KIB
_SUSPECT = re.compile(rb"\.(?:\d\d\d\d\d|(?<=\d{14}\.))")
"""A fast prefilter that matches part of every long fraction."""
_LONG = re2.compile(rb"[1-9][\d.]{17,}[1-9]|\d{14}\.")
_FRACTION = re.compile(rb"(?<![\w.+-])(?=[-\d.]{16})-?\d++\.\d++(?![eE.])")
OBJECT_BYTES_MAX = 16 << 20
"""The default of the option maximum_object_size."""
FETCHED_ROWS = 64
_DOCUMENT = "read#document"
_NOT_FINITE = re.compile(r'("(?:[^"\\]|\\.)*")|-?(?:nan|inf(?:inity)?)', re.IGNORECASE)
_DECODER = json.JSONDecoder(parse_int=Integer, parse_float=Fraction, parse_constant=Fraction)


def bind_json(source: Source) -> Collection[str]:
    """Creates the view for a set of JSON files, and returns their columns.

    Raises sql.invalid_file, sql.invalid_read or sql.too_complex.
    """
    if "columns" in source.options:
        source.create_union_view([_read_declared_columns(source)])
        return list(source.options["columns"])
    shape = _sample_shape(source)
    source.create_union_view([_read_inferred_columns(source, shape)])
    return shape.fields


def _register_files(source: Source, *, fractions: bool) -> list[str]:
    def read_text(file: File) -> Iterator[bytes]:
        return quote_long_fractions(source.read_text(file)) if fractions else source.read_text(file)

    return [source.query.files.add(file, partial(read_text, file)) for file in source.files]


def _scan(source: Source, columns: dict[str, str], *, fractions: bool) -> DuckDBPyRelation:
    options = {
        "columns": columns,
        "compression": "zstd",
        "format": "auto",
        "records": "auto" if "columns" in source.options else "false" if _DOCUMENT in columns else "true",
        **source.pick_options("ignore_errors", "maximum_object_size", "dateformat", "timestampformat"),
    }
    return source.scan(0, "read_json", _register_files(source, fractions=fractions), options)


def _read_declared_columns(source: Source) -> DuckDBPyRelation:
    declared = dict(source.options["columns"])
    columns: dict[str, Expression | Conversion] = {name: col(name) for name in declared}
    for name in columns:
        kind = source.parse_type(declared[name])
        if kind.id in INTEGERS or (kind.id in {"date", "timestamp"} and f"{kind.id}format" not in source.options):
            conversion = Conversion(
                name=name,
                text=col(name),
                type=kind,
                notation=None,
                option="columns",
                declared=True,
                lenient=source.options.get("ignore_errors", False),
            )
            declared[name], columns[name] = "VARCHAR", conversion
    as_text = any(source.parse_type(kind) == VARCHAR for kind in source.options["columns"].values())
    return source.project(_scan(source, declared, fractions=as_text), columns)


def _read_inferred_columns(source: Source, shape: Shape) -> DuckDBPyRelation:
    document = col(_DOCUMENT)
    if not shape.is_struct:
        scan = _scan(source, {_DOCUMENT: shape.raw_type}, fractions=shape.may_have_fractions)
        return source.project(scan, {"json": shape.convert(document)})
    if source.usage.columns is not None and shape.has_plain_keys:
        # The statement cannot see a key that the sample lacks, so DuckDB may extract only those that it needs.
        needed = {key: field for key, field in shape.fields.items() if source.usage.needs(key)}
        fractions = any(field.may_have_fractions for field in needed.values())
        scan = _scan(source, {key: field.raw_type for key, field in shape.fields.items()}, fractions=fractions)
        columns = {key: needed[key].build_conversion(col(key)) if key in needed else col(key) for key in shape.fields}
        return source.project(scan, columns)
    options = {"compression": "zstd", "format": "auto", **source.pick_options("ignore_errors", "maximum_object_size")}
    scan = source.scan(0, "read_json_objects", _register_files(source, fractions=shape.may_have_fractions), options)
    # A filter that can fail would keep DuckDB from pruning partitions, so the check goes with a column.
    scan = scan.select(shape.split_object(col("json")).alias(_DOCUMENT), *(col(name) for name in scan.columns[1:]))
    return source.project(scan, shape.convert_fields(document))


def _sample_shape(source: Source) -> Shape:
    shape = Shape(source, (*_temporal_notations(source), UUID))
    limits = [source.options.get("ignore_errors", False), source.options.get("maximum_object_size", OBJECT_BYTES_MAX)]
    batch, batch_bytes = list[Any](), 0
    sample = source.sample(when_pruned=SAMPLE_FILES)
    total = 0
    with source.query.connection.cursor() as cursor:
        for index, file in enumerate(dict.fromkeys([*sample, *source.files])):
            if total and index >= len(sample):
                break
            cursor.execute(
                "SELECT json FROM read_json_objects(?, format => 'auto', compression => 'zstd',"
                " hive_partitioning => false, ignore_errors => ?, maximum_object_size => ?)",
                [source.query.files.add(file, partial(source.read_text, file)), *limits],
            )
            rows = size = 0
            while not source.is_sample_complete(rows, size) and (fetched := cursor.fetchmany(FETCHED_ROWS)):
                texts = [text for (text,) in fetched if text]
                batch += (_parse_document(source, text) for text in texts)
                length = sum(map(len, texts))
                rows, size, batch_bytes = rows + len(texts), size + length, batch_bytes + length
                if batch_bytes >= SAMPLE_BYTES_MIN:
                    shape.add_samples(batch)
                    batch, batch_bytes = [], 0
            total += rows
    shape.add_samples(batch)
    return shape


def _temporal_notations(source: Source) -> Iterator[Notation]:
    for notation in temporal_notations(source.options, "-"):
        if notation.formats or notation.type not in {"TIMESTAMP", "TIMESTAMP_NS"}:
            yield notation
        elif notation.type == "TIMESTAMP":
            yield replace(notation, pattern=JSON_TIMESTAMP)


def _parse_document(source: Source, text: str) -> Any:
    try:
        return _DECODER.decode(text)
    except ValueError:  # DuckDB also takes trailing commas, and nan and inf in any spelling
        ((minified,),) = source.query.connection.execute("SELECT json(?)", [text]).fetchall()
        return _DECODER.decode(_NOT_FINITE.sub(lambda token: token[1] or "NaN", minified))


def quote_long_fractions(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Quotes JSON fractions that do not fit a DOUBLE exactly, so that DuckDB's parser does not round them."""
    in_string = False
    for block in _split_between_tokens(chunks):
        parts, start = list[bytes](), 0
        if _SUSPECT.search(block) and _LONG.search(block):
            for number in _FRACTION.finditer(block):
                if not fits_double(number[0].decode()):
                    before, start = block[start : number.start()], number.end()
                    in_string = _ends_in_string(before, in_string=in_string)
                    parts += (before, number[0] if in_string else b'"%s"' % number[0])
        parts.append(block[start:])
        in_string = _ends_in_string(parts[-1], in_string=in_string)
        yield b"".join(parts)


def _split_between_tokens(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """Yields blocks that end neither in a number nor in an escape."""
    rest = b""
    for chunk in chunks:
        data = rest + chunk
        block = data.rstrip(b"0123456789.eE+-\\")
        if len(data) - len(block) > NUMBER_BYTES_MAX:
            backslashes = len(data) - len(data.rstrip(b"\\"))
            block = data[: len(data) - backslashes % 2]
        rest = data[len(block) :]
        yield block
    yield rest


def _ends_in_string(text: bytes, *, in_string: bool) -> bool:
    start = text.rfind(b"\n") + 1  # no string contains a line feed
    line = text[start:]
    if b"\\" in line:
        line = line.replace(b"\\\\", b"").replace(b'\\"', b"")
    return (in_string and not start) != bool(line.count(b'"') % 2)
