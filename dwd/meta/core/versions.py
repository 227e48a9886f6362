"""Versions of a group's commands: which of them this binary carries out, and what a database needs for the next one.

Every group stores its active version, and a command of its own log (`SetVersion`) raises it by one. What a command
does, and how the tables look, follows from the active version alone, never from the binary: so daemons of different
age apply the same log to the same rows. A group begins at OLDEST whoever creates it: `schema/*.sql` makes its tables.
Only the group of the audit log begins later, so migrations meet three kinds of groups.

Up to version 17 a function makes the tables of each version, and there is no way back. From then on migrations do
(`dwd.meta.core.migrations`), and a version can be lowered again.

Hazard: an upgrade may depend on the rows of its transaction alone, and stays as it is once it was released.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import field

from dwd.base.errors import InvariantViolation
from dwd.base.frozen import frozen
from dwd.base.migrations import checksum_of, require_ordered
from dwd.base.releases import THIS_SERIES
from dwd.meta.core import idempotency
from dwd.meta.core.audit import commands as trail
from dwd.meta.core.control import api_tokens, authorities, documents, operators, quotas, remotes, reshardings
from dwd.meta.core.control.events import seed as first_events
from dwd.meta.core.control.events import table as events
from dwd.meta.core.control.records import table as records
from dwd.meta.core.control.replication import schema as shared_control
from dwd.meta.core.control.settings import table as settings
from dwd.meta.core.control.slo_counters import table as tallies
from dwd.meta.core.migrations import commands as migration_commands
from dwd.meta.core.migrations.catalogue import MIGRATIONS
from dwd.meta.core.migrations.migration import Migration
from dwd.meta.core.shard import classes, completed_uploads, cursors, holdings, part_checksums, versions
from dwd.meta.core.shard.bundles import schema as bundles
from dwd.meta.core.shard.changelog import schema as history
from dwd.meta.core.shard.replication import schema as shared_shard
from dwd.meta.core.shard.resharding import schema as resharding
from dwd.meta.core.shard.restore import trackers
from dwd.meta.core.shard.strong import schema as strong
from dwd.meta.core.tx import Tx

OLDEST = 1
"""What new groups begin at. It never rises, because every release opens the groups of all earlier ones."""
AUTOMATIC = migration_commands.VERSION - 1
"""Release 1.0 has the versions up to this one, and groups reach them by themselves. Later ones take finalising."""
NEWEST = THIS_SERIES.version

Upgrade = Callable[[Tx], None]
"""Makes a database of version n - 1 one of version n, inside the transaction of the command that asks for it."""


def _documents_and_versions(tx: Tx) -> None:
    """Version 5 gives control documents of buckets, and shards versions of objects."""
    documents.upgrade(tx)
    versions.upgrade(tx)
    completed_uploads.upgrade(tx)


def _tokens_and_answers(tx: Tx) -> None:
    """Version 6 gives control API tokens, and every group the answers to requests with keys."""
    api_tokens.upgrade(tx)
    idempotency.upgrade(tx)


def _quotas_and_classes(tx: Tx) -> None:
    """Version 8 gives control quotas, and shards cursors of walks and storage classes of blocks."""
    quotas.upgrade(tx)
    cursors.upgrade(tx)
    classes.upgrade(tx)


def _regions(tx: Tx) -> None:
    """Version 12 adds the control group's federation config and accounts, and shards' entries and conflict records."""
    shared_control.upgrade(tx)
    shared_shard.upgrade(tx)
    versions.add_displaced(tx)
    strong.upgrade(tx)


def _recovery(tx: Tx) -> None:
    """Version 13 gives control records, and shards trackers, and holds with their history."""
    records.upgrade(tx)
    history.upgrade(tx)
    trackers.upgrade(tx)


def _operations(tx: Tx) -> None:
    """Version 15 gives groups what operating a cluster needs."""
    first_events.upgrade(tx)
    settings.upgrade(tx)
    reshardings.upgrade(tx)
    resharding.upgrade(tx)


def _seeing(tx: Tx) -> None:
    """Version 16 adds SLO counters to the control group, and lets one command change several records, for alerts."""
    tallies.upgrade(tx)


def _trust(_tx: Tx) -> None:
    """Version 17 changes no table. It says that every node can hold the group of the audit log."""


UPGRADES: Mapping[int, Upgrade] = {
    2: authorities.add_table,
    3: holdings.upgrade,
    4: operators.upgrade,
    5: _documents_and_versions,
    6: _tokens_and_answers,
    7: remotes.upgrade,
    8: _quotas_and_classes,
    9: part_checksums.upgrade,
    documents.RULES_VERSION: documents.judge_by_rules,
    classes.DEPOTS_VERSION: classes.add_restores,
    shared_shard.VERSION: _regions,
    records.VERSION: _recovery,
    bundles.VERSION: bundles.upgrade,
    events.VERSION: _operations,
    records.TOGETHER_VERSION: _seeing,
    trail.VERSION: _trust,
}


@frozen
class Versions:
    """What a binary knows. Raises InvariantViolation unless there is an upgrade to each version that needs one."""

    oldest: int = OLDEST
    newest: int = NEWEST
    upgrades: Mapping[int, Upgrade] = field(default_factory=lambda: UPGRADES)
    migrations: tuple[Migration, ...] = MIGRATIONS

    def __post_init__(self) -> None:
        require_ordered([one.description for one in self.migrations])
        by_function = range(self.oldest + 1, min(self.newest, AUTOMATIC) + 1)
        if not 1 <= self.oldest <= self.newest or set(self.upgrades) != set(by_function):
            raise InvariantViolation(f"no upgrades from version {self.oldest} to {self.newest}: {set(self.upgrades)}")

    def migrations_of(self, version: int) -> tuple[Migration, ...]:
        return tuple(one for one in self.migrations if one.version == version)

    def checksum(self, version: int) -> str:
        """Returns one checksum for all migrations of the version. It is empty for a version from before them."""
        if version <= AUTOMATIC:
            return ""
        return checksum_of(*(one.description.checksum for one in self.migrations_of(version)))


KNOWN = Versions()
"""Checked when this is imported."""
