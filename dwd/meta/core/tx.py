"""What state machines and queries need of a database: a transaction someone else opened and will end."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager
from typing import Any, LiteralString, Protocol

from dwd.base.errors import Conflict
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, LogIndex, Stamp
from dwd.base.notifications import RequestOrigin
from dwd.raft.core.types import EMPTY_CONFIGURATION, Configuration

Value = int | str | bytes | None
"""What a column may hold."""
INTEGER_MIN, INTEGER_MAX = -(1 << 63), (1 << 63) - 1
"""Numbers a column may hold."""
Row = tuple[Any, ...]
"""As the library hands it out; the reader of each statement knows its columns."""


class StatementFailed(Conflict):
    """A statement does not fit the rows that it met. Every replica meets the same, and words it alike."""


class Reader(Protocol):
    """Statements of one read transaction. A result is read out, or left, before the next statement runs."""

    def rows(self, sql: LiteralString, bindings: Sequence[Value] = ()) -> Iterator[Row]: ...

    def row(self, sql: LiteralString, bindings: Sequence[Value] = ()) -> Row | None:
        """The first row."""
        ...


class Tx(Reader, Protocol):
    """Statements of one write transaction."""

    def run(self, sql: LiteralString, bindings: Sequence[Value] = ()) -> None: ...

    def run_many(self, sql: LiteralString, bindings: Sequence[Sequence[Value]]) -> None: ...

    def changed(self) -> int:
        """Rows changed by the last `run`."""
        ...

    def changes(self) -> int:
        """Counts the changed rows, less those that `tentatively` took back. Shows whether a command has written."""
        ...

    def tentatively(self) -> AbstractContextManager[None]:
        """Takes back what the block wrote if it raises a DwError. A statement in it may fail: StatementFailed."""
        ...


@frozen
class At:
    """The slot of the log a command stands in."""

    index: LogIndex
    stamp: Stamp
    configuration: Configuration = EMPTY_CONFIGURATION
    """The members of the group at that index."""
    origin: RequestOrigin | None = None
    """The request behind the command, where its envelope names one."""


def has_table(reader: Reader, name: str) -> bool:
    """For upgrades, which both kinds of groups pass: each makes the tables of its own kind alone."""
    return reader.row("SELECT 1 FROM sqlite_schema WHERE type = 'table' AND name = ?", (name,)) is not None


def is_control(reader: Reader) -> bool:
    row = reader.row("SELECT group_id FROM position")
    return row is not None and row[0] == CONTROL_GROUP


def has_version(reader: Reader, version: int) -> bool:
    """Whether the group's active version is this one or a later one (`dwd.meta.core.versions`)."""
    row = reader.row("SELECT version FROM position")
    return row is not None and row[0] >= version
