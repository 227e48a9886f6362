"""Installs a downloaded Raft snapshot as a replica's new state machine.

There are two kinds of install:
* The Raft algorithm (the core) requests one when the replica lags too far to catch up from the log. Later log writes
  and applies then wait for the install, to preserve their order (`Effects`, step 2).
* A replica in quarantine, whose state is not trusted, replaces that state (`quarantine.py`). This leaves the log
  unchanged, and only moves the state machine to a position within that log.
"""

import asyncio
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import structlog

from dwd.base.errors import Busy, InvariantViolation, NoSpace
from dwd.base.ids import GroupId
from dwd.raft.core.effects import Effects
from dwd.raft.core.types import SnapshotMeta
from dwd.raft.host.applier import Applier
from dwd.raft.host.context import HostContext

_log = structlog.get_logger("dwd.raft")

INSTALL_RETRY_SECONDS = 1.0
"""The delay after an install fails with NoSpace or Busy."""


class Installs:
    """Runs one replica's snapshot installs, one at a time.

    `installed(snapshot, effects)` is called after an install that the core requested, with the deferred effects in
    order. `replaced(snapshot)` is called after a snapshot replaces a quarantined state.
    """

    def __init__(
        self,
        group: GroupId,
        applier: Applier,
        context: HostContext,
        *,
        installed: Callable[[SnapshotMeta, Sequence[Effects]], None],
        replaced: Callable[[SnapshotMeta], None],
    ) -> None:
        self._group = group
        self._applier = applier
        self._context = context
        self._installed = installed
        self._replaced = replaced
        self._held: list[Effects] | None = None
        """The effects that are not persisted or applied until the running snapshot install finishes."""
        self._fetched: tuple[SnapshotMeta, Path] | None = None
        self._replacing = False

    @property
    def is_running(self) -> bool:
        return self._held is not None or self._replacing

    def defer_if_installing(self, effects: Effects) -> bool:
        """Defers `effects` if an install is running, and returns whether it did."""
        if self._held is None:
            return False
        self._held.append(effects)
        return True

    @contextmanager
    def provide_file(self, snapshot: SnapshotMeta, path: Path) -> Iterator[None]:
        """Makes a fetched snapshot file available to `begin` during the `with` block.

        The file is deleted if no install starts.
        """
        self._fetched = (snapshot, path)
        try:
            yield
        finally:
            self._fetched = None
            if self._held is None:
                path.unlink(missing_ok=True)

    def begin(self, effects: Effects, snapshot: SnapshotMeta, *, witness: bool) -> None:
        """Starts installing the file passed to `provide_file`. A witness needs no file."""
        fetched = (snapshot, Path()) if witness else self._fetched
        if fetched is None or fetched[0] != snapshot:
            raise InvariantViolation("the core installs a snapshot that was not fetched", group=self._group)
        self._held = [effects]
        self._context.spawn(self._group, self._install(*fetched), name="install")

    def replace(self, snapshot: SnapshotMeta, path: Path) -> None:
        """Replaces a quarantined state with the leader's snapshot. The log and vote are unchanged."""
        self._replacing = True
        self._context.spawn(self._group, self._replace(snapshot, path), name="reseed")

    async def _install(self, snapshot: SnapshotMeta, path: Path) -> None:
        await self._install_file(snapshot, path)
        held, self._held = self._held or [], None
        self._installed(snapshot, held)

    async def _replace(self, snapshot: SnapshotMeta, path: Path) -> None:
        try:
            await self._install_file(snapshot, path)
        finally:
            self._replacing = False
        self._replaced(snapshot)

    async def _install_file(self, snapshot: SnapshotMeta, path: Path) -> None:
        while True:
            try:
                await self._applier.install(path, snapshot)
            except (NoSpace, Busy) as error:
                _log.error("snapshot cannot be installed yet", group=self._group, error=error.message)
                await asyncio.sleep(INSTALL_RETRY_SECONDS)
            else:
                return
