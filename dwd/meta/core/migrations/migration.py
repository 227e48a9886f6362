"""Declares schema migrations. They are pure SQL, so that their checksums cover everything they do.

The log entry that raises a group's version runs the `forward` statements of that version's migrations. Their backfills
(`Walk`) then run in order.

A rollback runs the reverse backfills first. The log entry that lowers the version then runs the `backward` statements,
starting with the last migration.

Hazard: a statement may depend only on the group's rows. It must not use the time or random numbers.
"""

import re
from dataclasses import field
from typing import LiteralString

from dwd.base.errors import InvariantViolation
from dwd.base.frozen import frozen
from dwd.base.migrations import Description, Kind, Scope, checksum_of

GROUP_SCOPES = (Scope.CONTROL, Scope.SHARD, Scope.AUDIT)
ROWS = "{rows}"

_TOKEN = re.compile(r"""--[^\n]*|'[^']*'|"[^"]*"|\w+|\S""", re.ASCII)


@frozen
class Walk:
    """A backfill. It scans a table in primary key order, one batch per log entry, and then verifies every row.

    Clients keep writing meanwhile, even to rows that the scan has passed. So every new write must already satisfy the
    `done` condition. Ensure this with a trigger, or with commands that branch on the active version.
    """

    table: LiteralString
    key: tuple[LiteralString, ...]
    """The columns of the primary key."""
    change: LiteralString
    """The SQL statement that migrates rows.

    It must contain the placeholder ROWS once. That is replaced by a condition that selects the batch's pending rows.
    """
    done: LiteralString
    """An SQL condition that is true for a row that needs no change."""


@frozen
class Migration:
    """One schema change with its rollback. An inconsistent declaration raises InvariantViolation."""

    number: int
    name: str
    version: int
    scopes: tuple[Scope, ...]
    forward: tuple[LiteralString, ...] = ()
    holds: LiteralString = "TRUE"
    """An SQL postcondition that verifies `forward`."""
    rewrites: tuple[LiteralString, ...] = ()
    """The tables whose rows or columns the `forward` statements change. Those statements block the group."""
    walk: Walk | None = None
    walk_back: Walk | None = None
    """The reverse backfill, which restores the values that `walk` overwrote.

    It is not needed if the `backward` statements drop everything that `walk` wrote.
    """
    backward: tuple[LiteralString, ...] = ()
    irreversible: str = ""
    description: Description = field(init=False)

    def __post_init__(self) -> None:
        walks = [walk for walk in (self.walk, self.walk_back) if walk is not None]
        if bool(self.irreversible) == bool(self.backward or self.walk_back):
            raise InvariantViolation(f"migration {self.number} needs a rollback, or a reason why it is irreversible")
        if not self.scopes:
            raise InvariantViolation(f"migration {self.number} must specify the group types it applies to")
        if (self.walk_back and not self.walk) or any(walk.change.count(ROWS) != 1 or not walk.key for walk in walks):
            raise InvariantViolation(f"a walk of migration {self.number} lacks its key, its forward or {ROWS}")
        statements = [list(map(_tokenize, part)) for part in (self.forward, (self.holds,), self.backward)]
        walked = [(walk.table, walk.key, _tokenize(walk.change), _tokenize(walk.done)) for walk in walks]
        description = Description(
            number=self.number,
            name=self.name,
            kind=Kind.ONLINE if self.walk else Kind.COMMAND,
            scopes=self.scopes,
            version=self.version,
            checksum=checksum_of(self.number, self.name, self.version, self.scopes, statements, walked),
            irreversible=self.irreversible,
        )
        object.__setattr__(self, "description", description)

    @property
    def tables(self) -> tuple[str, ...]:
        """The tables whose sizes determine how long the migration takes."""
        return (*self.rewrites, *((self.walk.table,) if self.walk else ()))

    def get_backfill(self, *, backward: bool) -> Walk | None:
        return self.walk_back if backward else self.walk


def _tokenize(statement: str) -> list[str]:
    """Splits SQL into tokens without comments or whitespace, so that those do not affect the checksum."""
    return [token for token in _TOKEN.findall(statement) if not token.startswith("--")]
