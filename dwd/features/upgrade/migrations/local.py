"""Performs one node's part of migrations: reporting versions, dry runs on its replicas, and log truncation."""

import asyncio
import threading
from collections.abc import Mapping
from pathlib import Path

from dwd.base.clock import Clock
from dwd.base.errors import Busy
from dwd.base.ids import GroupId, LogIndex
from dwd.base.limits import CALL_SECONDS
from dwd.features.upgrade.migrations.ports import HeldGroup, NodeVersions
from dwd.meta.core.versions import BEFORE_MIGRATIONS, KNOWN, Versions
from dwd.meta.store.databases import Databases
from dwd.meta.store.dry_run import DryRunResult, dry_run_migrations
from dwd.raft.host.host import Host
from dwd.runtime.files import Files

COPY = "rehearsal.sqlite"


class LocalMigrations:
    """Serves migration requests on this node. `scratch` is a directory with room for a copy of one group."""

    def __init__(
        self, *, host: Host, databases: Databases, files: Files, scratch: Path, clock: Clock, known: Versions = KNOWN
    ) -> None:
        self._host, self._databases, self._clock, self._known = host, databases, clock, known
        self._files, self._scratch = files, scratch
        self._rehearsing = threading.Lock()

    def tell(self) -> NodeVersions:
        """Returns this binary's migration checksums and the version of each local data replica."""
        statuses = [self._host.status(group) for group in self._host.groups() if self._host.serves(group)]
        return NodeVersions(
            checksums={v: self._known.checksum(v) for v in range(BEFORE_MIGRATIONS + 1, self._known.newest + 1)},
            groups=tuple(
                HeldGroup(group=status.group, version=status.version, leads=self._host.leads(status.group))
                for status in statuses
                if not status.witness
            ),
        )

    async def rehearse(self, group: GroupId, version: int) -> DryRunResult:
        """Migrates a copy of the replica to `version`. Raises NoSpace, Unavailable, or Busy during another dry run."""
        # A follower applies lazily, and its copy would lack the latest rows.
        await self._host.read_index(group, deadline=self._clock.monotonic() + CALL_SECONDS)
        stop = threading.Event()
        try:
            return await asyncio.to_thread(self._dry_run_on_copy, group, version, stop)
        finally:
            stop.set()

    async def cut_logs(self, marks: Mapping[GroupId, LogIndex]) -> None:
        """Truncates each local Raft log through its group's index in `marks`.

        Those entries can then never be applied or sent again. Raises Busy if a log cannot be truncated yet, and passes
        on errors from reads and compaction. The caller retries until the call succeeds.
        """
        for group in self._host.groups():
            status = self._host.status(group)
            if group not in marks or status.failed is not None:
                raise _make_busy_error(f"its replica of group {group} has failed or is about to be removed")
            if status.first > marks[group]:
                continue
            if not status.witness:
                await self._host.read_index(group, deadline=self._clock.monotonic() + CALL_SECONDS)
            if (await self._host.compact(group)).first <= marks[group]:
                raise _make_busy_error(f"a follower still needs its log of group {group}")

    def _dry_run_on_copy(self, group: GroupId, version: int, stop: threading.Event) -> DryRunResult:
        if not self._rehearsing.acquire(blocking=False):
            raise Busy(
                "migration.rehearsing",
                "a migration dry run is already in progress on this node",
                hint="retry after it finishes",
            )
        copy = self._scratch / COPY
        try:
            self._files.make_directory(self._scratch)
            self._remove_copy()  # a crash may have left one, with a journal that would be played into the next
            self._databases.copy(group, copy)
            return dry_run_migrations(copy, self._known, version, clock=self._clock, stop=stop)
        finally:
            try:
                self._remove_copy()
            finally:
                self._rehearsing.release()

    def _remove_copy(self) -> None:
        for path in self._scratch.glob(f"{COPY}*"):
            self._files.remove(path)


def _make_busy_error(why: str) -> Busy:
    return Busy("migration.log_not_cut", why, hint="see `dwctl raft status`")
