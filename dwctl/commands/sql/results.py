"""Prints a result as it arrives, in the form that the command line chose.

Invariants: only YAML holds a whole result in memory. Numbers keep all their digits, except in YAML. The JSON of a
query that fails is never closed.
"""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Any

from dwctl import forms
from dwctl.invocation import Form
from dwctl.output import Output, print_bytes, print_exact
from dwctl.session import as_document
from dwctl.tables import Column, escaped, table

if TYPE_CHECKING:
    from dwd.pb.admin.v1 import sql_pb2

NULL = "NULL"
TABLE_ROWS_MAX = 1_000
"""A terminal gets a longer result as several tables."""
_NUMBER = re.compile(r"U?(TINY|SMALL|BIG|HUGE)INT|U?INTEGER|BIGNUM|FLOAT|DOUBLE|DECIMAL\([\d, ]+\)")
_STEERING = re.compile(rb"[\x00-\x08\x0b\x0c\x0e-\x1f\x7f]|\r(?!\n)|\xc2[\x80-\x9f]")
"""The control characters in UTF-8, but for tabs and the ends of lines."""


class Printer:
    """Writes the bytes of a result as they are."""

    def __init__(self, sink: Output, encoding: str = "json") -> None:
        self.encoding = encoding
        self._sink = sink
        self._columns: Sequence[sql_pb2.SqlColumn] = ()

    def begin(self, columns: Sequence[sql_pb2.SqlColumn]) -> None:
        self._columns = columns

    def add(self, data: bytes) -> None:
        print_bytes(data)

    def end(self, summary: sql_pb2.QuerySummary) -> None:
        """Is called only for a result that is complete."""


def printer_for(sink: Output, *, arrow: bool, plan: bool) -> Printer:
    if plan:
        return _Plan(sink)
    if arrow:
        return Printer(sink, "arrow")
    if sink.form is Form.CSV:
        return _Lines(sink, "csv")
    return {Form.JSON: _Json, Form.YAML: _Yaml}.get(sink.form, _Table)(sink)


class _Plan(Printer):
    def end(self, summary: sql_pb2.QuerySummary) -> None:
        if self._sink.as_json:
            self._sink.value({"summary": as_document(summary)}, "")
        else:
            print_exact("\n".join(map(escaped, summary.plan.splitlines())))


class _Lines(Printer):
    """Joins the pieces to whole lines."""

    def __init__(self, sink: Output, encoding: str = "json") -> None:
        super().__init__(sink, encoding)
        self._unfinished: list[bytes] = []

    def add(self, data: bytes) -> None:
        whole, end, rest = data.rpartition(b"\n")
        if end:
            lines, self._unfinished = b"".join((*self._unfinished, whole, end)), []
            self._add_lines(lines)
        self._unfinished.append(rest)

    def _add_lines(self, lines: bytes) -> None:
        print_bytes(_STEERING.sub(lambda found: b"\\u%04x" % found[0][-1], lines) if sys.stdout.isatty() else lines)


class _Json(_Lines):
    """One document on one line. Its rows are passed on unread."""

    _begun = False

    def end(self, summary: sql_pb2.QuerySummary) -> None:
        opening = b"" if self._begun else self._opening()
        print_bytes(opening + f'], "summary": {json.dumps(as_document(summary))}}}\n'.encode())

    def _add_lines(self, lines: bytes) -> None:
        super()._add_lines((b", " if self._begun else self._opening()) + lines[:-1].replace(b"\n", b", "))
        self._begun = True

    def _opening(self) -> bytes:
        head = forms.json_line({"columns": [as_document(column) for column in self._columns]})
        return f'{head[:-1]}, "rows": ['.encode()


class _Yaml(_Lines):
    def __init__(self, sink: Output) -> None:
        super().__init__(sink)
        self._rows: list[Any] = []

    def end(self, summary: sql_pb2.QuerySummary) -> None:
        columns = [as_document(column) for column in self._columns]
        self._sink.value({"columns": columns, "rows": self._rows, "summary": as_document(summary)}, "")

    def _add_lines(self, lines: bytes) -> None:
        self._rows += map(json.loads, lines.splitlines())


class _Table(_Lines):
    """Aligned on a terminal, and separated by tabs in a pipe. With --quiet there is no header."""

    def __init__(self, sink: Output) -> None:
        super().__init__(sink)
        self._rows: list[list[str]] = []
        self._begun = False

    def end(self, summary: sql_pb2.QuerySummary) -> None:  # noqa: ARG002 - the footer tells it
        if self._rows or not self._begun:
            self._flush()

    def _add_lines(self, lines: bytes) -> None:
        for line in lines.splitlines():
            self._rows.append([_cell(value) for value in json.loads(line, parse_float=_Digits, parse_int=_Digits)])
            if len(self._rows) == TABLE_ROWS_MAX:
                self._flush()

    def _flush(self) -> None:
        names = [escaped(column.name) for column in self._columns]
        if self._sink.on_terminal:
            numbers = (_NUMBER.fullmatch(column.type) is not None for column in self._columns)
            columns = (Column(name=name, is_number=number) for name, number in zip(names, numbers, strict=True))
            self._sink.table(table("rows", columns, self._rows), {})
        elif rows := self._rows if self._begun or self._sink.as_json else [names, *self._rows]:
            print_exact("\n".join(map("\t".join, rows)))
        self._rows, self._begun = [], True


class _Digits(str):
    """A number as the node wrote it."""

    __slots__ = ()


def _cell(value: object) -> str:
    """A text that could be taken for NULL stands in quotes, as texts do inside lists and structs."""
    return escaped(value if isinstance(value, str) and value != NULL else _written(value))


def _written(value: object) -> str:
    match value:
        case None:
            return NULL
        case _Digits():
            return value
        case list():
            return f"[{_joined(map(_written, value))}]"
        case dict():
            return f"{{{_joined(f'{name}: {_written(inner)}' for name, inner in value.items())}}}"
        case _:
            return json.dumps(value, ensure_ascii=False)


def _joined(parts: Iterable[str]) -> str:
    return ", ".join(parts)
