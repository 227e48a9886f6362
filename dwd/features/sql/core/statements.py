"""Defines a SQL statement with its options and resource limits."""

import datetime as dt
from collections.abc import Mapping
from dataclasses import field
from decimal import Decimal
from enum import StrEnum

from dwd.base.frozen import frozen

TEXT_BYTES_MAX = 256 << 10
PARAMETERS_MAX = 1000
DIALECT_SETTING = "dwd.dialect"

type Value = "bool | int | float | Decimal | str | bytes | dt.date | dt.time | dt.timedelta | tuple[Value, ...] | None"
"""The value of a query parameter. `dt.date` also covers `dt.datetime`, and a tuple represents an SQL list."""


class Dialect(StrEnum):
    """The SQL dialect in which a statement is written."""

    DUCKDB = "duckdb"
    POSTGRES = "postgres"
    """Like DUCKDB, but expressions have PostgreSQL's semantics.

    It also provides PostgreSQL's system catalog, and the functions that PostgreSQL clients call.
    """


class Mode(StrEnum):
    """What to do with the statement."""

    RUN = "run"
    DESCRIBE = "describe"
    """Returns the columns and parameters, but no rows. Parameter values are not needed."""
    EXPLAIN = "explain"
    """Gives the plan in the summary, and no rows."""
    ANALYZE = "analyze"
    """Runs the statement, and returns the plan with row counts and timings instead of the result."""


class Encoding(StrEnum):
    """How rows are written. The worker encodes them, so that the daemon only passes bytes on."""

    JSON = "json"
    """Each row is a JSON array on a line of its own."""
    CSV = "csv"
    """RFC 4180. The first batch begins with the names of the columns."""
    ARROW = "arrow"
    """All batches together are one Arrow IPC stream."""
    POSTGRES = "postgres"
    """Each row is a DataRow message."""


class CopyFormat(StrEnum):
    """The formats of PostgreSQL's COPY."""

    TEXT = "text"
    CSV = "csv"
    BINARY = "binary"


@frozen
class CopyOptions:
    """How COPY TO STDOUT writes rows."""

    format: CopyFormat
    header: bool
    delimiter: str
    null: str
    quote: str
    escape: str
    force_quote: tuple[str, ...]
    """The columns whose values are always quoted. "*" stands for all."""


@frozen
class Statement:
    """One query. Parameter values are sent separately, and never interpolated into the text."""

    text: str
    parameters: Mapping[str, Value] = field(default_factory=dict, repr=False)
    """The parameter values by name, without the dollar sign.

    Positional parameters, written as `?` or `$n`, are named "1", "2" and so on.
    """
    dialect: Dialect = Dialect.DUCKDB
    mode: Mode = Mode.RUN
    encoding: Encoding = Encoding.JSON
    binary_columns: tuple[bool, ...] = ()
    """For POSTGRES: which columns are binary. Empty means none, and a single entry applies to all columns."""
    parameter_oids: tuple[int, ...] = ()
    """For POSTGRES: the types that the client declared for its first parameters. 0 means unspecified."""
    settings: Mapping[str, str] = field(default_factory=dict)
    """For POSTGRES: the settings that the session has changed."""
    cursors: tuple[str, ...] = ()
    """For POSTGRES: the names of the session's open cursors."""
    copy: CopyOptions | None = None
    """For POSTGRES: the options of COPY TO STDOUT. If set, rows are sent as CopyData instead of DataRow messages."""
    following: str = ""
    """For POSTGRES: the statements after this one in the client's text. Only injection detection reads them."""
    timeout_seconds: float | None = None
    """The requested timeout. It can shorten the configured limit, but not extend it."""

    @property
    def semantics(self) -> Dialect:
        """The dialect whose rules apply when expressions are evaluated.

        A PostgreSQL session can choose DuckDB's rules and still use PostgreSQL's catalog.
        """
        return Dialect(self.settings.get(DIALECT_SETTING, self.dialect).casefold())


@frozen
class Limits:
    """The resource limits of one query. A query that exceeds them fails; results are never silently truncated."""

    seconds: float = 30.0
    memory_bytes: int = 512 << 20
    temporary_bytes: int = 1 << 30
    threads: int = 2
    rows: int = 1_000_000
    scanned_bytes: int = 64 << 30
    sandbox_required: bool = True
    """If set, the query never runs in a worker that could open the daemon's files."""

    def timeout_seconds_for(self, statement: Statement) -> float:
        return min(self.seconds, statement.timeout_seconds or self.seconds)
