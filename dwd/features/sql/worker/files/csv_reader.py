"""Creates DuckDB views over CSV files.

DuckDB's auto-detection is off. This package detects the dialect and the column types itself. DuckDB only splits the
rows into text fields, which the expressions from `conversion` then convert.
"""

import re
import unicodedata
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import lru_cache, partial
from itertools import chain, zip_longest

from duckdb import DuckDBPyRelation, col
from duckdb.sqltypes import DOUBLE, VARCHAR

from dwd.base.units import KIB, MIB
from dwd.features.sql.core.catalogue import File
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.worker.files.compression import CHUNK_BYTES
from dwd.features.sql.worker.files.conversion import Conversion, build_readable_filter, notations_for
from dwd.features.sql.worker.files.csv_layout import HEAD_ROWS, Head, Layout, detect_layout
from dwd.features.sql.worker.files.csv_lines import (
    LINE_BYTES_MAX,
    Dialect,
    LineNormalizer,
    reject_repeated_header,
    reject_totals_row,
)
from dwd.features.sql.worker.files.expressions import call, case_when, error_expression, expression
from dwd.features.sql.worker.files.inference import Candidates, NumbersAsText, VersionNumbers, common_type
from dwd.features.sql.worker.files.notations import (
    BOOLEANS,
    DATES_WITH_NAMES,
    NUMBERS,
    SIGNED_FRACTION,
    SYMMETRIC_DATES,
    Notation,
    temporal_notations,
)
from dwd.features.sql.worker.files.source import Source, sample_mismatch_error, unique_names

HEAD_BYTES_MAX = 4 * MIB
REPEATED_HEADER_BYTES_MAX = 16 * KIB
PRUNED_SAMPLE_FILES = 10
DEFERRED_VALUES_MAX = 250_000
BUFFER_LINES = 4
"""The total size of DuckDB's read buffers, as a multiple of the maximum line size.

Each CSV layout in a set of files needs its own scan, and each scan keeps a buffer. The total is therefore divided among
the scans.
"""
_EMPTY = Layout(dialect=Dialect(delimiter=",", quote='"', escape='"', comment=""), width=1, header=())
_SHORT_DOTTED_DATES = (("%d.%m.%y",), ("%m.%d.%y",), ("%y.%m.%d",))
_normalizer = lru_cache(maxsize=16)(LineNormalizer)


def bind_csv(source: Source) -> Collection[str]:
    """Creates the view for a set of CSV files, and returns their columns. Raises sql.invalid_file or invalid_read."""
    groups = _group_files(source)
    names: dict[str, str] = {}
    for group in groups:
        if names and not source.options.get("union_by_name") and not names.keys() & group.columns.keys():
            message = f"{groups[0].first.path} and {group.first.path} have no column in common"
            raise Failure.INVALID_FILE.error(message, hint="set header and names, or set union_by_name => true")
        names |= {name.lower(): name for name in group.names if name.lower() not in names}
        group.resolve_decimal_separators()
        group.mark_possible_versions()
    if unknown := groups[0].declared.keys() - names.keys():
        message = f"{groups[0].first.path} has no column {min(unknown)!r}"
        raise Failure.INVALID_READ.error(
            message, hint=f"valid columns for the types option: {', '.join(names.values())}"
        )
    types = {
        name: common_type(part.columns[key] for part in groups if key in part.columns) for key, name in names.items()
    }
    source.create_union_view([group.build_relation(number, len(groups), types) for number, group in enumerate(groups)])
    return names


def _group_files(source: Source) -> list[_Group]:
    """Groups the files by layout. Examines a sample first, and then all files unless the sample has a single layout."""
    groups: dict[Layout, _Group] = {}
    heads: dict[File, Head | None] = {}
    for files in (source.sample(when_pruned=PRUNED_SAMPLE_FILES), source.files):
        for file in (file for file in files if file not in heads):
            head, chunks = _open_file(source, file)
            heads[file] = head
            if head:
                if head.layout not in groups:
                    groups[head.layout] = _Group(source, head.layout, head.newline, file)
                if head.notice:
                    source.query.add_notice(head.notice)
                groups[head.layout].add_file_sample(file, head, chunks)
        if len(groups) == 1:
            break
    _require_certain_headers(source, [head for head in heads.values() if head])
    result = list(groups.values()) or [_Group(source, _EMPTY, b"\n", source.files[0])]
    usual = next((head for head in heads.values() if head and head.layout.header and head.prefix.endswith(b"\n")), None)
    for file in source.files:
        head = heads.get(file, usual)
        (groups[head.layout] if head else result[0]).files[file] = head
    return result


def _require_certain_headers(source: Source, heads: Sequence[Head]) -> None:
    """Raises sql.invalid_file for a header that could be data.

    The header is certain if another file shows it to be one, or if the query uses one of its names.
    """
    certain = {head.layout.header for head in heads if not head.doubt}
    for head in heads:
        header = head.layout.header
        if head.doubt and header not in certain and source.usage.named.isdisjoint(map(str.lower, header)):
            raise head.doubt


def _open_file(source: Source, file: File, known: Head | None = None) -> tuple[Head | None, Iterator[bytes]]:
    """Returns a file's detected `Head`, and the text below its header.

    Detection is skipped if the file starts with `known.prefix`. The returned `Head` is then `known`.
    """
    chunks, data = _skip_lines(source.read_text(file), source.options.get("skip", 0)), b""
    head, bytes_max = None, max(HEAD_BYTES_MAX, source.options.get("max_line_size", 0))
    for chunk in chunks:
        data += chunk
        if known and data.startswith(known.prefix):
            head = known
            break
        if len(data) >= bytes_max or data.count(b"\n") > HEAD_ROWS:
            whole_lines = data[: data.rfind(b"\n") + 1 or data.rfind(b"\r") + 1 or None]
            if head := detect_layout(whole_lines, file.path, source.options):
                break
            if len(data) >= bytes_max:
                raise Failure.INVALID_FILE.error(
                    f"{file.path} starts with too many empty lines", hint="set the skip option"
                )
    head = head or detect_layout(data.removesuffix(b"\x1a"), file.path, source.options)
    return head, chain([data[len(head.prefix) if head else 0 :]], chunks)


def _skip_lines(chunks: Iterator[bytes], count: int) -> Iterator[bytes]:
    held = b""
    while count and (chunk := next(chunks, None)) is not None:
        lines = (held + chunk).splitlines(keepends=True)
        last = lines.pop() if lines and not lines[-1].endswith(b"\n") else b""
        if len(lines) >= count:
            yield b"".join(lines[count:]) + last
        count, held = max(0, count - len(lines)), last[-1:]
    yield from chunks


class _Group:
    """The CSV files that share a dialect, column count and header (a `Layout`). One scan reads them all."""

    def __init__(self, source: Source, layout: Layout, newline: bytes, first: File) -> None:
        self._source, self._layout, self._newline, self.first = source, layout, newline, first
        options = self._options = source.options
        self.files: dict[File, Head | None] = {}
        self._line_bytes_max: int = max(LINE_BYTES_MAX, options.get("max_line_size", 0))
        self._keeps_header = layout.width == 1 and bool(layout.header)
        self.names = _name_columns(source, layout)
        declared = {**options.get("columns", {}), **options.get("types", {})}
        self.declared = {name.lower(): source.parse_type(kind) for name, kind in declared.items()}
        numbers = [form for form in NUMBERS if form.decimal in {"", options.get("decimal_separator", form.decimal)}]
        symmetric = () if "dateformat" in options else SYMMETRIC_DATES
        temporal = [*temporal_notations(options, "-/."), *DATES_WITH_NAMES]
        stated_first = sorted((*BOOLEANS, *numbers, *symmetric, *temporal), key=_rank_notation)
        any_type = () if options.get("all_varchar") else stated_first
        self.columns = {
            key: Candidates(notations_for(self.declared[key], numbers, temporal) if key in self.declared else any_type)
            for key in map(str.lower, self.names)
        }
        self._sorted_positions = source.usage.sorted_positions(source.name)
        inferred = self.columns.keys() - self.declared.keys() if any_type else set()
        self._versions = {key: VersionNumbers() for key in inferred if "decimal_separator" not in options}
        # The position of a column is known only when all files are sampled.
        ordered = inferred if self._sorted_positions else filter(source.usage.depends_on_order, inferred)
        self._ordered = {key: NumbersAsText((*numbers, *temporal), source.query.connection) for key in ordered}
        for position, key in enumerate(self.columns, 1):
            # Queries that need no number get +1.5 as text, with its sign.
            needs_number = key in inferred and (
                position in self._sorted_positions or source.usage.depends_on_order(key)
            )
            if needs_number and options.get("decimal_separator", ".") == ".":
                self.columns[key] = Candidates((*any_type, SIGNED_FRACTION))

    def add_file_sample(self, file: File, head: Head, chunks: Iterator[bytes]) -> None:
        """Reads the first rows of a file, and uses their values to narrow each column's possible types."""
        count = size = 0
        width, nulls = self._layout.width, set(self._options.get("nullstr", ()))
        least = 1 if self._options.get("null_padding") else width
        cut = self._options.get("strict_mode") is False
        for block in self._read_blocks(file, head, chunks):
            parsed = self._layout.dialect.rows(block.decode(errors="replace"))
            rows = [
                row for _, row in parsed if len(row) == width or (len(row) >= least and (cut or not any(row[width:])))
            ]
            for key, values in zip(self.columns, zip_longest(*rows, fillvalue=""), strict=False):
                texts = set(values) - nulls
                self.columns[key].add_samples(texts, self._source.query.connection)
                if key in self._versions:
                    self._versions[key].add_samples(texts)
                if key in self._ordered:
                    self._ordered[key].add_samples(
                        texts, DEFERRED_VALUES_MAX // width if self.columns[key].notations else 0
                    )
            count, size = count + len(rows), size + len(block)
            if self._source.is_sample_complete(count, size):
                break

    def resolve_decimal_separators(self) -> None:
        """Decides whether the separator in 1.234 or 1,234 marks decimals or thousands.

        Other columns can confirm that it marks decimals. They never prove that it marks thousands, because a file may
        have coordinates like 50.735 beside prices like 2,50. Only a file with commas between its fields, and with
        decimal points, has no other use for the comma in 1,234.
        """
        if "decimal_separator" in self._options:
            return
        delimiter = self._layout.dialect.delimiter
        lists = {key for key, column in self.columns.items() if delimiter == "," and _may_be_comma_lists(column)}
        decided = (column.decimals for key, column in self.columns.items() if key not in lists)
        shown = {mark for decimals in decided if len(decimals) == 1 for mark in decimals}
        for position, (key, candidates) in enumerate(self.columns.items(), 1):
            best = candidates.choose_notation()
            if key in lists:
                self._leave_undecided(key, position, "could be a number with a decimal comma or a list")
            elif best and len(candidates.decimals) > 1:
                why = "is among numbers whose separator could mark decimals or thousands"
                if shown == {best.decimal} or (shown == {"."} and delimiter == ","):
                    candidates.set_decimal_separator(min(shown))
                elif best.decimal == "." and not shown and delimiter != ";":
                    candidates.set_decimal_separator(".")
                elif best.decimal == ",":
                    self._leave_undecided(key, position, why)
                else:
                    candidates.mark_ambiguous(why)

    def mark_possible_versions(self) -> None:
        """Keeps values like 22.04.01 from being read as dates, and 1.10 as a number, because they may be versions."""
        for position, (key, candidates) in enumerate(self.columns.items(), 1):
            if not (best := candidates.choose_notation()):
                continue
            if best.doubt and "dateformat" not in self._options and best.formats in _SHORT_DOTTED_DATES:
                self._leave_undecided(key, position, best.doubt, option="dateformat")
            elif key in self._versions and (example := self._versions[key].find_example()):
                candidates.mark_ambiguous(f"is among values like {example} that could be numbers or versions")

    def _leave_undecided(self, key: str, position: int, why: str, option: str = "decimal_separator") -> None:
        """Handles a column whose values could be read in more than one way.

        If the user declared the column's type, or the query sorts it or computes with it, its values are rejected as
        ambiguous. Otherwise the column stays text, and the user gets a notice.
        """
        if key in self.declared or position in self._sorted_positions or self._source.usage.depends_on_order(key):
            self.columns[key].mark_ambiguous(why)
        else:
            self.columns[key].keep_as_text()
            self._add_column_notice(self.names[position - 1], f"is read as text; set the {option} option to convert it")

    def _add_column_notice(self, name: str, text: str) -> None:
        if self._source.usage.needs(name):
            self._source.query.add_notice(f"column {name!r} of {self.first.path} {text}")

    def build_relation(self, number: int, scans: int, types: Mapping[str, str]) -> DuckDBPyRelation:
        source, dialect = self._source, self._layout.dialect
        fields = {key: f"read#field{index}" for index, key in enumerate(self.columns)}
        options = {
            "auto_detect": False,
            "header": self._keeps_header,
            "buffer_size": self._line_bytes_max * max(1, BUFFER_LINES // scans) + 2 * CHUNK_BYTES,
            "max_line_size": self._options.get("max_line_size", LINE_BYTES_MAX),
            "compression": "zstd",
            "columns": dict.fromkeys(fields.values(), "VARCHAR"),
            "delim": dialect.delimiter,
            "quote": dialect.quote,
            "escape": dialect.escape,
            "comment": dialect.comment,
            "new_line": r"\n" if self._newline == b"\n" else r"\r\n",
            "parallel": not self._options.get("null_padding"),  # or DuckDB refuses line ends between quotes
            **source.pick_options("ignore_errors", "null_padding", "nullstr", "strict_mode"),
        }
        urls = [source.query.files.add(file, partial(self._read_content, file)) for file in self.files]
        scan = source.scan(number, "read_csv", urls, options)
        conversions = [
            self._build_conversion(name, types[name], fields.get(name.lower()), index)
            for index, name in enumerate(types, 1)
        ]
        if self._options.get("ignore_errors"):
            scan = scan.filter(build_readable_filter(conversions))
        return source.project(scan, {conversion.name: conversion for conversion in conversions})

    def _build_conversion(self, name: str, kind: str, field: str | None, position: int) -> Conversion:
        declared, candidates = self.declared.get(name.lower()), self.columns.get(name.lower(), Candidates(()))
        text = col(field) if field else expression(None).cast(VARCHAR)
        if self._layout.spaced:
            text = call("regexp_replace", text, "^ ", "")
            text = case_when(call("list_contains", self._options.get("nullstr", [""]), text), None, text)
        is_ordered = position in self._sorted_positions or self._source.usage.depends_on_order(name)
        if kind == "VARCHAR" and is_ordered and (ordered := self._ordered.get(name.lower())):
            ordered.require_plain_text(self.first.path, name, self._options.get("nullstr", [""]))
            if candidates.empty:
                hint = "set sample_size => -1 to infer the types from all rows, or specify them with the types option"
                failure = error_expression(f"column {name!r}", text, "is empty in the sampled rows", hint)
                text = case_when(text.try_cast(DOUBLE).isnotnull(), failure, text)
        notation = candidates.choose_notation(kind) if declared is None else candidates.choose_declared_notation()
        return Conversion(
            name=name,
            text=text,
            type=self._source.parse_type(kind) if declared is None else declared,
            notation=notation,
            option="types",
            declared=declared is not None,
        )

    def _read_content(self, file: File) -> Iterator[bytes]:
        head, chunks = _open_file(self._source, file, self.files[file])
        if head is None:
            return
        if head.layout != self._layout:
            raise sample_mismatch_error(file, "its header or its dialect")
        if head.layout.width > 1:  # with one column, an empty line is a NULL
            yield self._newline * (self._options.get("skip", 0) + head.lines)
        elif self._keeps_header:
            yield b"header" + self._newline
        blocks = self._read_blocks(file, head, chunks)
        if head.header_line and not head.distinct and "keep_repeated_headers" not in self._options:
            blocks = reject_repeated_header(blocks, head.header_line + self._newline, file.path)
        if "keep_totals" not in self._options:
            blocks = reject_totals_row(blocks, self._layout.dialect, file.path)
        yield from blocks

    def _read_blocks(self, file: File, head: Head, chunks: Iterator[bytes]) -> Iterator[bytes]:
        keep = self._options.get("keep_repeated_headers", not head.distinct)
        normalizer = _normalizer(
            self._layout.dialect,
            self._newline,
            header=head.header_line if not keep and len(head.header_line) <= REPEATED_HEADER_BYTES_MAX else b"",
            keep_empty=self._layout.width == 1 or self._options.get("keep_empty_rows", False),
            keep_totals=self._options.get("keep_totals", True),
        )
        lenient = self._options.get("ignore_errors", False)
        notice = (
            f"empty rows or repeated headers of {file.path} are skipped; see keep_empty_rows and keep_repeated_headers"
        )
        stated = self._options.keys() & {"keep_empty_rows", "keep_repeated_headers", "keep_totals"}
        on_skip = None if stated else partial(self._source.query.add_notice, notice)
        return normalizer.normalize_blocks(chunks, file.path, self._line_bytes_max, lenient=lenient, on_skip=on_skip)


def _rank_notation(notation: Notation) -> tuple[bool, bool]:
    """Returns a sort key that puts explicitly configured formats first, and regional dates last."""
    return bool(notation.pattern), bool(notation.formats)


def _may_be_comma_lists(column: Candidates) -> bool:
    best = column.choose_notation()
    return column.decimals == {","} and best is not None and not best.grouping


def _name_columns(source: Source, layout: Layout) -> list[str]:
    given = list(source.options.get("columns") or source.options.get("names", ()))
    header = _normalize_names(source, layout.header) if source.options.get("normalize_names") else layout.header
    names = [*given, *header[len(given) :]]
    names += [""] * (layout.width - len(names))
    digits = len(str(len(names) - 1))
    return unique_names(name or f"column{index:0{digits}}" for index, name in enumerate(names))


def _normalize_names(source: Source, names: Sequence[str]) -> list[str]:
    """Returns names that need no quotes, as DuckDB's option normalize_names does."""
    result = source.query.connection.execute(
        "SELECT keyword_name FROM duckdb_keywords() WHERE keyword_category IN ('reserved', 'unreserved')"
    )
    keywords = {word for (word,) in result.fetchall()}
    plain = (re.sub(r"[^\w\s]", "", unicodedata.normalize("NFKD", name), flags=re.ASCII) for name in names)
    words = ("_".join(text.lower().split()) or (name and "_") for text, name in zip(plain, names, strict=True))
    return [f"_{word}" if word in keywords or word[:1].isdigit() else word for word in words]
