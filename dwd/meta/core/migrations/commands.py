"""Defines the commands and queries for schema migrations. Every kind of Raft group accepts them.

A group's active version is the schema version that its log has activated. A backfill is the part of a migration that
rewrites existing rows in batches.
"""

from enum import IntEnum

from dwd.base import gates
from dwd.base.frozen import frozen
from dwd.base.ids import LogIndex
from dwd.meta.core.query import Query

VERSION = gates.MIGRATIONS
"""The first version in which groups keep a migration history. From then on, only migrations change their schema."""
BY_FOUNDING = "dwd init"
"""The requester recorded for migrations that were applied when the cluster was created."""
BATCH_ROWS_MAX = 10_000
FAILED = "migration.failed"
UNVERIFIED = "migration.unverified"
UNFINISHED = "migration.unfinished"
IRREVERSIBLE = "migration.irreversible"
VERSION_ACTIVE = "meta.version_active"


class MigrationStage(IntEnum):
    WALKING = 0
    VERIFYING = 1
    DONE = 2


@frozen
class SetVersion:
    """Raises the group's active version by one, to `version`.

    A replica stops applying the log at this entry if its binary does not know the version. It also stops if its own
    migrations for the version do not match `checksum`. Refused: Conflict VERSION_ACTIVE, UNFINISHED, FAILED,
    UNVERIFIED; InvalidArgument meta.version_skipped.
    """

    version: int
    by: str = ""
    """Who requested the upgrade. It is recorded in the migration history."""
    checksum: str = ""
    """The proposer's checksum of this version's migrations (`Versions.checksum`). An empty value skips the check."""


@frozen
class LowerVersion:
    """Lowers the group's active version by one, to `version`.

    Refused: Conflict VERSION_ACTIVE, UNFINISHED, IRREVERSIBLE, FAILED; InvalidArgument meta.version_skipped.
    """

    version: int


@frozen
class MigrateRows:
    """Runs one batch of a migration's backfill. If `backward` differs from the last batch, the backfill starts over.

    Receipt.count is the number of rows processed, and Receipt.more says whether any remain.

    Fails with Conflict (UNFINISHED, FAILED or UNVERIFIED), NotFound or InvalidArgument. Fails with Busy while a shard
    is still removing its sibling's rows after a split.
    """

    number: int
    limit: int
    backward: bool = False


MigrationCommand = LowerVersion | MigrateRows


@frozen
class LedgerRow:
    """A migration that a group has applied, or has started to apply."""

    number: int
    name: str
    checksum: str
    by: str
    started_unix_ms: int
    duration_ms: int = 0
    """The time between the migration's first and latest log entries. It is 0 if the migration took one entry."""
    backward: bool = False
    stage: MigrationStage = MigrationStage.DONE
    rows: int = 0
    """The number of rows backfilled in the current direction."""
    cursor: str = ""
    """The primary key of the last row that was processed in the current stage."""

    def is_done(self, *, backward: bool) -> bool:
        return self.stage is MigrationStage.DONE and self.backward == backward


@frozen
class Ledger:
    """A group's active version and migration history."""

    version: int
    index: LogIndex
    """The group's applied log index at the time of the read."""
    rows: tuple[LedgerRow, ...]

    def row(self, number: int) -> LedgerRow | None:
        return next((row for row in self.rows if row.number == number), None)


@frozen
class GetLedger(Query[Ledger]):
    """Asks for the group's active version and its migration history, ordered by migration number."""


@frozen
class RowCount:
    rows: int


@frozen
class CountRows(Query[RowCount]):
    """Asks for the total number of rows in the tables. A missing table counts as empty."""

    tables: tuple[str, ...]
