"""`dwd migrate`: runs a node's offline migrations manually, including those of its settings file."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from dwd.base.errors import Conflict, NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import ClusterId, NodeId, parse_hex_id
from dwd.base.releases import require_not_later
from dwd.features.upgrade.offline.history import Applied
from dwd.features.upgrade.offline.images import open_image_directory
from dwd.features.upgrade.offline.migrator import Direction, Migrator, Run
from dwd.node.config.load import load_with_former_names
from dwd.node.config.settings import Settings
from dwd.node.data_dir.data_marker import DataMarker, read_marker
from dwd.node.data_dir.ownership import become_owner, get_invoking_user
from dwd.node.data_dir.paths import lock_data_dir, paths_of
from dwd.node.upgrade.offline import list_migratable_stores, make_migrator
from dwd.runtime.clock import SystemClock
from dwd.runtime.os_files import OsFiles


@frozen
class Migrated:
    version: int
    """The cluster version that is in effect, as recorded in the node's data directory."""
    runs: list[Run]
    notes: list[str]
    applied: list[Applied]
    """The migration history after the run."""


def migrate_node(config: Path | None, env: Mapping[str, str], *, dry_run: bool) -> Migrated:
    """Migrates the settings file, the device indexes and the metric history. `dry_run` tests this and changes nothing.

    Raises settings errors, NotFound (no data yet), VersionRefused or PermissionDenied.
    """
    settings, former = load_with_former_names(config, env)
    files, paths = OsFiles(), paths_of(settings)
    if not files.exists(paths.data_marker):
        message = f"{paths.data} contains no data, so the cluster's active version is unknown"
        raise NotFound(
            "migration.no_data", message, hint="run `dwd check-config` to see what to change in the settings"
        )
    marker = read_marker(files, paths.data_marker)
    require_not_later(marker.version, f"the data in {paths.data}", series=marker.series)
    migrator = make_migrator(settings, files, SystemClock(), by=get_invoking_user(env))
    migrator.history.require_known(migrator.catalogue)
    notes = [
        str(name.fault) for name in former if name.found.isupper() or (name.version > marker.version and not dry_run)
    ]
    # The settings file is usually root's, and all else has to stay the daemon's.
    runs = [] if config is None else migrator.rename_settings(config.resolve(), marker.version, dry_run=dry_run)
    become_owner(paths.identity)
    if dry_run:
        with open_image_directory(paths.working_copies_dir, patient=True) as images:
            runs += migrator.dry_run(list_migratable_stores(settings), marker.version, images)
    else:
        migrator.record(runs)
        try:
            runs += _migrate_stores(settings, migrator, marker)
        except Conflict:
            if any(migrator.catalogue.list_for_scope(store.scope) for store in list_migratable_stores(settings)):
                notes.append("the daemon is running, so its stores were skipped; it migrates them when it restarts")
    return Migrated(version=marker.version, runs=runs, notes=notes, applied=migrator.history.rows())


def _migrate_stores(settings: Settings, migrator: Migrator, marker: DataMarker) -> list[Run]:
    """Migrates the device indexes and the metric history while holding the lock on the data directory.

    The lock keeps daemons and other migrations out. It is released even if this process dies.
    """
    paths, stores = paths_of(settings), list_migratable_stores(settings)
    claim = lock_data_dir(
        migrator.files, paths, cluster=ClusterId(marker.cluster), node=NodeId(parse_hex_id(marker.node))
    )
    try:
        version = read_marker(migrator.files, paths.data_marker).version
        return [run for direction in Direction for run in migrator.migrate(stores, version, direction)]
    finally:
        claim.release()
