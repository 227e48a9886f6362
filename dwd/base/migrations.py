"""Describes the migrations that change the format of a Raft group's tables.

Invariant: a released migration never changes. To enforce this, each applied migration is recorded with its checksum. A
node refuses to continue if a recorded checksum differs from the one that its own code has for that migration.
"""

import hashlib
import json
from collections.abc import Sequence
from enum import StrEnum

from dwd.base.errors import InvariantViolation, VersionRefused
from dwd.base.frozen import frozen

CHECKSUM_CHANGED = "migration.checksum_changed"


class Kind(StrEnum):
    COMMAND = "command"
    """Takes effect atomically, in one entry of a Raft group's log."""
    ONLINE = "online"
    """Processes the rows of a Raft group's tables in throttled batches, while clients are being served."""


class Scope(StrEnum):
    """What a migration changes.

    CONTROL, SHARD and AUDIT are the kinds of Raft groups. They store cluster-wide state, object metadata and the audit
    log, respectively.
    """

    CONTROL = "control"
    SHARD = "shard"
    AUDIT = "audit"


@frozen
class Description:
    """A migration's metadata. Migrations are numbered from 1."""

    number: int
    name: str
    """A short identifier, such as "ledger-of-migrations"."""
    kind: Kind
    scopes: tuple[Scope, ...]
    version: int
    """The cluster's active version that introduces the migration.

    The active version is the format version that the whole cluster uses. Finalizing an upgrade raises it.
    """
    checksum: str
    irreversible: str = ""
    """A sentence that explains why the migration cannot be reverted, or "" if it can."""

    def __str__(self) -> str:
        return f"migration {self.number} ({self.name})"


def checksum_of(*parts: object) -> str:
    """Returns the hex SHA-256 of a migration's declaration, given as strings, numbers and tuples."""
    return hashlib.sha256(json.dumps(parts, separators=(",", ":")).encode()).hexdigest()


def require_ordered(migrations: Sequence[Description]) -> None:
    """Raises InvariantViolation unless numbers increase, versions never decrease and names are unique."""
    numbers, versions = [migration.number for migration in migrations], [migration.version for migration in migrations]
    names = {migration.name for migration in migrations}
    if numbers != sorted(set(numbers)) or versions != sorted(versions) or len(names) < len(migrations):
        raise InvariantViolation(f"migrations are out of order or duplicated: {numbers}")


def checksum_changed_error(what: str, where: str) -> VersionRefused:
    """Returns the error for a migration whose checksum in this binary differs from the one in `where`."""
    return VersionRefused(
        CHECKSUM_CHANGED,
        f"{what} has another checksum in this binary than in {where}",
        hint="run the released build on every node; a change to a migration has to be a new migration",
    )
