"""Prepared statements, and portals: statements with their values, whose rows a client takes in one go or in pieces.

The code that needs a query's answer is written as generators. They yield what the connection must do for them.
"""

from __future__ import annotations

from collections.abc import Generator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import TypeAlias, TypeVar

from dwd.sql.core.answers import Batch, Column, Head, Part, Summary
from dwd.sql.core.errors import Failure
from dwd.sql.core.statements import Dialect, Encoding, Mode, Statement, Value
from dwd.sql.postgres.core import backend
from dwd.sql.postgres.core.commands import Command, Verb
from dwd.sql.postgres.core.frontend import COLUMNS_MAX, spread
from dwd.sql.postgres.core.settings import DEFAULTS, SETTINGS, timeout_seconds
from dwd.sql.postgres.core.types import TEXT, type_of

ROWS_COUNTED_MAX = 5_000
"""Rows are counted on the event loop, so a large batch is cut in several steps."""


@dataclass(frozen=True, slots=True, eq=False)
class Run:
    """One run of a statement. To yield it asks for its next part, and the first time that starts it.

    The connection sends the part into the generator, or throws the query's error into it.
    """

    statement: Statement


@dataclass(frozen=True, slots=True)
class Stop:
    """Ends a run, whether it is complete or not."""

    run: Run


T = TypeVar("T")
Steps: TypeAlias = Generator[bytes | Run | Stop, Part | None, T]
"""Bytes are for the client."""


@dataclass(slots=True, kw_only=True)
class Prepared:
    text: str
    command: Command | None
    """It is None for a query."""
    oids: tuple[int, ...] = ()
    promised: tuple[int, ...] | None = None
    """The types of the columns, as the client was last told them. It may decode later results by these."""
    size: int = 0

    def describe(self, settings: Mapping[str, str]) -> Steps[None]:
        """Tells the parameters and the columns. The engine runs nothing for it."""
        if self.command is not None:
            head = Head(columns=_shown_columns(self.command))
        else:
            run = Run(self.statement(settings, Mode.DESCRIBE, {}, ()))
            head = yield from _head_of(run)
            while not isinstance((yield run), Summary):
                pass
            yield Stop(run)
        given = self.oids + (0,) * (len(head.parameters) - len(self.oids))
        # Text is as open as a literal: DuckDB converts it to the type that its place needs.
        self.oids = tuple(oid or TEXT.oid for oid in given)
        yield backend.parameter_description(self.oids)
        yield self.promise(head.columns, ())

    def promise(self, columns: Sequence[Column], binary: tuple[bool, ...]) -> bytes:
        """Returns the description of the columns, and remembers it."""
        description = backend.row_description(columns, spread(binary, len(columns))) if columns else backend.NO_DATA
        self.promised = _oids(columns)
        return description

    def statement(
        self, settings: Mapping[str, str], mode: Mode, values: Mapping[str, Value], binary: tuple[bool, ...]
    ) -> Statement:
        return Statement(
            text=self.text,
            parameters=values,
            dialect=Dialect.POSTGRES,
            mode=mode,
            encoding=Encoding.POSTGRES,
            binary_columns=binary,
            parameter_oids=self.oids,
            settings={name: value for name, value in settings.items() if value != DEFAULTS[name]},
            timeout_seconds=timeout_seconds(settings),
        )


@dataclass(slots=True, kw_only=True)
class Portal:
    """Its query starts at the first Describe or Execute, and runs once for both."""

    prepared: Prepared
    values: Mapping[str, Value] = field(default_factory=dict, repr=False)
    binary: tuple[bool, ...] = ()
    size: int = 0
    _columns: tuple[Column, ...] | None = None
    _run: Run | None = None
    _rows: bytes = b""
    _at: int = 0
    _left: int = 0
    """So many rows stand in `_rows` from `_at` on."""

    def describe(self, settings: Mapping[str, str]) -> Steps[bytes]:
        """Returns RowDescription or NoData."""
        return self.prepared.promise((yield from self._start(settings)), self.binary)

    def send_rows(self, settings: Mapping[str, str], rows_max: int) -> Steps[None]:
        """Sends all rows, or `rows_max` of them if that is not 0."""
        columns = yield from self._start(settings)
        spread(self.binary, len(columns))
        if self.prepared.promised not in {None, _oids(columns)}:
            hint = "prepare the statement again, and cast parameters whose types are open"
            raise Failure.NOT_SUPPORTED.error(
                "the types of the result differ from those that were described", hint=hint
            )
        sent = 0
        while (yield from self._has_rows()):
            count, end = self._left, len(self._rows)
            if rows_max and sent + count > rows_max:
                count = min(rows_max - sent, ROWS_COUNTED_MAX)
                end = backend.end_of_rows(self._rows, self._at, count)
            yield self._rows[self._at : end]
            self._at, self._left, sent = end, self._left - count, sent + count
            if rows_max and sent == rows_max:
                yield backend.SUSPENDED
                return
        yield backend.complete("SELECT", sent) if self.prepared.command is None else backend.complete(Verb.SHOW)

    def close(self) -> Steps[None]:
        run, self._run, self._rows, self._left = self._run, None, b"", 0
        if run is not None:
            yield Stop(run)

    def _start(self, settings: Mapping[str, str]) -> Steps[tuple[Column, ...]]:
        if self._columns is not None:
            return self._columns
        if (command := self.prepared.command) is None:
            self._run = Run(self.prepared.statement(settings, Mode.RUN, self.values, self.binary))
            self._columns = (yield from _head_of(self._run)).columns
        else:
            rows = _shown_rows(command, settings)
            self._columns, self._rows, self._left = _shown_columns(command), b"".join(rows), len(rows)
        return self._columns

    def _has_rows(self) -> Steps[bool]:
        while not self._left and self._run is not None:
            part = yield self._run
            if isinstance(part, Batch):
                self._rows, self._at, self._left = part.data, 0, part.rows
            elif isinstance(part, Summary):
                yield from self.close()
        return self._left > 0


def _head_of(run: Run) -> Steps[Head]:
    while not isinstance(part := (yield run), Head):
        pass
    if len(part.columns) > COLUMNS_MAX:
        yield Stop(run)
        raise Failure.TOO_LONG.error(f"a result has at most {COLUMNS_MAX} columns here", hint="select fewer")
    return part


def _oids(columns: Sequence[Column]) -> tuple[int, ...]:
    return tuple(type_of(column.type).oid for column in columns)


def _shown_columns(command: Command) -> tuple[Column, ...]:
    if command.verb is not Verb.SHOW:
        return ()
    names = (SETTINGS[command.name].name,) if command.name else ("name", "setting", "description")
    return tuple(Column(name=name, type=TEXT.duckdb) for name in names)


def _shown_rows(command: Command, settings: Mapping[str, str]) -> list[bytes]:
    if command.verb is not Verb.SHOW:
        return []
    if command.name:
        return [backend.text_row([settings[command.name]])]
    return [backend.text_row([one.name, settings[name], one.description]) for name, one in SETTINGS.items()]
