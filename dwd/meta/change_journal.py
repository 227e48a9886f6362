"""Tells readers of the control Raft group which buckets, users and access keys have changed since they last looked.

A reader that derives something from all buckets or users keeps the `position` of its last look, and then reads only
the names that changed. The journal is in memory and bounded, so a reader must be able to start over.

Invariant: a name is in the journal only after its change has been committed.
"""

from collections import Counter, deque
from collections.abc import Iterable, Mapping
from enum import Enum
from itertools import islice

from dwd.base.frozen import frozen
from dwd.meta.core.control.commands import Holder
from dwd.meta.core.control.iam.entities import Entity
from dwd.meta.core.control.replication.commands import AccountKind
from dwd.meta.core.control.state import Part
from dwd.meta.core.tx import Row

NAMES_MAX = 10_000
"""The most names in the journal. A reader that is further behind starts over."""


class Subject(Enum):
    """The kinds of thing whose changes are tracked by name."""

    BUCKET = "bucket"
    """Its row, documents, quota or replicated state. Its settings belong to the topology."""
    USER = "user"
    """Its row, IAM attributes, quota or replicated state, or the row of one of its access keys."""
    KEY = "key"
    """An access key's row, IAM attributes or replicated state."""
    ENTITY = "entity"
    """The attributes of an IAM policy, identity provider, group or role."""
    RECORDS = "records"
    """The records whose paths begin with one name. They change too often for the journal, and are only counted."""


Name = tuple[Subject, str]

_HOLDERS = {Holder.BUCKET: Subject.BUCKET, Holder.USER: Subject.USER}
_ACCOUNTS = {AccountKind.BUCKET: Subject.BUCKET, AccountKind.USER: Subject.USER, AccountKind.KEY: Subject.KEY}
_ENTITIES = {Entity.USER: Subject.USER, Entity.KEY: Subject.KEY}
_NAMED_PARTS = frozenset({Part.BUCKETS, Part.USERS, Part.QUOTAS, Part.ACCOUNTS})


class Touched(frozenset[Part]):
    """The parts that a commit changed, with the names in its rows. A plain set of parts leaves the names open."""

    names: frozenset[Name] = frozenset()

    def list_names(self, subject: Subject) -> list[str]:
        return [name for own, name in self.names if own is subject]


@frozen
class Changes:
    """The names that changed between two positions of the journal. A name may be listed although it is as before."""

    position: int
    """Where the next look starts. Keep it only after the changes have been handled."""
    is_complete: bool
    """False if the journal does not reach back far enough. The reader must then read everything again."""
    buckets: frozenset[str] = frozenset()
    users: frozenset[str] = frozenset()
    keys: frozenset[str] = frozenset()
    entities: frozenset[str] = frozenset()


class ChangeJournal:
    """The most recently changed names, oldest first. The caller provides the locking."""

    def __init__(self) -> None:
        self._names = deque[Name](maxlen=NAMES_MAX)
        self._position = 0
        self._record_changes = Counter[str]()
        """How often records changed, by the first name in their paths, or under "" if that is unknown."""

    def record(self, parts: frozenset[Part]) -> None:
        if isinstance(parts, Touched):
            self._names.extend(names := [name for name in parts.names if name[0] is not Subject.RECORDS])
            self._position += len(names)
            self._record_changes.update(name for subject, name in parts.names if subject is Subject.RECORDS)
            return
        self._record_changes[""] += Part.RECORDS in parts
        if parts & _NAMED_PARTS:
            self._names.clear()
            self._position += 1

    def count_record_changes(self, kind: str) -> int:
        return self._record_changes[""] + self._record_changes[kind.partition("/")[0]]

    def list_since(self, position: int | None) -> Changes:
        if position is None or self._position - position > len(self._names):
            return Changes(position=self._position, is_complete=False)
        names: dict[Subject, set[str]] = {subject: set() for subject in Subject}
        for subject, name in islice(reversed(self._names), self._position - position):
            names[subject].add(name)
        return Changes(
            position=self._position,
            is_complete=True,
            buckets=frozenset(names[Subject.BUCKET]),
            users=frozenset(names[Subject.USER]),
            keys=frozenset(names[Subject.KEY]),
            entities=frozenset(names[Subject.ENTITY]),
        )


def list_names_in_rows(rows_by_table: Mapping[str, Iterable[Row]]) -> set[Name]:
    """Returns the names that these added or removed rows of the control group belong to.

    The rows come from SQLite's pre-update hook, so no statement can change a bucket or user unnoticed.
    """
    names: set[Name] = set()
    for table, rows in rows_by_table.items():
        match table:
            case "buckets" | "bucket_documents" | "bucket_identities":
                names.update((Subject.BUCKET, row[0]) for row in rows)
            case "users":
                names.update((Subject.USER, row[0]) for row in rows)
            case "access_keys":
                names.update(name for row in rows for name in ((Subject.KEY, row[0]), (Subject.USER, row[1])))
            case "iam":
                names.update((_ENTITIES.get(row[0], Subject.ENTITY), row[1]) for row in rows)
            case "records":
                names.update((Subject.RECORDS, row[0].partition("/")[0]) for row in rows)
            case "quotas":
                names.update((_HOLDERS[row[0]], row[1]) for row in rows if row[0] in _HOLDERS)
            case "accounts":
                names.update((_ACCOUNTS[row[0]], row[1]) for row in rows if row[0] in _ACCOUNTS)
            case _:
                pass
    return names
