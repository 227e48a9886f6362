"""Commands and questions about migrations. Every kind of group has them."""

from __future__ import annotations

from enum import IntEnum

from dwd.base.frozen import frozen
from dwd.base.ids import LogIndex
from dwd.meta.core.query import Query

VERSION = 18
"""From this version on groups keep a migration history, and their tables change by migrations alone."""
BY_FOUNDING = "dwd init"
"""Who has applied the migrations of a cluster that never had an earlier version."""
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
    """The group's active version becomes this one: the present one plus one. A binary that does not know the version
    stops here, and so does one whose migrations have another `checksum`.

    Refused: Conflict VERSION_ACTIVE, UNFINISHED, FAILED, UNVERIFIED; InvalidArgument meta.version_skipped.
    """

    version: int
    by: str = ""
    """Who requested it. The migration history records this."""
    checksum: str = ""
    """The proposer's `Versions.checksum` of the version. Nothing is compared where it is empty."""


@frozen
class LowerVersion:
    """The group's active version becomes this one: the present one minus one.

    Refused: Conflict VERSION_ACTIVE, UNFINISHED, IRREVERSIBLE, FAILED; InvalidArgument meta.version_skipped.
    """

    version: int


@frozen
class MigrateRows:
    """Takes a backfill one batch further. It starts over if the direction has changed. The receipt has the `count`
    of rows that were walked, and says whether `more` is left.

    Refused: Conflict UNFINISHED, FAILED, UNVERIFIED; NotFound; InvalidArgument; Busy while a shard trims.
    """

    number: int
    limit: int
    backward: bool = False


MigrationCommand = LowerVersion | MigrateRows


@frozen
class LedgerRow:
    """A migration that a group has applied, or has begun to."""

    number: int
    name: str
    checksum: str
    by: str
    started_unix_ms: int
    duration_ms: int = 0
    """From its first entry to its latest, by the clock of the log. A migration of one entry has 0."""
    backward: bool = False
    stage: MigrationStage = MigrationStage.DONE
    rows: int = 0
    """How many rows were walked in the present direction."""
    cursor: str = ""
    """The key of the last row that the present stage has passed."""

    def is_done(self, *, backward: bool) -> bool:
        return self.stage is MigrationStage.DONE and self.backward == backward


@frozen
class Ledger:
    version: int
    index: LogIndex
    """Where in its log the group stood."""
    rows: tuple[LedgerRow, ...]

    def row(self, number: int) -> LedgerRow | None:
        return next((row for row in self.rows if row.number == number), None)


@frozen
class GetLedger(Query[Ledger]):
    """Asks for the group's active version and its migrations, in their order."""


@frozen
class RowCount:
    rows: int


@frozen
class CountRows(Query[RowCount]):
    """Asks how many rows the tables have together. One that does not exist has none."""

    tables: tuple[str, ...]
