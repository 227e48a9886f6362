"""Defines the commands and queries for records, the small named values that the control Raft group stores."""

from dataclasses import field

from dwd.base.frozen import frozen
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.query import Query

ABSENT = 0
"""The revision of a record that does not exist."""


@frozen
class RecordRow:
    """One record. Its revision is the log index of its last change; `sealed` is its encrypted secret, if any."""

    path: str
    revision: int
    body: bytes
    sealed: bytes = field(default=b"", repr=False)


@frozen
class SetRecord:
    """Stores a record, or deletes it if `body` is empty.

    If `expected` is set, the record must currently have that revision. If `sealed` is None, the record's encrypted
    secret stays unchanged. Fails with Conflict meta.record_changed, InvalidArgument or Busy.
    """

    path: str
    body: bytes
    expected: int | None = None
    sealed: bytes | None = field(default=None, repr=False)


@frozen
class SetRecords:
    """Atomically changes several records and adds events to the history.

    Fails with the error of any of its parts, or with InvalidArgument meta.record_twice.
    """

    records: tuple[SetRecord, ...]
    events: tuple[RecordEvent, ...] = ()


@frozen
class RecordsAnswer:
    records: tuple[RecordRow, ...]
    more: bool


@frozen
class ListRecords(Query[RecordsAnswer]):
    """Asks for a page of the records whose paths begin with `prefix`, in path order."""

    prefix: str
    after: str = ""
    limit: int = 1_000
