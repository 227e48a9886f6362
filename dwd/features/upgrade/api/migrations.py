"""Migrations as messages."""

from __future__ import annotations

from dwd.base.migrations import Description
from dwd.base.version import VERSION
from dwd.features.upgrade.migrations.engine import MigrationEngine
from dwd.features.upgrade.migrations.status import MigrationStatus, State
from dwd.pb.admin.v1 import upgrades_pb2 as pb

ON_EACH_NODE = "on each node"


async def list_migrations(engine: MigrationEngine, active: int) -> pb.ListMigrationsReply:
    """Each node keeps the ledger of its offline migrations itself, so the cluster knows only whether they may run."""
    offline = (_described(one, State.PENDING if one.version > active else ON_EACH_NODE) for one in engine.offline)
    every = [*map(_surveyed, await engine.survey()), *offline]
    return pb.ListMigrationsReply(release=VERSION, active_version=active, migrations=every)


async def rehearse(engine: MigrationEngine) -> pb.MigrationRehearsal:
    found = await engine.rehearse()
    return pb.MigrationRehearsal(
        groups=found.groups,
        rows=found.rows,
        seconds=found.seconds,
        estimated_seconds=found.estimated_seconds,
        faults=found.faults,
    )


def _described(migration: Description, state: str) -> pb.MigrationInfo:
    return pb.MigrationInfo(
        number=migration.number,
        name=migration.name,
        kind=migration.kind,
        scopes=migration.scopes,
        version=migration.version,
        checksum=migration.checksum,
        irreversible=migration.irreversible,
        state=state,
    )


def _surveyed(status: MigrationStatus) -> pb.MigrationInfo:
    info = _described(status.description, status.state)
    info.groups, info.groups_done = status.groups, status.groups_done
    info.rows_done, info.rows_left = status.rows_walked, status.rows_left
    info.by, info.started_unix_ms, info.seconds = status.by, status.started_unix_ms, status.duration_ms / 1000
    return info
