"""Commands and questions about records."""

from __future__ import annotations

from dataclasses import field

from dwd.base.frozen import frozen
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.query import Query

ABSENT = 0
"""The revision of a record that does not exist."""


@frozen
class RecordRow:
    """One record. Its revision is the log index of its last change; `sealed` is its secret, if it has one."""

    path: str
    revision: int
    body: bytes
    sealed: bytes = field(default=b"", repr=False)


@frozen
class SetRecord:
    """Keeps a record; an empty body removes it. `expected` is the revision that it must have, and `sealed` None leaves
    its secret as it is. Refused: Conflict meta.record_changed; InvalidArgument; Busy.
    """

    path: str
    body: bytes
    expected: int | None = None
    sealed: bytes | None = field(default=None, repr=False)


@frozen
class SetRecords:
    """Changes several records and adds events to the history, all or nothing. Refused: as any of its parts would be;
    InvalidArgument meta.record_twice.
    """

    records: tuple[SetRecord, ...]
    events: tuple[RecordEvent, ...] = ()


@frozen
class RecordsAnswer:
    records: tuple[RecordRow, ...]
    more: bool


@frozen
class ListRecords(Query[RecordsAnswer]):
    """Asks for a page of the records whose paths begin with `prefix`, in their order."""

    prefix: str
    after: str = ""
    limit: int = 1_000
