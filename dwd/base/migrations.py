"""What all migrations have in common, whether they change a group's rows, a node's files or its configuration.

Invariant: a migration never changes once it was released. Whoever finds another checksum in a ledger refuses to go on.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Sequence
from enum import StrEnum

from dwd.base.errors import InvariantViolation, VersionRefused
from dwd.base.frozen import frozen

CHECKSUM_CHANGED = "migration.checksum_changed"


class Kind(StrEnum):
    COMMAND = "command"
    """It takes effect in one entry of a group's log."""
    ONLINE = "online"
    """It goes over the rows of a group in paced batches, beside the clients."""
    OFFLINE = "offline"
    """It changes a format on one node while nothing uses it."""


class Scope(StrEnum):
    """What a migration changes. The first three are the kinds of groups."""

    CONTROL = "control"
    SHARD = "shard"
    AUDIT = "audit"
    DEVICE_INDEX = "device index"
    ARCHIVE = "archive"
    CONFIGURATION = "configuration"


@frozen
class Description:
    """A migration as people and ledgers know it. Those of groups count from 1, and those of nodes from 1001."""

    number: int
    name: str
    """Like "ledger-of-migrations"."""
    kind: Kind
    scopes: tuple[Scope, ...]
    version: int
    """The active version that brings it."""
    checksum: str
    irreversible: str = ""
    """Why there is no way back, as a sentence. It is empty where the migration has a backward."""

    def __str__(self) -> str:
        return f"migration {self.number} ({self.name})"


def checksum_of(*parts: object) -> str:
    """Returns the SHA-256, in hex, of what a migration is declared with: texts, numbers, and tuples of those."""
    return hashlib.sha256(json.dumps(parts, separators=(",", ":")).encode()).hexdigest()


def require_ordered(migrations: Sequence[Description]) -> None:
    """Raises InvariantViolation unless numbers rise, versions never fall, and no name stands twice."""
    numbers, versions = [one.number for one in migrations], [one.version for one in migrations]
    names = {one.name for one in migrations}
    if numbers != sorted(set(numbers)) or versions != sorted(versions) or len(names) < len(migrations):
        raise InvariantViolation(f"migrations are out of order or duplicated: {numbers}")


def checksum_changed(what: str, where: str) -> VersionRefused:
    """Returns the refusal of a migration that this binary has in another form than `where` has."""
    return VersionRefused(
        CHECKSUM_CHANGED,
        f"{what} has another checksum in this binary than in {where}",
        hint="run the released build on every node; a change to a migration has to be a new migration",
    )
