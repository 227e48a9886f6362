"""Runs offline migrations, which convert a node's local databases while they are closed.

Migrations run forward before the daemon opens the databases, and backward after it has closed them. The backward run
prepares for a rollback. The newer release must revert its own migrations, because the earlier release does not know
them.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.migrations import Scope
from dwd.blocks.devices.device_index import INDEX
from dwd.features.upgrade.offline.catalogue import OFFLINE
from dwd.features.upgrade.offline.history import MigrationHistory
from dwd.features.upgrade.offline.images import remove_stale_images
from dwd.features.upgrade.offline.migrator import Direction, Migrator, Store
from dwd.node.config.settings import Settings
from dwd.node.context import NodeContext
from dwd.node.data_dir.data_marker import read_marker
from dwd.node.data_dir.paths import paths_of
from dwd.runtime.files import Files

_log = structlog.get_logger("dwd.node")


def list_migratable_stores(settings: Settings) -> tuple[Store, ...]:
    indexes = (Store(scope=Scope.DEVICE_INDEX, path=device.path / INDEX) for device in settings.devices)
    return (*indexes, Store(scope=Scope.ARCHIVE, path=paths_of(settings).metric_history))


def make_migrator(settings: Settings, files: Files, clock: Clock, *, by: str, vfs: str = "") -> Migrator:
    history = MigrationHistory(files, paths_of(settings).migrations)
    return Migrator(catalogue=OFFLINE, history=history, files=files, vfs=vfs, clock=clock, by=by)


@asynccontextmanager
async def run_offline_migrations(node_context: NodeContext) -> AsyncIterator[None]:
    """Migrates forward on entry and backward on exit. A failed migration is only logged.

    Raises VersionRefused if the history has a migration that this binary does not know.
    """
    settings, files = node_context.settings, node_context.files
    migrator = make_migrator(settings, files, node_context.clock, by="daemon", vfs=node_context.vfs)
    migrator.history.require_known(migrator.catalogue)

    def migrate(direction: Direction) -> None:
        try:
            runs = migrator.migrate(
                list_migratable_stores(settings), read_marker(files, node_context.paths.data_marker).version, direction
            )
        except DwError as error:
            _log.error("offline migrations failed", direction=direction, code=error.code, error=error.message)
            return
        for run in runs:
            log = _log.bind(migration=run.migration.name, direction=direction, target=str(run.target))
            if run.error is None:
                log.info("migrated", rows=run.rows, seconds=round(run.seconds, 3))
            else:
                log.error("a migration failed", code=run.error.code, error=run.error.message, hint=run.error.hint)

    await asyncio.to_thread(remove_stale_images, node_context.paths.working_copies_dir)
    await asyncio.to_thread(migrate, Direction.FORWARD)
    try:
        yield
    finally:
        await asyncio.to_thread(migrate, Direction.BACKWARD)
