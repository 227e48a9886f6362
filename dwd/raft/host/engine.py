"""Runs all Raft groups of a node in one loop.

Each iteration handles received messages, advances the timers (ticks), processes the groups that have work, and starts
their log writes. An iteration is one callback of the event loop, runs only on request, and never waits for I/O.

After a process pause, the missed ticks count as one, so that followers do not campaign. Leaders are told how many ticks
were missed, because their peers may have elected another leader meanwhile. In an idle cluster, ticks are replaced by
less frequent heartbeat exchanges, called pulses (`dwd.raft.host.quiet`).

Invariant: an error in one group stops only that group on this node. Only failed storage stops the node.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Coroutine, Sequence
from contextvars import copy_context
from functools import partial
from math import inf
from typing import Any

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Busy, DwError, InvariantViolation, StorageFailed, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP, GroupId, NodeId, ReplicaId
from dwd.raft.core.status import NodeStatus
from dwd.raft.core.types import Role
from dwd.raft.host.context import NO_REPLICA_HERE, RejectionLog
from dwd.raft.host.disk_latency import DiskLatency
from dwd.raft.host.hibernation import Hibernation
from dwd.raft.host.persister import Persister
from dwd.raft.host.quiet import QuietMode
from dwd.raft.host.relays import iter_reported_nodes
from dwd.raft.host.replica import Replica
from dwd.raft.options import HostOptions
from dwd.raft.telemetry import DROPPED, LOOP_LAG_SECONDS
from dwd.raft.transport import NODES, Absence, Absent, Activity, Beat, Nap, NapReply, Pace, Parcel, Transport
from dwd.runtime.tasks import Tasks

_log = structlog.get_logger("dwd.raft")


@frozen
class Broken:
    """A replica that has stopped serving. `last` is its final status, or None if it never ran."""

    replica: ReplicaId
    error: DwError
    last: NodeStatus | None


class Engine:
    """Drives this node's replicas, and records failed ones. `on_tick(now)` runs after each tick, for housekeeping."""

    def __init__(
        self,
        *,
        node: NodeId,
        boot: int,
        clock: Clock,
        options: HostOptions,
        transport: Transport,
        rejections: RejectionLog,
        tasks: Tasks,
        on_fatal: Callable[[BaseException], None],
        on_tick: Callable[[float], None],
    ) -> None:
        self.replicas: dict[GroupId, Replica] = {}
        self.broken: dict[GroupId, Broken] = {}
        self.pace = DiskLatency(limit_seconds=options.slow_sync_seconds)
        self.departing = False
        """This node is about to stop."""
        self.standing_back = False
        self.contacts: dict[NodeId, float] = {}
        """When each node was last heard from, directly or through relays, on the monotonic clock."""
        self._clock = clock
        self._options = options
        self._transport = transport
        self._rejections = rejections
        self._tasks = tasks
        self._on_fatal = on_fatal
        self._on_tick = on_tick
        self._inbox: deque[tuple[NodeId, GroupId, Sequence[Parcel]]] = deque()
        self._inbox_size = 0
        self._unreachable: set[NodeId] = set()
        self._stirred: set[GroupId] = set()
        self._tick_due = False
        self._missed = 0
        self._loop = asyncio.get_running_loop()
        self._context = copy_context()
        """The context of every iteration. Otherwise, one would inherit the trace of the request that asked for it."""
        self._persister: Persister | None = None
        """Is set from `start` until `stop`."""
        self._iteration: asyncio.Handle | None = None
        self.hibernation = Hibernation(
            node=node, boot=boot, replicas=self.replicas, options=options, transport=transport, stir=self.mark_ready
        )
        self.quiet = QuietMode(node, self.replicas, self.hibernation, options)
        self.pulse = self.quiet.pulse
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = inf
        self._expired_at = -inf

    # -- events from other modules ------------------------------------------------------------------------------

    def received(self, node: NodeId, group: GroupId, parcels: Sequence[Parcel]) -> None:
        """Queues messages from `node` for the engine's loop. Drops them if the inbox is full."""
        self.contacts[node] = self._clock.monotonic()
        self.hibernation.record_contact(node)
        if self._inbox_size + len(parcels) > self._options.inbox_max:
            DROPPED.add(len(parcels), queue="inbox")
            return
        self._inbox_size += len(parcels)
        self._inbox.append((node, group, parcels))
        if group == NODES and any(self._is_pulse_from_control_leader(node, parcel) for parcel in parcels):
            self.pulse.fire()  # before the loop runs, so the woken tasks' messages share a frame with the reply
        self._request_iteration()

    def report_unreachable(self, node: NodeId) -> None:
        self._unreachable.add(node)
        self._request_iteration()

    def handle_hibernation(self, group: GroupId, node: NodeId, parcel: Nap | NapReply) -> None:
        """Handles a request to hibernate, or the reply to one."""
        replica = self.replicas[group]
        if isinstance(parcel, Nap):
            self.hibernation.receive_request(replica, node, parcel)
        else:
            self.hibernation.receive_reply(replica, parcel)

    def wake(self, group: GroupId) -> None:
        """Resumes ticks and wakes the group from hibernation, ahead of a request."""
        self.quiet.resume()
        replica = self.replicas.get(group)
        if replica is not None:
            self.hibernation.wake(replica)

    def avoid_leadership(self, *, wanted: bool) -> None:
        """Sets whether local replicas avoid leadership."""
        if wanted != self.standing_back:
            self.standing_back = wanted
            self.quiet.resume()

    def mark_ready(self, group: GroupId) -> None:
        """Schedules the group for the loop's next iteration."""
        self._stirred.add(group)
        self._request_iteration()

    def fail(self, group: GroupId, error: BaseException) -> None:
        """Stops `group` on this node, or the whole node if its storage failed."""
        if isinstance(error, StorageFailed):
            self._on_fatal(error)
            return
        replica = self.replicas.pop(group, None)
        if replica is None:
            return
        reason = error if isinstance(error, DwError) else InvariantViolation(f"unexpected {error!r}", group=group)
        names, hint = replica.names(), {"hint": reason.hint} if reason.hint else {}
        _log.critical("group stopped serving on this node", **names, error=str(reason), **hint, exc_info=error)
        self.broken[group] = Broken(replica=replica.id, error=reason, last=replica.core.status())
        self.close_replica(replica, make_stopped_error(group))

    def spawn(self, group: GroupId, work: Coroutine[Any, Any, None], *, name: str) -> None:
        """Starts background work whose errors stop only this group's replica."""
        self._tasks.spawn_wrapper(
            self._run_isolated(group, self.replicas.get(group), work), work, name=f"{name}-{group}"
        )

    def close_replica(self, replica: Replica, error: DwError) -> None:
        replica.closed = True
        self.quiet.resume()
        replica.log_work.close()
        self.hibernation.forget_replica(replica)
        replica.proposals.close(error)
        replica.reads.close(error)
        replica.handover.close(error)
        replica.joint_waits.close()
        replica.leadership.set_leader(NodeId(0), replica.soft.term)
        replica.applier.close()

    # -- the loop -----------------------------------------------------------------------------------------------

    def start(self, persister: Persister) -> None:
        """Starts the loop. An error outside any group stops the loop and the node."""
        self._persister = persister
        self._request_iteration()

    def stop(self) -> None:
        self._persister = None
        self._set_timer(inf)
        if self._iteration is not None:
            self._iteration.cancel()

    async def run_ticks(self) -> None:
        """Generates ticks until canceled. Missed ticks are counted but not replayed."""
        period = self._options.tick_ms / 1000
        due = self._clock.monotonic() + period
        while True:
            await asyncio.sleep(max(0.0, due - self._clock.monotonic()))
            if self.pulse.is_quiet:
                await self.pulse.wait_until_active()
                # All nodes resume together. Each keeps its own phase, or candidates would split the vote more often.
                earliest = max(self._clock.monotonic(), self.quiet.ticked_at + period)
                due = earliest + (due - earliest) % period
                continue
            now = self._clock.monotonic()
            lag = max(0.0, now - due)
            LOOP_LAG_SECONDS.record(lag)
            self._missed += int(lag / period)
            due = due + period if lag < period else now + period
            self._tick_due = True
            self._request_iteration()

    def _request_iteration(self) -> None:
        if self._iteration is None and self._persister is not None:
            self._iteration = self._loop.call_soon(self._iterate, self._persister, context=self._context)

    def _iterate(self, persister: Persister) -> None:
        self._iteration = None
        try:
            self._run_once()
            persister.flush()
            self._set_timer(self.quiet.deadline() if self.pulse.is_quiet else inf)
        except Exception as error:  # noqa: BLE001 - the event loop would only log it
            _log.critical("Raft host task failed", task="loop", exc_info=error)
            self.stop()
            self._on_fatal(error)

    def _set_timer(self, deadline: float) -> None:
        if deadline != self._timer_at:
            if self._timer is not None:
                self._timer.cancel()
            self._timer_at = deadline
            if deadline != inf:
                self._timer = self._loop.call_later(deadline - self._clock.monotonic(), self._on_timer_expired)

    def _on_timer_expired(self) -> None:
        LOOP_LAG_SECONDS.record(max(0.0, self._clock.monotonic() - self._timer_at))
        self._expired_at, self._timer_at = self._timer_at, inf
        self.pulse.fire()
        self._request_iteration()

    def _is_pulse_from_control_leader(self, node: NodeId, parcel: Parcel) -> bool:
        control = self.replicas.get(CONTROL_GROUP)
        is_quiet = isinstance(parcel, Beat) and parcel.activity is Activity.QUIET
        return is_quiet and control is not None and control.leadership.node == node

    def _run_once(self) -> None:
        if self.pulse.is_quiet:
            lag = max(0.0, self._clock.monotonic() - self.quiet.deadline())
            self._missed = int(lag * 1000 / self._options.tick_ms)
        inbox, self._inbox, self._inbox_size = self._inbox, deque(), 0
        for node, group, parcels in inbox:
            replica = self.replicas.get(group)
            if group == NODES:
                self._receive_node_messages(node, parcels)
            elif replica is None:
                self._report_replica_absent(node, group, parcels)
            else:
                self._run_or_stop_group(replica, partial(replica.receive, node, parcels))
                self._stirred.add(group)
                if replica.core.uses_relays:
                    self.contacts.update(dict.fromkeys(iter_reported_nodes(replica, parcels), self._clock.monotonic()))
        if self._unreachable:
            self._report_unreachable()
        self._advance_time()
        ready, self._stirred = self._stirred, set()
        for group in ready:
            replica = self.replicas.get(group)
            if replica is not None:
                self._run_or_stop_group(replica, partial(self._process_replica, replica))

    def _process_replica(self, replica: Replica) -> None:
        """Processes a replica's pending work, waking it from hibernation if necessary."""
        if replica.dormant and replica.has_pending_work():
            self.hibernation.wake(replica)
        replica.process_pending()
        if self.pulse.is_quiet:
            self.quiet.resume_if_needed(replica, self._clock.monotonic())

    def _receive_node_messages(self, node: NodeId, parcels: Sequence[Parcel]) -> None:
        for parcel in parcels:
            if isinstance(parcel, Beat):
                self.hibernation.receive_beat(node, parcel)
                self.quiet.receive(node, parcel)
            elif isinstance(parcel, Pace):
                self.pace.record_peer_latency(node, parcel.sync_us / 1_000_000, self._clock.monotonic())

    def _advance_time(self) -> None:
        if self.pulse.is_quiet:
            self._run_idle_work_if_due()
        elif self._tick_due:
            self._tick()

    def _tick(self) -> None:
        self._tick_due = False
        now = self._clock.monotonic()
        self.hibernation.tick(now)
        awake = [replica for replica in self.replicas.values() if not replica.dormant]
        self.quiet.tick(now, awake)
        missed, self._missed = self._missed, 0
        for replica in awake:
            self._run_or_stop_group(replica, partial(replica.tick, now, missed))
            self._stirred.add(replica.group)
        self._on_tick(now)

    def _run_idle_work_if_due(self) -> None:
        """Does the periodic work of an idle cluster, if it is due.

        An idle cluster replaces ticks with a less frequent heartbeat exchange, called a pulse. A pulse advances leaders
        by one heartbeat interval, and other replicas by at most one tick.
        """
        self._tick_due = False
        now = self._clock.monotonic()
        if not self.quiet.check_pulse_or_resume(max(now, self._expired_at)):  # timers may fire a little early
            return
        ticks = self.quiet.send_pulse(now)
        for node in self.hibernation.peers() - self.quiet.partners:  # the control leader vouches for them
            self.contacts[node] = now
            self.hibernation.record_contact(node)
        if not ticks:
            return
        self.hibernation.tick(now, is_pulse=True)
        for replica in [replica for replica in self.replicas.values() if not replica.dormant]:
            for _ in range(self._options.heartbeat_ticks if replica.soft.role is Role.LEADER else 1):
                self._run_or_stop_group(replica, partial(replica.tick, now, 0))
            self._stirred.add(replica.group)
        for _ in range(ticks):
            self._on_tick(now)

    def _report_unreachable(self) -> None:
        self.quiet.resume()
        nodes, self._unreachable = self._unreachable, set()
        for node in nodes:
            self.hibernation.report_unreachable(node)
        for replica in tuple(self.replicas.values()):
            for node in nodes:
                self._run_or_stop_group(replica, partial(replica.report_unreachable, node))
            self._stirred.add(replica.group)

    def _run_or_stop_group(self, replica: Replica, work: Callable[[], None]) -> None:
        try:
            work()
        except Exception as error:  # noqa: BLE001 - whatever it is, the other groups must go on
            self.fail(replica.group, error)

    def _report_replica_absent(self, node: NodeId, group: GroupId, parcels: Sequence[Parcel]) -> None:
        broken = self.broken.get(group)
        for parcel in parcels:
            if not isinstance(parcel, Absent):
                self._rejections.record_rejection(NO_REPLICA_HERE, group=group, source=parcel.source, node=node)
                quarantined = broken is not None and broken.replica == parcel.target
                reason = Absence.QUARANTINED if quarantined else Absence.UNKNOWN
                absent = Absent(source=parcel.target, target=parcel.source, reason=reason)
                self._transport.send(node, group, [absent])

    async def _run_isolated(self, group: GroupId, replica: Replica | None, work: Coroutine[Any, Any, None]) -> None:
        try:
            await work
        except Busy as error:
            _log.warning(
                "replica operation rejected",
                group=group,
                code=error.code,
                error=error.message,
                hint="see `dwctl raft status`",
            )
        except Exception as error:  # noqa: BLE001 - as in `_run_or_stop_group`
            if self.replicas.get(group) is replica or isinstance(error, StorageFailed):
                self.fail(group, error)
            else:
                _log.info("operation failed on a removed replica", group=group, error=repr(error))


def make_stopped_error(group: GroupId) -> Unavailable:
    return Unavailable("raft.replica_stopped", "this node stopped serving the group", group=group)
