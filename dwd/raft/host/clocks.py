"""Polls the clocks of other voters, and transfers this node's leaderships if the local clock is wrong.

The clocks are compared once a second. At most PEERS_MAX nodes are polled, those with the lowest IDs, so that all nodes
use the same ones. Polling is faster while no quorum of clocks is known. This lets a newly started node detect a wrong
clock before it can win an election.
"""

import asyncio
from collections.abc import Awaitable, Callable
from typing import Protocol

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.ids import GroupId, NodeId
from dwd.raft.core.types import Role
from dwd.raft.host.clock_guard import HANDOVER_SECONDS, RENEW_SECONDS, ClockGuard
from dwd.raft.host.engine import Engine
from dwd.raft.host.relays import list_comparison_nodes

_log = structlog.get_logger("dwd.raft")

PEERS_MAX = 32
PROBE_SECONDS = 1.0
HASTE_SECONDS = 0.25
"""The polling interval while no quorum of clocks is known."""
ANSWER_SECONDS = 0.5
"""The timeout of one poll. A slower reply would be too imprecise."""


class PeerClocks(Protocol):
    """Reads other nodes' clocks."""

    async def unix_ms(self, node: NodeId, *, seconds: float) -> int:
        """Returns the node's wall clock time. Raises DwError."""
        ...


class ClockProbe:
    """Polls peer clocks. `hand_over(group, deadline)` must transfer leadership or raise DwError."""

    def __init__(
        self,
        *,
        node: NodeId,
        clock: Clock,
        peers: PeerClocks,
        engine: Engine,
        guard: ClockGuard,
        hand_over: Callable[[GroupId, float], Awaitable[object]],
    ) -> None:
        self._node = node
        self._clock = clock
        self._peers = peers
        self._engine = engine
        self._guard = guard
        self._hand_over = hand_over
        self._poll_now = asyncio.Event()
        self._quiet_at = float("-inf")

    async def run(self) -> None:
        """Polls until canceled."""
        self._guard.set_jump_callback(self._on_clock_jump)
        while True:
            self._poll_now.clear()
            nodes = self._list_peers()
            self._check_skew(nodes)
            self._update_idle_state()
            if due_nodes := [node for node in nodes if self._guard.should_poll(node)]:
                async with asyncio.TaskGroup() as polls:
                    for node in due_nodes:
                        _ = polls.create_task(self._poll_clock(node))
                self._check_skew(nodes)
            if self._engine.pulse.is_quiet:
                await self._engine.pulse.wait()
                continue
            lacks_quorum = bool(nodes) and self._guard.status().offset_seconds is None
            try:
                async with asyncio.timeout(HASTE_SECONDS if lacks_quorum else PROBE_SECONDS):
                    _ = await self._poll_now.wait()
            except TimeoutError:
                continue

    def _update_idle_state(self) -> None:
        """Tells the clock guard whether the cluster was idle within the last RENEW_SECONDS."""
        now = self._clock.monotonic()
        if self._engine.pulse.is_quiet:
            self._quiet_at = now
        self._guard.is_quiet = now < self._quiet_at + RENEW_SECONDS

    def _on_clock_jump(self) -> None:
        """Wakes the cluster so that every node polls its peers' clocks again. Other clocks may have jumped too."""
        self._engine.quiet.resume(seconds=RENEW_SECONDS + PROBE_SECONDS)
        self._poll_now.set()

    def _list_peers(self) -> list[NodeId]:
        """Returns the nodes whose clocks to poll, which are normally the other voters of this node's groups.

        In a large group, a learner instead polls a few members whose IDs follow its own, to keep load off the voters.
        """
        nodes: set[NodeId] = set()
        for replica in self._engine.replicas.values():
            nodes.update(list_comparison_nodes(replica))
        return sorted(nodes - {self._node})[:PEERS_MAX]

    async def _poll_clock(self, node: NodeId) -> None:
        asked_at = self._clock.monotonic()
        try:
            unix_ms = await self._peers.unix_ms(node, seconds=ANSWER_SECONDS)
        except DwError:
            return  # the estimate goes without this sample
        self._guard.record_sample(node, unix_ms, asked_at=asked_at, answered_at=self._clock.monotonic())

    def _check_skew(self, nodes: list[NodeId]) -> None:
        was_off = self._guard.off
        self._guard.evaluate_skew(nodes)
        if self._guard.off and not was_off:
            self._engine.quiet.resume()
            now = self._clock.monotonic()
            for group, replica in self._engine.replicas.items():
                replica.update_leader_eligibility(now)
                self._engine.mark_ready(group)
                if replica.soft.role is Role.LEADER:
                    self._engine.spawn(group, self._transfer_leadership(group), name="clock")

    async def _transfer_leadership(self, group: GroupId) -> None:
        """Transfers leadership. On failure, wakes the replica so that it steps down (`ClockGuard.forbids_leading`)."""
        try:
            _ = await self._hand_over(group, self._clock.monotonic() + HANDOVER_SECONDS)
        except DwError as error:
            _log.info("leadership transfer due to clock skew failed", group=group, error=error.message)
            replica = self._engine.replicas.get(group)
            if replica is not None:
                replica.update_leader_eligibility(self._clock.monotonic())
                self._engine.mark_ready(group)
