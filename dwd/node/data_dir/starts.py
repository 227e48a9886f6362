"""Detects that a directory is an older copy of the one this node last used, as after a restore or rollback.

Each start of the node writes a new random token into the directory, and records that token in the identity directory.
An older copy holds an older token.

    identity_dir/starts.json   {directory: [valid tokens]}; the old and the new one while a token is being replaced
    DIRECTORY/started          the token

An old Raft log may lack entries and votes that this node acknowledged, so it is treated like a truncated log
(dwd.raft.core.unverified_tail). An old device may lack fragments, so the cluster checks which ones it still has.
Hazard: a rollback to a moment *after* the node's last start is not detected, because the token is the same. So if you
roll back the disk of a stopped node, also empty the directory before you start the node.
"""

import json
import threading
from pathlib import Path

import structlog

from dwd.base.clock import Rng
from dwd.base.errors import DwError
from dwd.runtime.config.paths import Paths
from dwd.runtime.files import Files
from dwd.runtime.private_files import write_private

MARK = "started"
TOKEN_BYTES = 16
_log = structlog.get_logger("dwd.node")


class StartTokens:
    def __init__(self, paths: Paths, files: Files, rng: Rng) -> None:
        self._record = paths.starts
        self._files = files
        self._rng = rng
        self._current = _load(paths.starts)
        self._writing = threading.Lock()  # devices open side by side, each on its own thread

    def is_outdated_copy(self, directory: Path) -> bool:
        """Returns whether the directory is older than the one last used at this path. A new path is trusted.

        Call this before using anything in the directory.
        """
        known = self._current.get(str(directory))
        old = known is not None and self._read_token(directory) not in known
        if old:
            _log.warning(
                "directory is older than the one this node last used, or has moved here",
                path=str(directory),
                hint="check that the right disks are mounted",
            )
        return old

    def has_used(self, directory: Path) -> bool:
        return str(directory) in self._current

    def has_current_token(self, directory: Path) -> bool:
        """Returns whether the directory holds a current token, even if that token was written at another path."""
        token = self._read_token(directory)
        return any(token in tokens for tokens in list(self._current.values()))

    def renew(self, directory: Path) -> None:
        """Writes a new token, which marks the directory as current. Raises StorageFailed.

        After this, `is_outdated_copy` returns False. So if the directory is an old copy, first record durably that
        its data may be incomplete.
        """
        present, new = self._read_token(directory), self._rng.token_bytes(TOKEN_BYTES).hex()
        self._save(directory, [present, new])
        self._files.write_durably(directory / MARK, new.encode() + b"\n")
        self._save(directory, [new])

    def drop_tokens(self, directory: Path) -> None:
        """Drops the directory's tokens, so that its content counts as new."""
        with self._writing:
            if self._current.pop(str(directory), None) is not None:
                self._write()

    def mark_all_outdated(self) -> None:
        """Makes every directory count as an old copy at the next start, because the node runs on from other ones."""
        with self._writing:
            self._current = {directory: [] for directory in self._current}
            self._write()

    def _read_token(self, directory: Path) -> str:
        try:
            return self._files.read(directory / MARK).decode(errors="replace").strip()
        except DwError:
            return ""

    def _save(self, directory: Path, tokens: list[str]) -> None:
        with self._writing:
            self._current[str(directory)] = tokens
            self._write()

    def _write(self) -> None:
        write_private(self._record, json.dumps(self._current, indent=2, sort_keys=True).encode() + b"\n")


def _load(path: Path) -> dict[str, list[str]]:
    """Reads the recorded tokens. If the file is unreadable there are none, so every directory is trusted."""
    try:
        document = json.loads(path.read_text())
        return {str(directory): [str(token) for token in tokens] for directory, tokens in document.items()}
    except OSError, ValueError, TypeError, AttributeError:
        return {}
