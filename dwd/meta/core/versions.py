"""Lists the schema versions of Raft groups that this binary supports, and the database upgrade to each.

Every group stores its active version, which a `SetVersion` command in its log raises by one. Command behavior and table
schemas depend only on the active version, never on the binary. Different releases therefore produce the same rows from
the same log.

There are three kinds of groups: the control group (cluster-wide state), shards (object metadata), and the audit log's
group. Migrations must handle all three. A new group starts at OLDEST with the tables in `schema/*.sql`, except that the
audit log's group starts at a later version. Up to version 17, each upgrade is an irreversible function. Later versions
use migrations (`dwd.meta.core.migrations`) and can be rolled back.

Hazard: every replica must get the same result from an upgrade. An upgrade may therefore depend only on the rows in its
transaction, and must never change once released.
"""

from collections.abc import Callable, Mapping
from dataclasses import field

from dwd.base import gates
from dwd.base.errors import InvariantViolation
from dwd.base.frozen import frozen
from dwd.base.migrations import checksum_of, require_ordered
from dwd.base.releases import OLDEST_SERVED_SERIES, THIS_SERIES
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
"""The version at which a new group starts.

This constant never rises, because every release must open the groups that earlier releases created.
"""
BEFORE_MIGRATIONS = migration_commands.VERSION - 1
"""The last version whose upgrade is a function in UPGRADES."""
OLDEST_SERVED = OLDEST_SERVED_SERIES.version
"""The version to which an older store raises itself before it serves. Later ones need `dwctl upgrade finalize`."""
NEWEST = THIS_SERIES.version

Upgrade = Callable[[Tx], None]
"""Upgrades a database from version n - 1 to n, inside the transaction of the `SetVersion` command."""


def _add_documents_and_versions(tx: Tx) -> None:
    """Version 5 adds bucket documents to the control group, and object versions to shards."""
    documents.upgrade(tx)
    versions.upgrade(tx)
    completed_uploads.upgrade(tx)


def _add_tokens_and_idempotency(tx: Tx) -> None:
    """Version 6 adds API tokens to the control group, and stored responses for idempotency keys to every group."""
    api_tokens.upgrade(tx)
    idempotency.upgrade(tx)


def _add_quotas_and_classes(tx: Tx) -> None:
    """Version 8 adds quotas to the control group, and scan cursors and storage classes to shards."""
    quotas.upgrade(tx)
    cursors.upgrade(tx)
    classes.upgrade(tx)


def _add_regions(tx: Tx) -> None:
    """Version 12 adds the tables for replication between regions.

    The control group gains the federation config and the replication state of its resources. Shards gain replication
    entries and conflict records.
    """
    shared_control.upgrade(tx)
    shared_shard.upgrade(tx)
    versions.create_conflict_tables(tx)
    strong.upgrade(tx)


def _add_recovery_tables(tx: Tx) -> None:
    """Version 13 adds the tables for backup and restore.

    The control group gains generic records. Shards gain change trackers for restores, a changelog for backups, and the
    holds that retain that changelog.
    """
    records.upgrade(tx)
    history.upgrade(tx)
    trackers.upgrade(tx)


def _add_operations_tables(tx: Tx) -> None:
    """Version 15 adds the tables for cluster events, settings and resharding."""
    first_events.upgrade(tx)
    settings.upgrade(tx)
    reshardings.upgrade(tx)
    resharding.upgrade(tx)


def _add_slo_counters(tx: Tx) -> None:
    """Version 16 adds SLO counters to the control group.

    It also lets one command change several records, which alerting needs.
    """
    tallies.upgrade(tx)


def _enable_audit_group(_tx: Tx) -> None:
    """Version 17 changes no table. Reaching it shows that every node can host the audit log's Raft group."""


UPGRADES: Mapping[int, Upgrade] = {
    gates.CA_ROTATION: authorities.add_table,
    gates.BLOCK_HOLDINGS: holdings.upgrade,
    gates.OPERATORS: operators.upgrade,
    gates.BUCKET_DOCUMENTS: _add_documents_and_versions,
    gates.API_TOKENS: _add_tokens_and_idempotency,
    gates.REMOTES: remotes.upgrade,
    gates.QUOTAS: _add_quotas_and_classes,
    gates.PART_CHECKSUMS: part_checksums.upgrade,
    documents.RULES_VERSION: documents.upgrade_for_rules,
    classes.DEPOTS_VERSION: classes.create_restores_table,
    shared_shard.VERSION: _add_regions,
    records.VERSION: _add_recovery_tables,
    bundles.VERSION: bundles.upgrade,
    events.VERSION: _add_operations_tables,
    records.TOGETHER_VERSION: _add_slo_counters,
    trail.VERSION: _enable_audit_group,
}


@frozen
class Versions:
    """The group versions that a binary supports. Raises InvariantViolation if an upgrade is missing."""

    oldest: int = OLDEST
    newest: int = NEWEST
    upgrades: Mapping[int, Upgrade] = field(default_factory=lambda: UPGRADES)
    migrations: tuple[Migration, ...] = MIGRATIONS

    def __post_init__(self) -> None:
        require_ordered([migration.description for migration in self.migrations])
        by_function = range(self.oldest + 1, min(self.newest, BEFORE_MIGRATIONS) + 1)
        if not 1 <= self.oldest <= self.newest or set(self.upgrades) != set(by_function):
            raise InvariantViolation(f"no upgrades from version {self.oldest} to {self.newest}: {set(self.upgrades)}")

    def migrations_of(self, version: int) -> tuple[Migration, ...]:
        return tuple(migration for migration in self.migrations if migration.version == version)

    def checksum(self, version: int) -> str:
        """Returns one checksum of all the version's migrations, or "" if the version predates migrations."""
        if version <= BEFORE_MIGRATIONS:
            return ""
        return checksum_of(*(migration.description.checksum for migration in self.migrations_of(version)))


KNOWN = Versions()
"""The versions of this binary, validated at import time."""
