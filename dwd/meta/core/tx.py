"""Defines the database interface of state machines and queries. The caller opens and ends each transaction."""

from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager
from typing import Any, LiteralString, Protocol

from dwd.base.errors import Conflict
from dwd.base.frozen import fast_dataclass
from dwd.base.ids import CONTROL_GROUP, LogIndex, Stamp
from dwd.base.notifications import RequestOrigin
from dwd.raft.core.types import EMPTY_CONFIGURATION, Configuration

Value = int | str | bytes | None
"""The types that a column can store."""
INTEGER_MIN, INTEGER_MAX = -(1 << 63), (1 << 63) - 1
"""The range of an integer column."""
Row = tuple[Any, ...]
"""An untyped result row. The caller knows the columns of its statement."""


class StatementFailed(Conflict):
    """An SQL statement failed because of the data in its rows. Every replica fails with the same message."""


class Reader(Protocol):
    """A read transaction. Each result must be consumed or abandoned before the next statement runs."""

    def rows(self, sql: LiteralString, bindings: Sequence[Value] = ()) -> Iterator[Row]: ...

    def row(self, sql: LiteralString, bindings: Sequence[Value] = ()) -> Row | None:
        """Returns the first row, or None if there is none."""
        ...


class Tx(Reader, Protocol):
    """A write transaction."""

    def run(self, sql: LiteralString, bindings: Sequence[Value] = ()) -> None: ...

    def run_many(self, sql: LiteralString, bindings: Sequence[Sequence[Value]]) -> None: ...

    def changed(self) -> int:
        """Returns the number of rows that the last `run` changed."""
        ...

    def changes(self) -> int:
        """Returns the running total of changed rows, excluding writes that `tentatively` rolled back.

        Comparing two totals shows whether a command has written anything.
        """
        ...

    def tentatively(self) -> AbstractContextManager[None]:
        """Returns a context manager that rolls back the writes made inside it if DwError is raised.

        An SQL statement that fails inside the context raises StatementFailed.
        """
        ...


@fast_dataclass
class At:
    """The log position and context of the command being applied."""

    index: LogIndex
    stamp: Stamp
    configuration: Configuration = EMPTY_CONFIGURATION
    """The members of the group at that index."""
    origin: RequestOrigin | None = None
    """The client request that caused the command, or None if the log entry does not identify one."""
    trash: int = 0
    """See `Envelope.trash`."""


def has_table(reader: Reader, name: str) -> bool:
    """Returns whether the table exists.

    Schema upgrades run in every Raft group, and use this to find out which kind of group they are in.
    """
    return reader.row("SELECT 1 FROM sqlite_schema WHERE type = 'table' AND name = ?", (name,)) is not None


def is_control(reader: Reader) -> bool:
    row = reader.row("SELECT group_id FROM position")
    return row is not None and row[0] == CONTROL_GROUP


def has_version(reader: Reader, version: int) -> bool:
    """Returns whether the Raft group's schema is at `version` or later (see `dwd.meta.core.versions`)."""
    row = reader.row("SELECT version FROM position")
    return row is not None and row[0] >= version
