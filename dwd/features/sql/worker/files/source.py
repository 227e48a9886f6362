"""Defines `Source`, which builds the DuckDB view over the files of one `read(...)` call or one stored view.

The CSV, JSON and Parquet readers use it to choose sample files and to create their scans.

Invariant: paths and options reach DuckDB as values, never as SQL text. A view cannot have parameters, so it reads those
values from a DuckDB variable.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property

import duckdb
from duckdb import DuckDBPyRelation, Expression, StarExpression, col
from duckdb.sqltypes import VARCHAR, DuckDBPyType

from dwd.base.errors import DwError
from dwd.base.sql_text import quote_identifier
from dwd.base.units import MIB
from dwd.features.sql.core.catalogue import File
from dwd.features.sql.core.decoding import decode_to_utf8
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.read_options import Options
from dwd.features.sql.worker.files.compression import compression_of, decompress_chunks
from dwd.features.sql.worker.files.conversion import Conversion, build_checked_casts, group_conversions
from dwd.features.sql.worker.files.expressions import FILE_COLUMN, call
from dwd.features.sql.worker.files.partitions import infer_partition_types
from dwd.features.sql.worker.files.system import SCHEME, URL_PREFIX
from dwd.features.sql.worker.files.usage import Usage
from dwd.features.sql.worker.query import Query

SAMPLE_FILES = 32
SAMPLE_ROWS = 20_480
SAMPLE_BYTES_MIN, SAMPLE_BYTES_MAX = MIB, 32 * MIB
SCANS_MAX = 100
SEPARATE_COLUMNS_MAX, SEPARATE_COLUMN_BYTES = 128, 2 * MIB
"""The most columns that get a conversion expression each, and the memory that each expression needs per thread.

Separate expressions are faster than shared ones.
"""
COLUMNS_MAX = 20_000


@dataclass(frozen=True, kw_only=True)
class Source:
    query: Query
    name: str
    files: Sequence[File]
    options: Options
    usage: Usage

    @cached_property
    def partitions(self) -> dict[str, str]:
        return infer_partition_types(self.files, self.options)

    def sample(self, *, when_pruned: int) -> Sequence[File]:
        """Returns evenly spaced files to sample.

        If the query filters on a partition column or the filename, it may skip most files. Only the first `when_pruned`
        files are then returned.
        """
        files = self.files
        if self.options.get("union_by_name") or self.options.get("sample_size") == -1 or len(files) <= when_pruned:
            return files
        keys = [*self.partitions, *(["filename"] if self.options.get("filename") else [])]
        if any(key.lower() in self.usage.filtered for key in keys):
            return files[:when_pruned]
        count = min(len(files), SAMPLE_FILES)
        return [files[index * (len(files) - 1) // (count - 1)] for index in range(count)]

    def is_sample_complete(self, rows: int, size: int) -> bool:
        """Returns whether this many rows and bytes are a sufficient sample of one file."""
        if wanted := self.options.get("sample_size"):
            return bool(0 < wanted <= rows)
        share = min(len(self.files), SAMPLE_FILES)
        return (rows * share >= SAMPLE_ROWS and size * share >= SAMPLE_BYTES_MIN) or size * share >= SAMPLE_BYTES_MAX

    def read_text(self, file: File) -> Iterator[bytes]:
        """Yields the content in UTF-8. Raises sql.invalid_file."""
        chunks = self.query.files.read_chunks(file)
        if compression := compression_of(file.path, self.options.get("compression", "auto")):
            chunks = decompress_chunks(chunks, compression, file.path)
        lenient = bool(self.options.get("ignore_errors"))
        yield from decode_to_utf8(chunks, file.path, self.options.get("encoding", "utf-8"), lenient=lenient)

    def pick_options(self, *names: str) -> dict[str, object]:
        return {name: self.options[name] for name in names if name in self.options}

    def parse_type(self, name: str) -> DuckDBPyType:
        try:
            return self.query.connection.sqltype(name)
        except duckdb.Error:
            hint = "specify a type such as VARCHAR, BIGINT, DOUBLE, DECIMAL(18, 2) or DATE"
            raise Failure.INVALID_READ.error(f"unknown type {name[:64]!r}", hint=hint) from None

    def create_view(self, name: str, reader: str, urls: Sequence[str], options: Options) -> None:
        """Creates a view that reads `urls` with the DuckDB table function `reader`, such as read_csv."""
        hive = {"hive_types": self.partitions} if self.partitions else {}
        arguments = {**options, **hive, "hive_partitioning": bool(hive)}
        view = quote_identifier(name)
        self.query.connection.execute(f"SET VARIABLE {view} = ?", [{"paths": urls, **arguments}])
        given = "".join(f", {quote_identifier(option)} => (${view}).{quote_identifier(option)}" for option in arguments)
        # Without defer_binding DuckDB would open the files here, and again for the statement.
        self.query.connection.execute(
            f"CREATE TEMP VIEW {view} WITH (defer_binding) AS FROM {quote_identifier(reader)}((${view}).paths{given})"
        )

    def scan(self, number: int, reader: str, urls: Sequence[str], options: Options) -> DuckDBPyRelation:
        """Returns a relation that reads `urls` with one reader and one set of options.

        The relation includes the partition columns and FILE_COLUMN.
        """
        if number >= SCANS_MAX:
            message = f"the files have more than {SCANS_MAX} different layouts"
            raise Failure.TOO_MANY_FILES.error(message, hint="match only the files of one table")
        name = f"{self.name}#{number}"
        self.create_view(name, reader, urls, {**options, "filename": FILE_COLUMN})
        return self.query.connection.sql(f"FROM {quote_identifier(name)}")

    def project(self, scan: DuckDBPyRelation, columns: Mapping[str, Expression | Conversion]) -> DuckDBPyRelation:
        """Selects these columns from a scan, followed by the filename and partition columns."""
        scan, converted = self._apply_conversions(
            scan, {name: item for name, item in columns.items() if isinstance(item, Conversion)}
        )
        named = {
            name.lower(): (converted[name] if isinstance(value, Conversion) else value).alias(name)
            for name, value in columns.items()
        }
        if self.options.get("filename"):
            if "filename" in named:
                message = f"{self.files[0].path} already has a column named 'filename'"
                raise Failure.INVALID_READ.error(message, hint="omit the filename option")
            named["filename"] = call("regexp_replace", col(FILE_COLUMN), URL_PREFIX, f"{SCHEME}://").alias("filename")
        named |= {key.lower(): col(key) for key in self.partitions}
        return scan.select(*named.values())

    def create_union_view(self, parts: Sequence[DuckDBPyRelation]) -> None:
        """Creates the view that the statement refers to, as the union of `parts`. All parts have the same columns."""
        _union(parts).create_view(self.name)

    def _apply_conversions(
        self, scan: DuckDBPyRelation, conversions: Mapping[str, Conversion]
    ) -> tuple[DuckDBPyRelation, dict[str, Expression]]:
        values = {name: column.text.cast(column.type) for name, column in conversions.items()}
        needed = [
            replace(column, name=name)
            for name, column in conversions.items()
            if column.type != VARCHAR and self.usage.needs(name)
        ]
        limits = self.query.limits
        if len(needed) <= min(SEPARATE_COLUMNS_MAX, limits.memory_bytes // limits.threads // SEPARATE_COLUMN_BYTES):
            casts = {f"read#cast{number}": column for number, column in enumerate(needed)}
            scan = scan.select(
                StarExpression(), *(column.text.try_cast(column.type).alias(slot) for slot, column in casts.items())
            )
            return scan, values | {
                column.name: column.build_checked_cast(cast=col(slot)) for slot, column in casts.items()
            }
        lists = {f"read#batch{number}": batch for number, batch in enumerate(group_conversions(needed))}
        for name, batch in lists.items():
            values |= {column.name: call("list_extract", col(name), slot) for slot, column in enumerate(batch, 1)}
        return scan.select(
            StarExpression(), *(build_checked_casts(batch).alias(name) for name, batch in lists.items())
        ), values


def sample_mismatch_error(file: File, what: str) -> DwError:
    message = f"{file.path} differs from the sampled files in {what}"
    return Failure.INVALID_FILE.error(message, hint="set union_by_name => true to combine the columns of all files")


def unique_names(names: Iterable[str]) -> list[str]:
    """Numbers repeated names as DuckDB does: a, a_1, a_2."""
    counts: dict[str, int] = {}
    unique = []
    for name in names:
        candidate = name
        while candidate.lower() in counts:
            counts[name.lower()] += 1
            candidate = f"{name}_{counts[name.lower()]}"
        counts[candidate.lower()] = 0
        unique.append(candidate)
    return unique


def _union(parts: Sequence[DuckDBPyRelation]) -> DuckDBPyRelation:
    """Builds a balanced tree of unions, because each union rebinds its whole subtree."""
    half = len(parts) // 2
    return _union(parts[:half]).union(_union(parts[half:])) if half else parts[0]
