"""Migrates one node's SQLite stores and settings file to the formats that the cluster's active version allows.

Each SQLite file is migrated while it is not in use. The work is done on a copy, which then replaces the file.

    NAME              the store; the migration does not write to it
    NAME.migrating    the working copy; its table `migrating` records the copy's origin and the progress so far

Invariants:
* Migrations run once and in order, because each store records its format.
* After any failure, the store is intact in either the old or the new format. It stays usable, because a binary can read
  every format that it can migrate from. The other stores are still migrated.
* Each batch of rows is committed together with the progress record, so a migration resumes after a crash. If the store
  has changed meanwhile, the migration restarts from a new copy.
"""

from __future__ import annotations

import math
from codecs import BOM_UTF8
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager, nullcontext, suppress
from dataclasses import replace
from enum import StrEnum
from pathlib import Path
from typing import Any

import apsw

from dwd.base.clock import Clock
from dwd.base.errors import Corrupt, DwError, InvalidArgument, NoSpace, SafetyRefused, StorageFailed
from dwd.base.frozen import frozen
from dwd.base.migrations import Description, Scope
from dwd.base.releases import THIS
from dwd.base.units import MIB, format_bytes
from dwd.base.user_files import decode
from dwd.blocks.devices.marker import lock_directory
from dwd.features.upgrade.offline.definitions import Batches, Catalogue, Reformatting, Way
from dwd.features.upgrade.offline.history import Applied, MigrationHistory
from dwd.features.upgrade.offline.images import Images
from dwd.features.upgrade.offline.settings_text import rename_toml_keys
from dwd.runtime.files import Files
from dwd.runtime.private_files import rewrite

SUFFIX = ".migrating"
BATCH_ROWS = 10_000
SPACE_LEFT_BYTES = 64 * MIB
"""The space that must remain free after a working copy is created."""
_SIDE_FILES = ("-wal", "-shm", "-journal")
_UNHARMED = "the store is unchanged and the daemon can still use it"


class Direction(StrEnum):
    FORWARD = "forward"
    BACKWARD = "backward"


@frozen
class Store:
    scope: Scope
    path: Path


@frozen
class Run:
    """The result of one migration on one file."""

    migration: Description
    direction: Direction
    target: Path
    rows: int = 0
    seconds: float = 0.0
    error: DwError | None = None


@frozen
class Migrator:
    """Runs offline migrations. Its methods block, and a migration's error is returned in its `Run`."""

    catalogue: Catalogue
    history: MigrationHistory
    files: Files
    vfs: str
    clock: Clock
    by: str

    def migrate(self, stores: Sequence[Store], version: int, direction: Direction) -> list[Run]:
        """Migrates the stores toward `version`, in `direction` only. The caller holds the data directory's lock."""
        runs = [run for store in stores for run in self._migrate_store(store, version, direction, self.history)]
        if direction is Direction.BACKWARD:
            # A crash leaves working copies, and rows of what never took effect. A device that is gone leaves rows too.
            for store in (store for store in stores if self.catalogue.list_for_scope(store.scope)):
                with suppress(DwError):
                    WorkingCopy(store.path, self.files, self.vfs).discard()
            failed = {str(run.target) for run in runs if run.error}
            for row in self.history.rows():
                if row.version > version and row.scope != Scope.CONFIGURATION and row.target not in failed:
                    self.history.remove(row.number, row.target)
        return runs

    def dry_run(self, stores: Sequence[Store], version: int, images: Images) -> list[Run]:
        """Tests migrations on snapshots of the stores, so the daemon may be running.

        If a store's format is too new for `version`, it tests reverting that store. Otherwise it tests every pending
        migration, including those that run only after the upgrade is finalized.
        """
        runs = list[Run]()
        for number, store in enumerate(stores):
            if not (known := self.catalogue.list_for_scope(store.scope)) or not self.files.exists(store.path):
                continue
            done = list[Run]()
            try:
                image = replace(store, path=images.snapshot_database(store.path, f"store-{number}/{store.path.name}"))
                done += self._migrate_store(image, version, Direction.BACKWARD, None)
                done = done or list(self._migrate_store(image, known[-1].version, Direction.FORWARD, None))
                if done:  # the image may lie on another disk
                    WorkingCopy(store.path, self.files, self.vfs).require_room()
            except DwError as error:
                last = Run(migration=known[-1].description, direction=Direction.FORWARD, target=store.path)
                done = [replace(done[0] if done else last, error=error)]
            runs += [replace(run, target=store.path) for run in done]
        return runs

    def rename_settings(self, path: Path, version: int, *, dry_run: bool) -> list[Run]:
        """Renames the keys in the settings file to the names used at `version`. Pass the result to `record`.

        A dry run also tries the renamings of later versions. Raises StorageFailed, InvalidArgument or Conflict.
        """
        began, renamings = self.clock.monotonic(), self.catalogue.renamings
        try:
            text = decode(content := self.files.read(path))
        except OSError as error:
            raise InvalidArgument(
                "config.invalid", f"{path}: {error.strerror}", hint="run `dwd check-config`"
            ) from error
        steps = [(renaming, Direction.BACKWARD) for renaming in reversed(renamings) if renaming.version > version]
        steps += [(renaming, Direction.FORWARD) for renaming in renamings if renaming.version <= version or dry_run]
        runs = list[Run]()
        for renaming, direction in steps:
            names = (
                renaming.names if direction is Direction.FORWARD else [pair[::-1] for pair in reversed(renaming.names)]
            )
            before, text = text, rename_toml_keys(text, [(former, new) for former, new in names])
            rows = sum(old != new for old, new in zip(before.split("\n"), text.split("\n"), strict=True))
            if rows and not any(run.migration.number == renaming.number for run in runs):
                runs.append(Run(migration=renaming.description, direction=direction, target=path, rows=rows))
        if runs and not dry_run:
            rewrite(path, text.encode("utf-8-sig" if content.startswith(BOM_UTF8) else "utf-8"))
        return [replace(run, seconds=self.clock.monotonic() - began) for run in runs]

    def record(self, runs: Sequence[Run]) -> None:
        """Records the results of `rename_settings` in the history.

        This is a separate call because the settings file and the history belong to different system users.
        """
        for run in runs:
            if run.direction is Direction.FORWARD:
                self.history.add(self._build_history_row(run))
            else:
                self.history.remove(run.migration.number, str(run.target))

    def _migrate_store(
        self, store: Store, version: int, direction: Direction, history: MigrationHistory | None
    ) -> Iterator[Run]:
        forward, known = direction is Direction.FORWARD, self.catalogue.list_for_scope(store.scope)
        for migration in known if forward else reversed(known):
            if (migration.version <= version) != forward:
                continue
            run = Run(migration=migration.description, direction=direction, target=store.path)
            try:
                if self._read_format(store) == migration.format - forward:
                    yield self._apply(migration, run, history)
            except DwError as error:
                yield replace(run, error=error)
                return

    def _read_format(self, store: Store) -> int:
        """Returns the store's format, or 0 if the store is missing or damaged.

        Such a store needs no migration, because the component that uses it will create it again.
        """
        with suppress(Corrupt):
            return read_store_format(store.path, self.vfs) if self.files.exists(store.path) else 0
        return 0

    def _apply(self, migration: Reformatting, run: Run, history: MigrationHistory | None) -> Run:
        forward, began = run.direction is Direction.FORWARD, self.clock.monotonic()
        way = migration.forward if forward else migration.backward
        if isinstance(way, str):
            message = f"{run.migration} cannot be reverted: {way}"
            raise SafetyRefused("migration.irreversible", message, hint=f"keep dwd {THIS.series} on this node")
        copy = WorkingCopy(run.target, self.files, self.vfs)
        on_device = migration.scope is Scope.DEVICE_INDEX
        with closing(lock_directory(run.target.parent)) if on_device else nullcontext():
            try:
                rows = copy.write(run.migration, way, migration.format - (not forward))
                run = replace(run, rows=rows, seconds=self.clock.monotonic() - began)
                if history is not None and forward:
                    history.add(self._build_history_row(run))
                copy.publish()
            except DwError:
                copy.discard()
                raise
        return run

    def _build_history_row(self, run: Run) -> Applied:
        return Applied(
            number=run.migration.number,
            name=run.migration.name,
            checksum=run.migration.checksum,
            scope=run.migration.scopes[0],
            version=run.migration.version,
            target=str(run.target),
            release=str(THIS),
            by=self.by,
            unix_ms=self.clock.unix_ms(),
            duration_ms=round(run.seconds * 1000),
            rows=run.rows,
        )


def read_store_format(path: Path, vfs: str) -> int:
    """Returns a store's format number, or 0 if none is recorded. Raises StorageFailed or Corrupt."""
    with _translate_errors(f"reading {path}"), closing(_connect(path, vfs)) as store:
        return int(store.pragma("user_version"))


class WorkingCopy:
    """A copy of a store on which a migration runs.

    Call `write`, then `publish` or `discard`. They block, and raise NoSpace, StorageFailed and Corrupt.
    """

    def __init__(self, store: Path, files: Files, vfs: str) -> None:
        self._store = store
        self._path = store.with_name(store.name + SUFFIX)
        self._files = files
        self._vfs = vfs

    def write(self, migration: Description, way: Way, to_format: int) -> int:
        """Copies the store, migrates the copy to `to_format` and verifies it.

        Returns the number of rows that the batches changed.
        """
        with _translate_errors(f"applying {migration} to {self._store}"):
            origin = f"{migration.checksum} {to_format} {self._checkpoint_and_fingerprint()}"
            if not self._matches_fingerprint(origin):
                self._create_copy(origin, way)
            with closing(_connect(self._path, self._vfs)) as copy:
                while way.batches is not None and _apply_batch(copy, way.batches):
                    continue
                rows: int = copy.execute("SELECT done FROM migrating").get
                with _transaction(copy):
                    for statement in way.finish:
                        copy.execute(statement)  # nosemgrep: sql-from-values - declared as a literal
                    # nosemgrep: sql-from-values - declared as a literal
                    if copy.execute(way.verify).fetchall():
                        message = f"verification of {self._store} failed after {migration}"
                        raise Corrupt("migration.unverified", message, hint=_UNHARMED)
                    copy.execute("DROP TABLE migrating")
                    copy.pragma("user_version", to_format)
                copy.wal_checkpoint(mode=apsw.SQLITE_CHECKPOINT_TRUNCATE)
        return rows

    def require_room(self) -> None:
        with _translate_errors(f"measuring {self._store}"):
            needed, free = self._store.stat().st_size + SPACE_LEFT_BYTES, self._files.free_bytes(self._store.parent)[0]
        if free < needed:
            message = f"migrating {self._store} needs {format_bytes(needed)}, but only {format_bytes(free)} is free"
            raise NoSpace("migration.no_space", message, hint=f"free up space; {_UNHARMED}")

    def publish(self) -> None:
        # A write-ahead log that was left beside the store would be replayed into the copy.
        self._remove(self._store, _SIDE_FILES)
        with closing(self._files.open(self._path)) as file:
            file.sync()
        self._files.sync_directory(self._store.parent)
        self._files.rename(self._path, self._store)
        self._files.sync_directory(self._store.parent)

    def discard(self) -> None:
        self._remove(self._path, (*_SIDE_FILES, ""))

    def _checkpoint_and_fingerprint(self) -> str:
        """Checkpoints the store's write-ahead log, and returns a fingerprint that changes with the store's file."""
        with closing(_connect(self._store, self._vfs)) as store:
            store.pragma("user_version")
            store.wal_checkpoint(mode=apsw.SQLITE_CHECKPOINT_TRUNCATE)
        stat = self._store.stat()
        return f"{stat.st_ino} {stat.st_size} {stat.st_mtime_ns}"

    def _matches_fingerprint(self, origin: str) -> bool:
        with suppress(apsw.Error), closing(_connect(self._path, self._vfs)) as copy:
            return bool(copy.execute("SELECT origin FROM migrating").get == origin)
        return False

    def _create_copy(self, origin: str, way: Way) -> None:
        self.discard()
        self.require_room()
        with closing(apsw.Connection(str(self._path), vfs=self._vfs or None)) as copy:
            with closing(_connect(self._store, self._vfs)) as store, copy.backup("main", store, "main") as backup:
                backup.step()
            with _transaction(copy):
                copy.execute("CREATE TABLE migrating (origin TEXT NOT NULL, after NOT NULL, done INTEGER NOT NULL)")
                copy.execute("INSERT INTO migrating VALUES (?, ?, 0)", (origin, -math.inf))
                for statement in way.prepare:
                    copy.execute(statement)  # nosemgrep: sql-from-values - declared as a literal

    def _remove(self, path: Path, suffixes: tuple[str, ...]) -> None:
        for suffix in suffixes:
            if self._files.exists(side := path.with_name(path.name + suffix)):
                self._files.remove(side)


def _apply_batch(copy: apsw.Connection, batches: Batches) -> bool:
    """Migrates the next batch of rows, and returns whether any rows were left to migrate."""
    with _transaction(copy):
        after = copy.execute("SELECT after FROM migrating").get
        # nosemgrep: sql-from-values - declared as a literal
        keys: list[Any] = copy.execute(batches.keys, (after, BATCH_ROWS)).fetchall()
        if keys:
            copy.execute(batches.change, (after, keys[-1][0]))  # nosemgrep: sql-from-values - declared as a literal
            changed = copy.changes()
            copy.execute("UPDATE migrating SET after = ?, done = done + ?", (keys[-1][0], changed))
    return bool(keys)


def _connect(path: Path, vfs: str) -> apsw.Connection:
    return apsw.Connection(str(path), flags=apsw.SQLITE_OPEN_READWRITE, vfs=vfs or None)


@contextmanager
def _transaction(db: apsw.Connection) -> Iterator[None]:
    """Runs a transaction, and commits it unless the block raises.

    After a failure, the caller rolls back by closing the connection. An explicit ROLLBACK could raise its own error,
    which would hide a disk-full error.
    """
    db.execute("BEGIN IMMEDIATE")
    yield
    db.execute("COMMIT")


@contextmanager
def _translate_errors(doing: str) -> Iterator[None]:
    try:
        yield
    except apsw.FullError as error:
        raise NoSpace(
            "migration.no_space", f"no space left while {doing}", hint=f"free up space; {_UNHARMED}"
        ) from error
    except (apsw.Error, OSError) as error:
        damaged = isinstance(error, apsw.CorruptError | apsw.NotADBError)
        kind: type[DwError] = Corrupt if damaged else StorageFailed
        raise kind("migration.failed", f"{doing} failed: {error}", hint=_UNHARMED) from error
