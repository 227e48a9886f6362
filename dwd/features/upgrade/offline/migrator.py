"""Brings the stores and the settings file of one node to the formats that its cluster's active version allows.

Invariants: migrations run in order and once, because each store tells its own format. A store that fails keeps no
other waiting, and stays usable: a binary reads every format that it can migrate from.
"""

from __future__ import annotations

from codecs import BOM_UTF8
from collections.abc import Iterator, Sequence
from contextlib import closing, nullcontext, suppress
from dataclasses import replace
from enum import StrEnum
from pathlib import Path

from dwd.base.clock import Clock
from dwd.base.errors import Corrupt, DwError, InvalidArgument, SafetyRefused
from dwd.base.frozen import frozen
from dwd.base.migrations import Description, Scope
from dwd.base.releases import THIS
from dwd.base.user_files import decode
from dwd.blocks.devices.marker import lock_directory
from dwd.features.upgrade.offline.definitions import Catalogue, Reformatting
from dwd.features.upgrade.offline.history import Applied, MigrationHistory
from dwd.features.upgrade.offline.images import Images
from dwd.features.upgrade.offline.settings_text import renamed
from dwd.features.upgrade.offline.working_copy import WorkingCopy, format_of
from dwd.runtime.files import Files
from dwd.runtime.private_files import rewrite


class Direction(StrEnum):
    FORWARD = "forward"
    BACKWARD = "backward"


@frozen
class Store:
    scope: Scope
    path: Path


@frozen
class Run:
    """What came of one migration on one file."""

    migration: Description
    direction: Direction
    target: Path
    rows: int = 0
    seconds: float = 0.0
    error: DwError | None = None


@frozen
class Migrator:
    """Its methods block. What a migration raises comes back in its `Run`."""

    catalogue: Catalogue
    history: MigrationHistory
    files: Files
    vfs: str
    clock: Clock
    by: str

    def migrate(self, stores: Sequence[Store], version: int, direction: Direction) -> list[Run]:
        """Moves the stores toward `version`, in one direction only. The caller holds the claim on the data."""
        runs = [run for store in stores for run in self._migrate(store, version, direction, self.history)]
        if direction is Direction.BACKWARD:
            # A crash leaves working copies, and rows of what never took effect. A device that is gone leaves rows too.
            for store in (store for store in stores if self.catalogue.of(store.scope)):
                with suppress(DwError):
                    WorkingCopy(store.path, self.files, self.vfs).discard()
            failed = {str(run.target) for run in runs if run.error}
            for row in self.history.rows():
                if row.version > version and row.scope != Scope.CONFIGURATION and row.target not in failed:
                    self.history.remove(row.number, row.target)
        return runs

    def rehearse(self, stores: Sequence[Store], version: int, images: Images) -> list[Run]:
        """Runs on images whatever is due at `version`, and whatever finalising will bring. The daemon may run."""
        runs = list[Run]()
        for number, store in enumerate(stores):
            if not (known := self.catalogue.of(store.scope)) or not self.files.exists(store.path):
                continue
            done = list[Run]()
            try:
                image = replace(store, path=images.of_database(store.path, f"store-{number}/{store.path.name}"))
                done += self._migrate(image, version, Direction.BACKWARD, None)
                done = done or list(self._migrate(image, known[-1].version, Direction.FORWARD, None))
                if done:  # the image may lie on another disk
                    WorkingCopy(store.path, self.files, self.vfs).require_room()
            except DwError as error:
                last = Run(migration=known[-1].description, direction=Direction.FORWARD, target=store.path)
                done = [replace(done[0] if done else last, error=error)]
            runs += [replace(run, target=store.path) for run in done]
        return runs

    def rename(self, path: Path, version: int, *, dry_run: bool) -> list[Run]:
        """Gives the settings file the names that `version` has. Pass what it returns to `record`.

        A dry run also tries what finalising will bring. Raises StorageFailed, InvalidArgument, Conflict.
        """
        began, renamings = self.clock.monotonic(), self.catalogue.renamings
        try:
            text = decode(content := self.files.read(path))
        except OSError as error:
            raise InvalidArgument("config.invalid", f"{path}: {error.strerror}", hint="`dwd check-config`") from error
        steps = [(one, Direction.BACKWARD) for one in reversed(renamings) if one.version > version]
        steps += [(one, Direction.FORWARD) for one in renamings if one.version <= version or dry_run]
        runs = list[Run]()
        for one, direction in steps:
            names = one.names if direction is Direction.FORWARD else [pair[::-1] for pair in reversed(one.names)]
            before, text = text, renamed(text, [(former, new) for former, new in names])
            rows = sum(old != new for old, new in zip(before.split("\n"), text.split("\n"), strict=True))
            if rows and not any(run.migration.number == one.number for run in runs):
                runs.append(Run(migration=one.description, direction=direction, target=path, rows=rows))
        if runs and not dry_run:
            rewrite(path, text.encode("utf-8-sig" if content.startswith(BOM_UTF8) else "utf-8"))
        return [replace(run, seconds=self.clock.monotonic() - began) for run in runs]

    def record(self, runs: Sequence[Run]) -> None:
        """Notes in the ledger what `rename` did. It is a step of its own, because the files have different owners."""
        for run in runs:
            if run.direction is Direction.FORWARD:
                self.history.add(self._row(run))
            else:
                self.history.remove(run.migration.number, str(run.target))

    def _migrate(
        self, store: Store, version: int, direction: Direction, history: MigrationHistory | None
    ) -> Iterator[Run]:
        forward, known = direction is Direction.FORWARD, self.catalogue.of(store.scope)
        for one in known if forward else reversed(known):
            if (one.version <= version) != forward:
                continue
            run = Run(migration=one.description, direction=direction, target=store.path)
            try:
                if self._format(store) == one.format - forward:
                    yield self._apply(one, run, history)
            except DwError as error:
                yield replace(run, error=error)
                return

    def _format(self, store: Store) -> int:
        """A store that is missing or damaged has none: its owner makes it anew."""
        with suppress(Corrupt):
            return format_of(store.path, self.vfs) if self.files.exists(store.path) else 0
        return 0

    def _apply(self, migration: Reformatting, run: Run, history: MigrationHistory | None) -> Run:
        forward, began = run.direction is Direction.FORWARD, self.clock.monotonic()
        way = migration.forward if forward else migration.backward
        if isinstance(way, str):
            message = f"{run.migration} cannot be taken back: {way}"
            raise SafetyRefused("migration.irreversible", message, hint=f"keep dwd {THIS.series} on this node")
        copy = WorkingCopy(run.target, self.files, self.vfs)
        on_device = migration.scope is Scope.DEVICE_INDEX
        with closing(lock_directory(run.target.parent)) if on_device else nullcontext():
            try:
                rows = copy.write(run.migration, way, migration.format - (not forward))
                run = replace(run, rows=rows, seconds=self.clock.monotonic() - began)
                if history is not None and forward:
                    history.add(self._row(run))
                copy.publish()
            except DwError:
                copy.discard()
                raise
        return run

    def _row(self, run: Run) -> Applied:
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
