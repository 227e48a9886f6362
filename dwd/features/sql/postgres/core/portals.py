"""Implements PostgreSQL prepared statements and portals.

A portal is a statement with bound parameters, from which a client fetches rows.

The module does no I/O itself. Code that needs a query result is written as a generator, which yields actions for the
connection handler to perform.
"""

import sys
from collections.abc import Generator, Mapping, Sequence
from dataclasses import dataclass, field, replace

from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.base.units import KIB
from dwd.features.sql.core.answers import Batch, Column, Head, Part, Summary
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.statements import CopyFormat, CopyOptions, Dialect, Encoding, Mode, Statement, Value
from dwd.features.sql.postgres.core import backend
from dwd.features.sql.postgres.core.commands import UNLOCK_FUNCTION, Command, Verb
from dwd.features.sql.postgres.core.frontend import COLUMNS_MAX, expand_formats
from dwd.features.sql.postgres.core.settings import DEFAULTS, SETTINGS, timeout_seconds
from dwd.features.sql.postgres.core.types import BY_NAME, TEXT, type_of

ROWS_COUNTED_MAX = 5_000
"""The most rows to walk over in one step when a batch is split at a row limit.

This work runs on the event loop, so a large batch takes several steps.
"""
READ_AHEAD_BYTES = 256 * KIB
"""The bytes that a cursor prefetches when it is declared.

A query with a smaller result finishes at once. Its cursor can then stay open without timing out or counting against the
limit on concurrent queries.
"""
COMMITTED, INNERMOST = -1, sys.maxsize
"""Special values of `Portal.depth`.

COMMITTED marks a cursor that has outlived its transaction. INNERMOST marks a portal that any error closes.
"""


@dataclass(frozen=True, slots=True, eq=False)
class Run:
    """One execution of a statement. Yielding a `Run` requests the next result part, and starts the query if necessary.

    The connection sends the part into the generator, or throws the query's error into it.
    """

    statement: Statement


@frozen(kw_only=False)
class Stop:
    """Ends a run, whether it is complete or not."""

    run: Run


type Steps[T] = Generator[bytes | Run | Stop, Part | None, T]
"""A generator of actions for the connection. Yielded bytes are sent to the client."""


@dataclass(slots=True, kw_only=True)
class Prepared:
    text: str
    command: Command | None
    """The session command, or None for a query or COPY. For COPY and DECLARE, `text` is the inner query."""
    copy: CopyOptions | None = None
    following: str = ""
    oids: tuple[int, ...] = ()
    promised: tuple[int, ...] | None = None
    """The column types last described to the client, which may use them to decode later results."""
    size: int = 0

    def describe(self, settings: Mapping[str, str]) -> Steps[None]:
        """Sends the parameter and column descriptions without running the query."""
        if self.command is not None and not self.text:
            head = Head(columns=_command_result_columns(self.command))
        else:
            run = Run(self.build_statement(settings, Mode.DESCRIBE, {}, ()))
            head = yield from _read_head(run)
            while not isinstance((yield run), Summary):
                pass
            yield Stop(run)
        given = self.oids + (0,) * (len(head.parameters) - len(self.oids))
        # A parameter without a type becomes text, which converts as freely as a literal.
        inferred = {parameter.name: BY_NAME.get(parameter.type, TEXT) for parameter in head.parameters}
        self.oids = tuple(oid or inferred.get(str(number), TEXT).oid for number, oid in enumerate(given, 1))
        yield backend.parameter_description(self.oids)
        yield backend.NO_DATA if self.copy or (self.command and self.text) else self.describe_columns(head.columns, ())

    def describe_columns(self, columns: Sequence[Column], binary: tuple[bool, ...]) -> bytes:
        """Encodes the description of the columns, and remembers their types in `promised`."""
        description = (
            backend.row_description(columns, expand_formats(binary, len(columns))) if columns else backend.NO_DATA
        )
        self.promised = _oids(columns)
        return description

    def require_described_types(self, columns: Sequence[Column]) -> None:
        if self.promised not in {None, _oids(columns)}:
            message = "the result types differ from the described types"
            hint = "prepare the statement again, and cast untyped parameters and the columns that come from read($1)"
            raise Failure.NOT_SUPPORTED.error(message, hint=hint)

    def build_statement(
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
            copy=self.copy,
            following=self.following,
            timeout_seconds=timeout_seconds(settings),
        )


@dataclass(slots=True, kw_only=True)
class Portal:
    """A bound statement. Its query runs once, starting at the first Describe or Execute."""

    prepared: Prepared
    values: Mapping[str, Value] = field(default_factory=dict, repr=False)
    binary: tuple[bool, ...] = ()
    size: int = 0
    cursors: tuple[str, ...] = ()
    """The names of the cursors that were open when the portal was created."""
    position: int = 0
    """The number of rows consumed."""
    past_end: bool = False
    hold: bool = False
    """Whether the portal is a cursor WITH HOLD."""
    depth: int = INNERMOST
    """The number of savepoints that existed when the cursor was declared, or the special value COMMITTED or INNERMOST.

    A rollback that leaves this many savepoints or fewer closes the cursor.
    """
    _settings: Mapping[str, str] = field(default_factory=dict)
    """The session's settings when the query started."""
    _columns: tuple[Column, ...] | None = None
    _run: Run | None = None
    _rows: bytes = b""
    _at: int = 0
    _left: int = 0
    """The number of unconsumed rows in `_rows`."""

    def describe(self, settings: Mapping[str, str]) -> Steps[bytes]:
        """Returns RowDescription or NoData."""
        if self.prepared.copy:
            return backend.NO_DATA
        return self.prepared.describe_columns((yield from self.start(settings)), self.binary)

    def send_rows(self, settings: Mapping[str, str], rows_max: int) -> Steps[None]:
        """Sends all rows, or `rows_max` of them if that is not 0."""
        columns = yield from self.start(settings)
        if self.prepared.copy:
            yield from self._send_copy_data(len(columns), self.prepared.copy)
            return
        expand_formats(self.binary, len(columns))
        self.prepared.require_described_types(columns)
        sent, command = (yield from self.consume_rows(rows_max or sys.maxsize, send=True)), self.prepared.command
        if rows_max and sent == rows_max:
            yield backend.SUSPENDED
        else:
            yield (
                backend.encode_command_complete("SELECT", sent)
                if command is None
                else backend.encode_command_complete(command.verb)
            )

    def consume_rows(self, rows_max: int, *, send: bool) -> Steps[int]:
        """Sends or skips the next rows of a portal that has started, and returns their number."""
        taken = 0
        while taken < rows_max and (yield from self._ensure_rows()):
            count, end = self._left, len(self._rows)
            if taken + count > rows_max:
                count = min(rows_max - taken, ROWS_COUNTED_MAX)
                end = backend.end_of_rows(self._rows, self._at, count)
            yield self._rows[self._at : end] if send else b""
            self._at, self._left, taken = end, self._left - count, taken + count
        self.position, self.past_end = self.position + taken, self.past_end or taken < rows_max
        return taken

    def read_ahead(self, settings: Mapping[str, str]) -> Steps[None]:
        yield from self.start(settings)
        while len(self._rows) < READ_AHEAD_BYTES and (batch := (yield from self._next_batch())):
            self._rows, self._left = self._rows + batch.data, self._left + batch.rows

    def use_formats(self, binary: tuple[bool, ...], settings: Mapping[str, str]) -> Steps[None]:
        """Sets the column formats. The worker encodes the rows, so changing formats restarts the query."""
        count = len((yield from self.start(settings)))
        if expand_formats(binary, count) == expand_formats(self.binary, count):
            return
        if self.position:
            hint = "fetch all rows of a cursor as text, or all as binary"
            raise Failure.NOT_SUPPORTED.error("the format cannot change after a cursor has moved", hint=hint)
        yield from self.close()
        depth, self.depth = self.depth, INNERMOST
        self.binary, self._columns = binary, None
        yield from self.read_ahead(self._settings)
        self.depth = depth

    def close(self) -> Steps[None]:
        run, self._run, self._rows, self._left = self._run, None, b"", 0
        if run is not None:
            yield Stop(run)

    def start(self, settings: Mapping[str, str]) -> Steps[tuple[Column, ...]]:
        """Starts the query unless it has started, and returns its columns."""
        if self._columns is not None:
            return self._columns
        if (command := self.prepared.command) is None:
            statement = self.prepared.build_statement(settings, Mode.RUN, self.values, self.binary)
            self._run, self._settings = Run(replace(statement, cursors=self.cursors)), settings
            self._columns = (yield from _read_head(self._run)).columns
        else:
            rows = _encode_command_rows(command, settings)
            self._columns, self._rows, self._left = _command_result_columns(command), b"".join(rows), len(rows)
        return self._columns

    def _send_copy_data(self, columns: int, options: CopyOptions) -> Steps[None]:
        yield backend.encode_copy_out(columns, binary=options.format is CopyFormat.BINARY)
        sent = 0
        while batch := (yield from self._next_batch()):
            yield batch.data
            sent += batch.rows
        yield backend.COPY_DONE + backend.encode_command_complete("COPY", sent)

    def _ensure_rows(self) -> Steps[bool]:
        while not self._left:
            batch = yield from self._next_batch()
            self._rows, self._at, self._left = (batch.data, 0, batch.rows) if batch else (b"", 0, 0)
            if batch is None:
                return False
        return True

    def _next_batch(self) -> Steps[Batch | None]:
        while (run := self._run) is not None:
            try:
                part = yield run
            except DwError:
                self.depth = INNERMOST
                raise
            if isinstance(part, Batch):
                return part
            if isinstance(part, Summary):
                self._run = None
                yield Stop(run)
                for notice in part.notices:
                    yield backend.encode_notice(notice)
        return None


def _read_head(run: Run) -> Steps[Head]:
    while not isinstance(part := (yield run), Head):
        pass
    if len(part.columns) > COLUMNS_MAX:
        yield Stop(run)
        raise Failure.TOO_LONG.error(f"a result can have at most {COLUMNS_MAX} columns", hint="select fewer columns")
    return part


def _oids(columns: Sequence[Column]) -> tuple[int, ...]:
    return tuple(type_of(column.type).oid for column in columns)


def _command_result_columns(command: Command) -> tuple[Column, ...]:
    if command.verb is Verb.UNLOCK:
        return (Column(name=UNLOCK_FUNCTION, type=TEXT.duckdb),)
    if command.verb is not Verb.SHOW:
        return ()
    names = (SETTINGS[command.name].name,) if command.name else ("name", "setting", "description")
    return tuple(Column(name=name, type=TEXT.duckdb) for name in names)


def _encode_command_rows(command: Command, settings: Mapping[str, str]) -> list[bytes]:
    if command.verb is Verb.UNLOCK:
        return [backend.encode_text_row([""])]
    if command.verb is not Verb.SHOW:
        return []
    if command.name:
        return [backend.encode_text_row([settings[command.name]])]
    return [
        backend.encode_text_row([entry.name, settings[name], entry.description]) for name, entry in SETTINGS.items()
    ]
