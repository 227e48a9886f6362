"""Writes and reads the log for one replica.

Once a write is durable, the messages that waited for it are sent. Reads fetch old entries for lagging peers.
"""

import asyncio
from functools import partial

from dwd.base.errors import Busy, Corrupt, InvariantViolation, NotFound
from dwd.base.ids import GroupId, ReplicaId
from dwd.raft.core.effects import Effects, Fetch
from dwd.raft.core.node import Node
from dwd.raft.core.types import Entry
from dwd.raft.host.context import HostContext
from dwd.raft.host.routes import Routes
from dwd.raft.ports import LogWrite

FETCH_RETRY_SECONDS = 0.1


class LogWork:
    """Runs one replica's log writes and reads, and reports their completion to the Raft core until closed."""

    def __init__(self, group: GroupId, replica: ReplicaId, core: Node, routes: Routes, context: HostContext) -> None:
        self._group = group
        self._replica = replica
        self._core = core
        self._routes = routes
        self._context = context
        self._closed = False
        self.writes = 0
        """The number of queued or running writes."""

    def close(self) -> None:
        self._closed = True

    def persist(self, effects: Effects) -> None:
        """Persists the effects, then sends the messages that depend on them."""
        if effects.must_persist() or effects.tail_confirmed:
            write = LogWrite(
                group=self._group,
                replica=self._replica,
                hard_state=effects.hard_state,
                entries=effects.entries,
                reset=effects.snapshot,
                tail_confirmed=effects.tail_confirmed,
            )
            self.writes += 1
            self._context.persister.queue(write, partial(self._on_durable, effects))
        elif self.writes:
            if effects.messages_durable:
                self.writes += 1
                self._context.persister.queue(None, partial(self._on_durable, effects))
        else:
            self._core.report_persisted(effects.write)
            if effects.messages_durable:
                self._routes.send(effects.messages_durable)

    def fetch(self, fetch: Fetch) -> None:
        """Starts reading entries that the core has evicted from its cache."""
        self._context.spawn(self._group, self._fetch(fetch), name="fetch")

    def _on_durable(self, effects: Effects) -> None:
        self.writes -= 1
        if self._closed:
            return
        if effects.messages_durable:
            self._routes.send(effects.messages_durable)
        try:
            self._core.report_persisted(effects.write)
        except (InvariantViolation, Corrupt) as error:
            self._context.fail(self._group, error)
        else:
            self._context.stir(self._group)

    async def _fetch(self, fetch: Fetch) -> None:
        entries: tuple[Entry, ...] | None = None
        while entries is None and not self._closed:
            try:
                entries = await self._context.log.read(self._group, fetch.first, fetch.last, fetch.bytes_max)
            except NotFound:
                entries = ()
            except Busy:  # out of file descriptors: retry, because the follower needs exactly these entries
                await asyncio.sleep(FETCH_RETRY_SECONDS)
        if entries is not None and not self._closed:
            self._core.supply_entries(fetch.target, entries)
            self._context.stir(self._group)
