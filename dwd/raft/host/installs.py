"""Putting a snapshot in the place of a replica's state: one the core asked for, or one that ends a quarantine.

While one of the first kind is installed, what the core wants persisted and applied waits, for it stands behind the
snapshot in the order of writes (`Effects`, duty 2). One of the second kind touches no log: it only moves the state
machine forward, inside what the log holds.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import structlog

from dwd.base.errors import Busy, InvariantViolation, NoSpace
from dwd.base.former_keywords import accept_former_keywords
from dwd.base.ids import GroupId
from dwd.raft.core.effects import Effects
from dwd.raft.core.types import SnapshotMeta
from dwd.raft.host.applier import Applier
from dwd.raft.host.context import HostContext

_log = structlog.get_logger("dwd.raft")

INSTALL_RETRY_SECONDS = 1.0
"""After a snapshot found no space."""


@accept_former_keywords(around="context")
class Installs:
    """The installs of one replica, one at a time.

    `installed(snapshot, effects)` is called when a snapshot that the core asked for has become the state, with all that
    waited for it, in order; `replaced(snapshot)` when one has taken the place of a state that was not to be trusted.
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
        """Effects whose persisting and applying wait for a snapshot that is being installed."""
        self._fetched: tuple[SnapshotMeta, Path] | None = None
        self._replacing = False

    @property
    def under_way(self) -> bool:
        return self._held is not None or self._replacing

    def holds(self, effects: Effects) -> bool:
        """Whether `effects` are kept here until the install that is under way is done."""
        if self._held is None:
            return False
        self._held.append(effects)
        return True

    @contextmanager
    def offering(self, snapshot: SnapshotMeta, path: Path) -> Iterator[None]:
        """Have the file at hand for what begins inside; without that it is deleted."""
        self._fetched = (snapshot, path)
        try:
            yield
        finally:
            self._fetched = None
            if self._held is None:
                path.unlink(missing_ok=True)

    def begin(self, effects: Effects, snapshot: SnapshotMeta, *, witness: bool) -> None:
        """Install the snapshot that `effects` ask for from the file at hand; a witness needs none."""
        fetched = (snapshot, Path()) if witness else self._fetched
        if fetched is None or fetched[0] != snapshot:
            raise InvariantViolation("the core installs a snapshot that was not fetched", group=self._group)
        self._held = [effects]
        self._context.spawn(self._group, self._install(*fetched), name="install")

    def replace(self, snapshot: SnapshotMeta, path: Path) -> None:
        """Put the leader's state in the place of a quarantined one; log and vote stay as they are."""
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
