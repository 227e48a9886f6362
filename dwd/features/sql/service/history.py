"""Defines the query history entries that operators see."""

from dataclasses import dataclass
from enum import StrEnum

from dwd.features.sql.core.findings import Technique


class State(StrEnum):
    """A query waits, then runs, and ends in one of the other states."""

    WAITING = "waiting"
    RUNNING = "running"
    DONE = "done"
    FAILED = "failed"
    REFUSED = "refused"
    CANCELLED = "cancelled"


@dataclass(slots=True, kw_only=True, eq=False)
class Entry:
    """One query's history entry, updated until the query ends. It holds no literals or parameter values."""

    id: str
    user: str
    door: str
    address: str
    shape: str
    began_unix_ms: int
    state: State = State.WAITING
    seconds: float = 0.0
    rows: int = 0
    scanned_bytes: int = 0
    code: str = ""
    """The code of the error that ended the query."""
    techniques: tuple[Technique, ...] = ()
    """The SQL injection techniques that were detected."""
