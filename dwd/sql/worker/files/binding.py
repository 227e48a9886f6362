"""Makes a view of DuckDB for each `read(...)` and each of our views that a statement names.

Invariant: paths and options reach DuckDB as values. A view cannot hold a parameter, so it reads them from a variable.
"""

from __future__ import annotations

from collections.abc import Sequence

from dwd.base.sql_text import identifier
from dwd.sql.core.catalogue import File
from dwd.sql.core.errors import Failure
from dwd.sql.core.formats import Format, format_named, format_of
from dwd.sql.guard.checked import Checked, Read
from dwd.sql.worker.files.damage import compression_of
from dwd.sql.worker.files.options import checked_options
from dwd.sql.worker.query import Query

_FORMAT_HINT = "match one kind of file, or say format => 'parquet', 'csv' or 'json'"


def bind_files(query: Query, checked: Checked) -> None:
    """Finds the files, and reads none of them. Raises sql.invalid_read."""
    named = [
        Read(name=one.name, patterns=(one.pattern,), options={"format": one.format}, position=0)
        for one in checked.views
    ]
    reads = [*checked.reads, *named]
    patterns = dict.fromkeys(pattern for read in reads for pattern in read.patterns)
    found = {pattern: query.daemon.find(pattern) for pattern in patterns}
    for read in reads:
        files = list(dict.fromkeys(file for pattern in read.patterns for file in found[pattern]))
        form = _format(read, files)
        options = checked_options(form, read.options, read.position)
        said = "none" if form is Format.PARQUET else str(options.get("compression", "auto"))
        # DuckDB refuses gzip of zero bytes, which Spark and Hadoop leave for empty partitions.
        if filled := [file for file in files if file.size or not compression_of(file.path, said)]:
            files = filled
        else:
            files, options = files[:1], {**options, "compression": "uncompressed"}
        arguments = {"paths": [query.files.add(file, compression_of(file.path, said)) for file in files], **options}
        query.connection.execute(f"SET VARIABLE {identifier(read.name)} = ?", [arguments])
        view, reader = identifier(read.name), identifier(f"read_{form}")
        given = "".join(f", {identifier(name)} => (${view}).{identifier(name)}" for name in options)
        # Without defer_binding DuckDB would read the files' heads here, and again for the statement.
        query.connection.execute(
            f"CREATE TEMP VIEW {view} WITH (defer_binding) AS FROM {reader}((${view}).paths{given})"
        )


def _format(read: Read, files: Sequence[File]) -> Format:
    """Returns what the option says, or else what all keys say."""
    if not files:
        raise Failure.INVALID_READ.error("read() needs at least one pattern", position=read.position)
    if "format" in read.options:
        said = format_named(str(read.options["format"]))
        if said is None:
            raise Failure.INVALID_READ.error("there is no such format", hint=_FORMAT_HINT, position=read.position)
        return said
    examples = {format_of(file.path): file.path for file in files}
    form, *others = examples
    if form is not None and not others:
        return form
    if None in examples:
        message = f"the key of {examples[None]} does not tell its format"
    else:
        message = f"{examples[form]} and {examples[others[0]]} have different formats"
    raise Failure.INVALID_READ.error(message, hint=_FORMAT_HINT, position=read.position)
