"""Records the migrations that this node has applied to its local files, such as its SQLite stores.

For each migration, there is one record per file that it changed:

    data_dir/migrations/NUMBER-DIGEST.json    an `Applied`; DIGEST is the digest of the migrated file's path

This history does not decide which migrations run, because each SQLite store records its own format. It is used only to
reject a binary that lacks an applied migration, or has a different checksum for one.
Invariant: a record is durable before its migration takes effect, and is deleted only after the migration is reverted.
"""

from __future__ import annotations

import hashlib
from pathlib import Path

from dwd.base.errors import Corrupt, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.json_form import from_json, to_json
from dwd.base.migrations import Scope, checksum_changed_error
from dwd.base.version import VERSION
from dwd.features.upgrade.offline.definitions import Catalogue
from dwd.runtime.files import Files


@frozen
class Applied:
    """The record of an applied migration. Older and newer releases read it too, so fields may only be added."""

    number: int
    name: str
    checksum: str
    scope: str
    version: int
    target: str
    """The path of the file that was migrated."""
    release: str
    by: str
    unix_ms: int
    duration_ms: int
    rows: int


class MigrationHistory:
    """The applied migrations on disk. Its methods block, and raise StorageFailed."""

    def __init__(self, files: Files, directory: Path) -> None:
        self._files = files
        self._directory = directory

    def rows(self) -> list[Applied]:
        """Returns the applied migrations. Raises Corrupt if a record cannot be parsed."""
        names = self._files.list(self._directory) if self._files.exists(self._directory) else []
        return [self._read(self._directory / name) for name in names if name.endswith(".json")]

    def add(self, row: Applied) -> None:
        self._files.make_directory(self._directory)
        self._files.write_durably(self._path(row.number, row.target), to_json(row) + b"\n")

    def remove(self, number: int, target: str) -> None:
        if self._files.exists(path := self._path(number, target)):
            self._files.remove(path)
            self._files.sync_directory(self._directory)

    def require_known(self, catalogue: Catalogue) -> None:
        """Checks that this binary knows the migrations that were applied on this node.

        Raises VersionRefused if `catalogue` lacks a migration that was applied to a store, or if a checksum differs.
        """
        checksums = {migration.number: migration.checksum for migration in catalogue.descriptions}
        for row in self.rows():
            what = f"migration {row.number} ({row.name})"
            if checksums.get(row.number, row.checksum) != row.checksum:
                raise checksum_changed_error(what, str(self._directory))
            # A settings file speaks for itself, and may have been replaced since.
            if row.number not in checksums and row.scope != Scope.CONFIGURATION:
                raise VersionRefused(
                    "migration.unknown",
                    f"dwd {row.release} applied {what} to {row.target}, but dwd {VERSION} does not support it",
                    hint=f"run dwd {row.release}; after a rollback, run its `dwd migrate` to revert the migration",
                )

    def _read(self, path: Path) -> Applied:
        try:
            return from_json(Applied, self._files.read(path))
        except Corrupt as error:
            hint = "remove that file; each store records its own format"
            raise Corrupt("migration.ledger_damaged", f"cannot read {path}", hint=hint) from error

    def _path(self, number: int, target: str) -> Path:
        return self._directory / f"{number}-{hashlib.sha256(target.encode()).hexdigest()[:16]}.json"
