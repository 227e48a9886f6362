"""Binds JSON and JSON Lines. DuckDB splits the documents into texts, and our expressions convert them."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from dataclasses import replace
from functools import partial
from typing import Any

from duckdb import DuckDBPyRelation, Expression, col

from dwd.sql.core.catalogue import File
from dwd.sql.worker.files.conversion import INTEGERS, Conversion
from dwd.sql.worker.files.json_shapes import Fraction, Integer, Shape
from dwd.sql.worker.files.notations import JSON_TIMESTAMP, UUID, Notation, temporal_notations
from dwd.sql.worker.files.source import SAMPLE_BYTES_MIN, SAMPLE_FILES, Source, unique_names

OBJECT_BYTES_MAX = 16 << 20
"""The default of the option maximum_object_size."""
FETCHED_ROWS = 64
_DOCUMENT = "read#document"
_NOT_FINITE = re.compile(r'("(?:[^"\\]|\\.)*")|-?(?:nan|inf(?:inity)?)', re.IGNORECASE)
_DECODER = json.JSONDecoder(parse_int=Integer, parse_float=Fraction, parse_constant=Fraction)


def bind_json(source: Source) -> None:
    """Raises sql.invalid_file, sql.invalid_read, sql.too_complex."""
    urls = {file: source.query.files.add(file, partial(source.text, file)) for file in source.files}
    source.publish([_declared(source, urls) if "columns" in source.options else _inferred(source, urls)])


def _scan(source: Source, urls: dict[File, str], columns: dict[str, str]) -> DuckDBPyRelation:
    options = {
        "columns": columns,
        "compression": "zstd",
        "format": "auto",
        "records": "auto" if "columns" in source.options else "false" if _DOCUMENT in columns else "true",
        **source.given("ignore_errors", "maximum_object_size", "dateformat", "timestampformat"),
    }
    return source.scan(0, "read_json", list(urls.values()), options)


def _declared(source: Source, urls: dict[File, str]) -> DuckDBPyRelation:
    declared = dict(source.options["columns"])
    columns: dict[str, Expression | Conversion] = {name: col(name) for name in declared}
    for name in columns:
        kind = source.type_named(declared[name])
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
    return source.projected(_scan(source, urls, declared), columns)


def _inferred(source: Source, urls: dict[File, str]) -> DuckDBPyRelation:
    shape = _sampled(source, urls)
    document, keys = col(_DOCUMENT), list(shape.fields)
    if not shape.is_struct:
        return source.projected(_scan(source, urls, {_DOCUMENT: shape.raw_type}), {"json": shape.converted(document)})
    if source.usage.columns is not None and all(keys) and unique_names(keys) == keys:
        # The statement cannot see a key that the sample lacks, so DuckDB may extract only those that it needs.
        scan = _scan(source, urls, {key: field.raw_type for key, field in shape.fields.items()})
        return source.projected(
            scan,
            {
                key: field.column(col(key)) if source.usage.needs(key) else col(key)
                for key, field in shape.fields.items()
            },
        )
    scan = _scan(source, urls, {_DOCUMENT: shape.map_type})
    columns = shape.members(document)
    # A filter that can fail would keep DuckDB from pruning partitions, so the check goes with a column.
    checked = shape.with_known_keys(document, document).alias(_DOCUMENT)
    scan = scan.select(checked, *(col(name) for name in scan.columns[1:]))
    return source.projected(scan, columns)


def _sampled(source: Source, urls: dict[File, str]) -> Shape:
    shape = Shape(source, (*_temporal_notations(source), UUID))
    limits = [source.options.get("ignore_errors", False), source.options.get("maximum_object_size", OBJECT_BYTES_MAX)]
    batch, batch_bytes = list[Any](), 0
    sample = source.sample(when_pruned=SAMPLE_FILES)
    total = 0
    with source.query.connection.cursor() as cursor:
        for at, file in enumerate(dict.fromkeys([*sample, *source.files])):
            if total and at >= len(sample):
                break
            cursor.execute(
                "SELECT json FROM read_json_objects(?, format => 'auto', compression => 'zstd',"
                " hive_partitioning => false, ignore_errors => ?, maximum_object_size => ?)",
                [urls[file], *limits],
            )
            rows = size = 0
            while not source.is_sampled(rows, size) and (fetched := cursor.fetchmany(FETCHED_ROWS)):
                texts = [text for (text,) in fetched if text]
                batch += (_parsed(source, text) for text in texts)
                length = sum(map(len, texts))
                rows, size, batch_bytes = rows + len(texts), size + length, batch_bytes + length
                if batch_bytes >= SAMPLE_BYTES_MIN:
                    shape.see(batch)
                    batch, batch_bytes = [], 0
            total += rows
    shape.see(batch)
    return shape


def _temporal_notations(source: Source) -> Iterator[Notation]:
    for one in temporal_notations(source.options, "-"):
        if one.formats or one.type not in {"TIMESTAMP", "TIMESTAMP_NS"}:
            yield one
        elif one.type == "TIMESTAMP":
            yield replace(one, pattern=JSON_TIMESTAMP)


def _parsed(source: Source, text: str) -> Any:
    try:
        return _DECODER.decode(text)
    except ValueError:  # DuckDB also takes trailing commas, and nan and inf in any spelling
        ((minified,),) = source.query.connection.execute("SELECT json(?)", [text]).fetchall()
        return _DECODER.decode(_NOT_FINITE.sub(lambda token: token[1] or "NaN", minified))
