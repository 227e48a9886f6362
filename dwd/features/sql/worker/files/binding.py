"""Creates a DuckDB view for each `read(...)` call and each stored view in a statement."""

import re
from collections.abc import Callable, Collection, Sequence
from dataclasses import replace

from duckdb import col

from dwd.base.sql_text import quote_identifier
from dwd.features.sql.core.catalogue import File
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.formats import Format, format_of, parse_format
from dwd.features.sql.core.read_options import validate_read_options
from dwd.features.sql.guard.checked import Checked, Read
from dwd.features.sql.guard.reads import URL_READ
from dwd.features.sql.worker.files.csv_reader import bind_csv
from dwd.features.sql.worker.files.expressions import expression
from dwd.features.sql.worker.files.json_reader import bind_json
from dwd.features.sql.worker.files.parquet_reader import bind_parquet
from dwd.features.sql.worker.files.partitions import parse_folders
from dwd.features.sql.worker.files.source import Source
from dwd.features.sql.worker.files.usage import Usage
from dwd.features.sql.worker.query import Query

COMPARED_FILES, COMPARED_ROWS = 3, 2_048
"""How much of a column is compared with the partition of the same name."""
_Binder = Callable[[Source], Collection[str]]
_BINDERS: dict[Format, _Binder] = {Format.CSV: bind_csv, Format.JSON: bind_json, Format.PARQUET: bind_parquet}
_HIDDEN = re.compile(r"/\.|/_[^/=]*/")
"""Finds names like `.ipynb_checkpoints` and folders like `_old`, which often hold copies of other files."""
_FORMAT_HINT = "match only one file format, or set format => 'parquet', 'csv' or 'json'"


def options_hint(checked: Checked) -> str:
    """Returns a hint on setting options for views and URLs, which take none in the query text."""
    hints = ["to set options on a view, use `dwctl sql table create --replace --option`"] if checked.views else []
    if any(read.name.startswith(URL_READ) for read in checked.reads):
        hints.append("to set options on a URL, use read('s3://bucket/key', option => value)")
    return "; ".join(hints)


def bind_files(query: Query, checked: Checked) -> bool:
    """Finds the statement's files and creates their views. Raises sql.invalid_read or sql.invalid_file.

    The columns of each view are inferred from a sample of its files. Returns whether any sample may have omitted files.
    """
    named = [
        Read(
            name=view.name, patterns=(view.pattern,), options={"format": view.format, **dict(view.options)}, position=0
        )
        for view in checked.views
    ]
    reads = [*checked.reads, *named]
    patterns = dict.fromkeys(pattern for read in reads for pattern in read.patterns)
    by_pattern = {pattern: query.daemon.find(pattern) for pattern in patterns}
    for pattern, matches in by_pattern.items():
        hidden = next((file.path for file in matches if _HIDDEN.search(file.path)), None)
        if hidden and not _HIDDEN.search(pattern):
            query.add_notice(f"the pattern also matches hidden files such as {hidden}; [!._]* excludes such names")
    usage, sampled = Usage(checked.text), False
    for read in reads:
        files = list(dict.fromkeys(file for pattern in read.patterns for file in by_pattern[pattern]))
        form = _detect_format(read, files)
        options = validate_read_options(form, read.options, read.position)
        if form is Format.PARQUET and not options.pop("ignore_table_log", False):
            _reject_table_format_files(read, files)
        source = Source(
            query=query,
            name=read.name,
            files=[file for file in files if file.size] or files[:1],  # Spark and Hadoop leave empty parts
            options=options,
            usage=usage,
        )
        columns = set(map(str.lower, _BINDERS[form](source)))
        for key in () if "hive_partitioning" in options else source.partitions:
            if key.lower() in columns and usage.needs(key):
                _require_same_as_folders(source, _BINDERS[form], key)
        sampled |= len(source.sample(when_pruned=1)) < len(source.files)
    return sampled


def _require_same_as_folders(source: Source, bind: _Binder, key: str) -> None:
    """Raises sql.invalid_file if the files' column `key` differs from the partition that hides it.

    Some writers repeat the partition in each row. Only a sample is compared, because a check of every row would keep
    DuckDB from skipping partitions.
    """
    sample = source.sample(when_pruned=COMPARED_FILES)
    types = {name: kind for name, kind in source.options.get("types", {}).items() if name.lower() == key.lower()}
    options = {**source.options, "hive_partitioning": False, "sample_size": COMPARED_ROWS, "types": types}
    for index in sorted({step * (len(sample) - 1) // (COMPARED_FILES - 1) for step in range(COMPARED_FILES)}):
        file, name = sample[index], f"{source.name}#own{index}"
        own = replace(source, name=name, files=[file], options=options, usage=Usage(f"SELECT {quote_identifier(key)}"))
        if key.lower() not in map(str.lower, bind(own)):
            continue
        rows = source.query.connection.sql(f"FROM {quote_identifier(name)}")
        rows = rows.select(col(key).alias("own")).limit(COMPARED_ROWS)
        folder = expression(parse_folders(file)[key]).try_cast(rows.types[0])
        if rows.filter(col("own").isnotnull() & (folder.isnull() | (col("own") != folder))).limit(1).fetchall():
            raise Failure.INVALID_FILE.error(
                f"column {key!r} of {file.path} differs from the folder of the same name",
                hint="set hive_partitioning => false to read the column, or hive_partitioning => true for the folder",
            )


def _reject_table_format_files(read: Read, files: Sequence[File]) -> None:
    for file in files:
        if file.table:
            message = f"{file.path} belongs to {file.table}, whose files also contain deleted and outdated rows"
            hint = (
                "read the table over S3 with its own library, or list its current files by name; set "
                "ignore_table_log => true to read all files anyway"
            )
            raise Failure.INVALID_READ.error(message, hint=hint, position=read.position)


def _detect_format(read: Read, files: Sequence[File]) -> Format:
    """Returns the format from the `format` option, or else infers it from the keys."""
    if not files:
        raise Failure.INVALID_READ.error("read() needs at least one pattern", position=read.position)
    if "format" in read.options:
        requested = parse_format(str(read.options["format"]))
        if requested is None:
            raise Failure.INVALID_READ.error("unknown format", hint=_FORMAT_HINT, position=read.position)
        return requested
    examples = {format_of(file.path): file.path for file in files}
    form, *others = examples
    if form is not None and not others:
        return form
    if None in examples:
        message = f"cannot infer the format from the key of {examples[None]}"
    else:
        message = f"{examples[form]} and {examples[others[0]]} have different formats"
    raise Failure.INVALID_READ.error(message, hint=_FORMAT_HINT, position=read.position)
