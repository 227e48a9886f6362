"""Routes proposals and queries to a Raft group's leader, and retries when the leader changes or fails."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import suppress

from dwd.base import backoff
from dwd.base.clock import Clock, Rng
from dwd.base.errors import (
    Corrupt,
    DeadlineExceeded,
    DwError,
    NoSpace,
    NotLeader,
    OutcomeUnknown,
    StorageFailed,
    Unavailable,
    WrongShard,
)
from dwd.base.ids import CONTROL_GROUP, GroupId, NodeId
from dwd.base.rescue_hint import WITHOUT_KEY
from dwd.meta.core.control.rows import Liveness
from dwd.meta.core.outcome import Outcome
from dwd.meta.core.query import Query
from dwd.meta.core.shard.resharding.bounds import make_closed_error
from dwd.meta.local import Consensus, LocalGroups
from dwd.meta.peers import Peers
from dwd.meta.view import ControlView

PAUSE_SECONDS_MIN = 0.02
PAUSE_SECONDS_MAX = 0.25
ATTEMPT_SECONDS = 5.0
"""The timeout of one attempt, after which another node is tried."""
SLOW_LEADER_SECONDS = 25.0
"""The timeout of an attempt on a leader that has already timed out once.

Such a leader is overloaded, and frequent retries would lengthen its queue.
"""
LOCAL_SECONDS = 1.0
"""The timeout of a first attempt on the local replica, which may be far behind."""
LAGGING_SECONDS = 2.0
"""How long queries go to the leader first, after the local replica has failed to answer a query."""


class Router:
    """Finds a group's leader from the local replica, from redirects, or by trying each node."""

    def __init__(
        self,
        *,
        node: NodeId,
        host: Consensus,
        local: LocalGroups,
        peers: Peers,
        view: ControlView,
        clock: Clock,
        rng: Rng,
    ) -> None:
        self._node = node
        self._host = host
        self._local = local
        self._peers = peers
        self._view = view
        self._clock = clock
        self._rng = rng
        self._hints: dict[GroupId, NodeId] = {}
        self._lagging: dict[GroupId, float] = {}
        """For each group whose local replica failed a query, the time when queries try that replica first again."""
        self._watched: dict[GroupId, Callable[[], None]] = {}
        self._shutdown_deadline = float("inf")

    def begin_shutdown(self, seconds: float) -> None:
        """Ends all retries after `seconds`, so that a stopping node does not wait for a leader that may never come."""
        self._shutdown_deadline = min(self._shutdown_deadline, self._clock.monotonic() + seconds)

    def close(self) -> None:
        for stop in self._watched.values():
            stop()
        self._watched.clear()

    async def propose(self, group: GroupId, payload: bytes, *, deadline: float) -> tuple[Outcome, bool]:
        """Proposes to the leader. Returns the outcome, and whether an earlier attempt may also have been applied.

        Only the Raft client session can tell whether the earlier attempt was applied. Raises OutcomeUnknown, Busy,
        Unavailable or DeadlineExceeded. The last two mean that nothing changed.

        Once an attempt may have been applied, errors such as Busy are retried. Raising them would wrongly tell the
        caller that nothing changed.
        """
        ambiguous = False
        attempts = _Attempts()
        while True:
            target = self._choose_target(group, attempts)
            until = min(deadline, self._compute_attempt_deadline(group, target, attempts))
            try:
                if target == self._node:
                    return await self._local.propose(group, payload, deadline=until), ambiguous
                return await self._peers.propose(target, group, payload, deadline=until), ambiguous
            except NotLeader as error:
                self._record_redirect(group, error, attempts, target)
            except OutcomeUnknown as error:
                ambiguous = True
                attempts.record_failure(target, error)
            except (Unavailable, DeadlineExceeded) as error:
                attempts.record_failure(target, error)
            except DwError as error:
                if not ambiguous:
                    raise
                attempts.record_failure(target, error)
            if self._is_replaced(group):
                return make_closed_error(group), ambiguous
            await self._back_off(group, attempts, deadline, ambiguous=ambiguous)

    async def answer[A](self, group: GroupId, query: Query[A], *, deadline: float) -> A:
        """Runs the query and returns its result.

        The local replica is tried first. If it is absent, unreadable or behind, the leader and then other nodes are
        tried.
        """
        attempts = _Attempts()
        while True:
            now = self._clock.monotonic()
            is_local = not attempts.count and self._lagging.get(group, now) <= now and self._local.holds(group)
            target = self._node if is_local else self._choose_target(group, attempts)
            until = min(
                deadline, now + LOCAL_SECONDS if is_local else self._compute_attempt_deadline(group, target, attempts)
            )
            try:
                if target == self._node:
                    return await self._local.answer(group, query, deadline=until)
                return await self._peers.answer(target, group, query, deadline=until)
            except NotLeader as error:
                self._record_redirect(group, error, attempts, target)
            except WrongShard as error:
                raise make_closed_error(group) from error
            except (Unavailable, DeadlineExceeded, OutcomeUnknown, Corrupt, StorageFailed) as error:
                attempts.record_failure(target, error)
                if is_local:
                    self._lagging[group] = self._clock.monotonic() + LAGGING_SECONDS
            if self._is_replaced(group):
                raise make_closed_error(group)
            await self._back_off(group, attempts, deadline, ambiguous=False)

    async def wait_until_replaced(self, group: GroupId, *, deadline: float) -> None:
        """Waits until this node's shard map has replaced the closed shard with its children. Raises Unavailable."""
        while not self._is_replaced(group):
            if self._clock.monotonic() + PAUSE_SECONDS_MIN >= min(deadline, self._shutdown_deadline):
                raise Unavailable(
                    "meta.resharding",
                    f"shard {group} is being split or merged, and the new shards are not ready yet",
                    hint="try again; run `dwctl job list` to see what the job is waiting for",
                    group=group,
                )
            await asyncio.sleep(PAUSE_SECONDS_MIN)
            with suppress(DwError):  # an idle replica learns of commits late
                await self._host.read_index(
                    CONTROL_GROUP, deadline=min(deadline, self._clock.monotonic() + LOCAL_SECONDS)
                )

    def leads(self, group: GroupId) -> bool:
        return self._host.leads(group)

    def _compute_attempt_deadline(self, group: GroupId, target: NodeId, attempts: _Attempts) -> float:
        now = self._clock.monotonic()
        is_slow = now - attempts.first_asked.setdefault(target, now) >= ATTEMPT_SECONDS
        if is_slow and (target in attempts.hinted or self._host.leader_node(group) == target):
            return min(now + SLOW_LEADER_SECONDS, max(now + ATTEMPT_SECONDS, self._shutdown_deadline))
        return now + ATTEMPT_SECONDS

    def _is_replaced(self, group: GroupId) -> bool:
        topology = self._view.topology_or_none()
        return topology is not None and topology.shard_map.has_replaced(group)

    def _choose_target(self, group: GroupId, attempts: _Attempts) -> NodeId:
        """Returns the likeliest leader that has not just failed, or else the next live node in rotation."""
        if self._local.holds(group):
            self._watch_leader(group)
            leader = self._host.leader_node(group)
            if leader and leader not in attempts.tried:
                return leader
        for guess in self._guess_leaders(group):
            if guess and guess not in attempts.tried:
                return guess
        attempts.tried.clear()
        topology = self._view.topology_or_none()
        nodes = [] if topology is None else [n.node for n in topology.nodes if n.liveness is Liveness.UP]
        return nodes[attempts.count % len(nodes)] if nodes else self._node

    def _guess_leaders(self, group: GroupId) -> Iterator[NodeId]:
        """Yields the nodes to try if the local replica names no usable leader."""
        yield self._hints.get(group, NodeId(0))
        if group not in self._hints and (topology := self._view.topology_or_none()):
            resharding = topology.shard_map.resharding_of(group)
            yield from () if resharding is None else resharding.voters

    def _watch_leader(self, group: GroupId) -> None:
        if group not in self._watched:
            self._watched[group] = self._host.watch(
                group, lambda leader, _term, _here: self._peers.leader_changed(group, leader) if leader else None
            )

    def _record_redirect(self, group: GroupId, error: NotLeader, attempts: _Attempts, target: NodeId) -> None:
        """Records a NotLeader reply, and remembers the leader that it names for the next attempt."""
        leader = NodeId(error.leader_node)
        attempts.record_failure(target, error)
        if leader and leader != target:
            self._hints[group] = leader
            attempts.tried.discard(leader)
            attempts.at_once = leader not in attempts.hinted
            attempts.hinted.add(leader)
        else:
            self._hints.pop(group, None)

    async def _back_off(self, group: GroupId, attempts: _Attempts, deadline: float, *, ambiguous: bool) -> None:
        """Backs off exponentially before the next attempt, except after a new redirect. Raises at the deadline."""
        if attempts.at_once:
            attempts.at_once = False
            return
        longest = backoff.exponential(attempts.count, PAUSE_SECONDS_MIN, PAUSE_SECONDS_MAX)
        pause = self._rng.uniform(longest / 2, longest)
        if self._clock.monotonic() + pause >= min(deadline, self._shutdown_deadline):
            if ambiguous and attempts.met_full_disk:
                raise OutcomeUnknown(
                    "meta.outcome_unknown",
                    f"the leader of group {group} ran out of disk space; the command may still take effect",
                    hint="free up disk space",
                    errno="ENOSPC",
                ) from attempts.error
            if ambiguous:
                raise OutcomeUnknown(
                    "meta.outcome_unknown", f"group {group} did not respond in time; the command may still take effect"
                ) from attempts.error
            raise Unavailable(
                "meta.unavailable",
                f"timed out trying to reach a leader of group {group}",
                group=group,
                hint=(
                    "start the unreachable nodes; if most voters are permanently lost, run `dwctl cluster recover plan`"
                    f"; {WITHOUT_KEY}"
                ),
            ) from attempts.error
        attempts.hinted.clear()
        await asyncio.sleep(pause)


class _Attempts:
    """The retry state of one call."""

    def __init__(self) -> None:
        self.count = 0
        self.tried: set[NodeId] = set()
        self.hinted: set[NodeId] = set()
        self.first_asked: dict[NodeId, float] = {}
        self.at_once = False
        self.met_full_disk = False
        self.error: Exception | None = None

    def record_failure(self, target: NodeId, error: Exception) -> None:
        self.count += 1
        self.met_full_disk |= isinstance(error, NoSpace)
        self.tried.add(target)
        self.error = error
