"""Prints a query result as it arrives, in the requested output format.

Invariants: only the YAML format holds a whole result in memory. Numbers keep all their digits. If a query fails after
some rows were printed, the output is left malformed, so that it cannot pass for a complete result.
"""

import json
import re
import sys
from collections.abc import Sequence
from decimal import Decimal
from typing import Any

from dwctl import forms
from dwctl.invocation import Form
from dwctl.output import Output, print_bytes, print_csv, print_exact
from dwctl.session import as_document
from dwctl.tables import Column, table
from dwd.base.escaping import escape_invisible, escape_json_text
from dwd.base.formats.arrow_streams import BROKEN_END
lazy from dwd.pb.admin.v1 import sql_pb2

NULL = "NULL"
INCOMPLETE = "error: the result is not complete\n"
TABLE_ROWS_MAX = 1_000
"""The maximum number of rows in one table. On a terminal, a longer result is split into several tables."""
_NUMBER = re.compile(r"U?(TINY|SMALL|BIG|HUGE)INT|U?INTEGER|BIGNUM|FLOAT|DOUBLE|DECIMAL\([\d, ]+\)")


class Printer:
    """The base class for output formats. `encoding` is the row encoding to request from the node."""

    encoding = "json"
    _broken_end = ""

    def __init__(self, sink: Output) -> None:
        self._sink = sink
        self._begun = False
        self._columns: Sequence[sql_pb2.SqlColumn] = ()

    def begin(self, columns: Sequence[sql_pb2.SqlColumn]) -> None:
        self._columns = columns

    def add(self, data: bytes) -> None:
        """Handles the next chunk of encoded rows."""

    def end(self, summary: sql_pb2.QuerySummary) -> None:
        """Finishes the output. It is called only if the result is complete."""

    def break_off(self) -> None:
        """Aborts the output.

        Any partial output is left malformed, so that consumers that ignore the exit code still notice the failure.
        """
        if self._begun and not sys.stdout.isatty():
            print_exact(self._broken_end, end="")


def create_printer(sink: Output, *, arrow: bool, plan: bool) -> Printer:
    if plan:
        return _Plan(sink)
    if arrow:
        return _Arrow(sink)
    return {Form.CSV: _Csv, Form.JSON: _Json, Form.YAML: _Yaml}.get(sink.form, _Table)(sink)


class _Arrow(Printer):
    encoding = "arrow"

    def add(self, data: bytes) -> None:
        """Prints a chunk of the Arrow stream."""
        print_bytes([data])

    def break_off(self) -> None:
        """Ends the Arrow stream with a marker that shows it is incomplete."""
        print_bytes([BROKEN_END])


class _Plan(Printer):
    def end(self, summary: sql_pb2.QuerySummary) -> None:
        """Prints the query plan. If the output format is machine-readable, prints the whole summary instead."""
        if self._sink.as_json:
            self._sink.print_result({"summary": as_document(summary)}, "")
        else:
            print_exact("\n".join(map(escape_invisible, summary.plan.splitlines())))


class _Lines(Printer):
    """A printer that reassembles the received chunks into complete lines before it handles them."""

    def __init__(self, sink: Output) -> None:
        super().__init__(sink)
        self._unfinished: list[bytes] = []

    def add(self, data: bytes) -> None:
        """Passes complete lines to `_add_lines`, and buffers the rest."""
        whole, end, rest = data.rpartition(b"\n")
        if end:
            lines, self._unfinished = b"".join((*self._unfinished, whole, end)), []
            self._add_lines(lines.decode(errors="replace"))
        self._unfinished.append(rest)

    def _add_lines(self, lines: str) -> None:
        """Prints the lines, escaped if the output is a terminal."""
        self._begun = True
        print_exact(escape_json_text(lines) if sys.stdout.isatty() else lines, end="")


class _Csv(_Lines):
    encoding = "csv"
    _broken_end = f'"{INCOMPLETE}'  # a quote that never closes

    def __init__(self, sink: Output) -> None:
        super().__init__(sink)
        self._lines: list[str] = []
        self._quotes = 0

    def _add_lines(self, lines: str) -> None:
        """Prints complete CSV records. Lines that end inside a quoted cell are buffered until the quote closes."""
        self._lines.append(lines)
        self._quotes += lines.count('"')
        if self._quotes % 2 == 0:
            print_csv("".join(self._lines))
            self._lines, self._begun = [], True


class _Json(_Lines):
    """Prints one JSON document on a single line, without parsing the rows."""

    def end(self, summary: sql_pb2.QuerySummary) -> None:
        """Closes the array of rows, and ends the document with the summary."""
        opening = "" if self._begun else self._format_document_start()
        print_exact(f'{opening}], "summary": {json.dumps(as_document(summary))}}}')

    def _add_lines(self, lines: str) -> None:
        """Prints the lines as elements of the array of rows, and opens the document on the first call."""
        super()._add_lines((", " if self._begun else self._format_document_start()) + lines[:-1].replace("\n", ", "))

    def _format_document_start(self) -> str:
        head = forms.json_line({"columns": [as_document(column) for column in self._columns]})
        return f'{head[:-1]}, "rows": ['


class _Yaml(_Lines):
    def __init__(self, sink: Output) -> None:
        super().__init__(sink)
        self._rows: list[Any] = []

    def end(self, summary: sql_pb2.QuerySummary) -> None:
        """Prints the columns, the buffered rows and the summary as one YAML document."""
        columns = [as_document(column) for column in self._columns]
        print_exact(forms.yaml_text({"columns": columns, "rows": self._rows, "summary": as_document(summary)}))

    def _add_lines(self, lines: str) -> None:
        """Parses the rows, and buffers them until `end`."""
        self._rows += (json.loads(line, parse_float=_parse_exact_number) for line in lines[:-1].split("\n"))


def _parse_exact_number(digits: str) -> float | Decimal:
    return float(digits) if Decimal(repr(float(digits))) == Decimal(digits) else Decimal(digits)


class _Table(_Lines):
    """Prints aligned columns on a terminal and tab-separated values in a pipe. --quiet omits the header."""

    _broken_end = INCOMPLETE

    def __init__(self, sink: Output) -> None:
        super().__init__(sink)
        self._rows: list[list[str]] = []

    def end(self, summary: sql_pb2.QuerySummary) -> None:  # noqa: ARG002 - the footer tells it
        """Prints the remaining rows. In a pipe, an empty result still gets its header."""
        if self._rows or not (self._begun or self._sink.on_terminal):
            self._flush()

    def _add_lines(self, lines: str) -> None:
        """Buffers the rows, and prints them in batches of TABLE_ROWS_MAX."""
        for line in lines[:-1].split("\n"):
            self._rows.append(
                [_format_cell(value) for value in json.loads(line, parse_float=_Digits, parse_int=_Digits)]
            )
            if len(self._rows) == TABLE_ROWS_MAX:
                self._flush()

    def _flush(self) -> None:
        names = [escape_invisible(column.name) for column in self._columns]
        if self._sink.on_terminal:
            numbers = (_NUMBER.fullmatch(column.type) is not None for column in self._columns)
            columns = (Column(name=name, is_number=number) for name, number in zip(names, numbers, strict=True))
            self._sink.table(table("rows", columns, self._rows), {})
        elif rows := self._rows if self._begun or self._sink.as_json else [names, *self._rows]:
            print_exact("\n".join(map("\t".join, rows)))
        self._rows, self._begun = [], True


class _Digits(str):
    """A number kept as the exact text that the node sent."""

    __slots__ = ()


def _format_cell(value: object) -> str:
    """Formats a table cell. The string "NULL" is quoted to distinguish it from null. Nested strings are quoted too."""
    return escape_invisible(value if isinstance(value, str) and value != NULL else _format_value(value))


def _format_value(value: object) -> str:
    match value:
        case None:
            return NULL
        case _Digits():
            return value
        case list():
            return "[" + ", ".join(map(_format_value, value)) + "]"
        case dict():
            return "{" + ", ".join(f"{name}: {_format_value(inner)}" for name, inner in value.items()) + "}"
        case _:
            return json.dumps(value, ensure_ascii=False)
