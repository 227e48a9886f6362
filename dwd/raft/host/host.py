"""Defines `Host`, which runs all Raft groups of a node and stores their entries in one shared log.

Call all methods on the event loop. Deadlines are absolute `clock.monotonic()` times, accurate to one timer tick.
"""

import asyncio
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path

import structlog

from dwd.base.clock import Clock, Rng
from dwd.base.errors import InvalidArgument, InvariantViolation, NotFound
from dwd.base.ids import CONTROL_GROUP, GroupId, LogIndex, NodeId, ReplicaId, Term
from dwd.base.limits import COMMAND_BYTES_MAX
from dwd.raft.core.messages import SnapshotOffer
from dwd.raft.core.types import Configuration, ConfigurationChange, JointChange, Member, Role, SnapshotMeta
from dwd.raft.host.clock_guard import ClockGuard
from dwd.raft.host.clocks import ClockProbe, PeerClocks
from dwd.raft.host.compaction import Compaction
from dwd.raft.host.context import HostContext, RejectionLog
from dwd.raft.host.copies import Copies
from dwd.raft.host.engine import Engine, make_stopped_error
from dwd.raft.host.handler import PeerHandler
from dwd.raft.host.host_view import HostView
from dwd.raft.host.leadership import Leadership
from dwd.raft.host.lifecycle import Lifecycle
from dwd.raft.host.persister import Persister
from dwd.raft.host.proposals import ProposalBody
from dwd.raft.host.quarantine import Quarantines
from dwd.raft.host.reads import BOOT_BITS
from dwd.raft.host.replica import Replica, make_quarantined_error
from dwd.raft.host.shutdown import hand_over_all
from dwd.raft.host.slow_disk import SlowDisk
from dwd.raft.host.submit import submit
from dwd.raft.host.transfers import Transfers, clean_snapshot_directory
from dwd.raft.options import HostOptions
from dwd.raft.ports import Applied, LogStore, StateMachine
from dwd.raft.status import CompactionReport
from dwd.raft.transport import Transport
from dwd.runtime.observability import tracing
from dwd.runtime.serial import Lanes
from dwd.runtime.tasks import Tasks

_log = structlog.get_logger("dwd.raft")

HOUSEKEEPING_TICKS = 10
"""The number of timer ticks between checks for log compaction and cleanup."""
READS_PER_TURN = 8
"""One of this many reads that need no round still yields, so that a caller that reads in a loop lets others run."""


class Host(HostView):
    """Runs all Raft groups of a node. Construct it on the event loop that runs it."""

    before_acknowledge: Callable[[GroupId, LogIndex], Awaitable[None]] | None = None
    """A callback that `propose` awaits once its command is applied, so that the entry can reach other disks."""

    def __init__(
        self,
        *,
        node: NodeId,
        log: LogStore,
        transport: Transport,
        machines: Callable[[GroupId], StateMachine],
        discard_machine: Callable[[GroupId], None],
        snapshots: Path,
        lanes: Lanes,
        clock: Clock,
        rng: Rng,
        options: HostOptions,
        on_fatal: Callable[[BaseException], None],
        bulk: Lanes | None = None,
        clocks: PeerClocks | None = None,
    ) -> None:
        """`machines` opens or creates a group's state machine, and `discard_machine` deletes that machine's files. Both
        run on `lanes`. `snapshots` is the directory for snapshots in transit, where only partial downloads survive a
        restart. Snapshots are copied and received on the `bulk` work queues, which default to `lanes`. `on_fatal` is
        called once if the node must stop. Without `clocks`, the local clock is always trusted.
        """
        self._node = node
        self._log = log
        self._options = options
        self._transport = transport
        self._snapshots = snapshots
        self._lanes = lanes
        self._clock = clock
        self._on_fatal = on_fatal
        self._fatal = self._stopped = False
        self._ticks = self._reads_at_once = 0
        self._leaderships: dict[GroupId, Leadership] = {}
        self._tasks = Tasks("raft.host", self._on_task_failure)
        rejections = RejectionLog(clock)
        boot = rng.bits(BOOT_BITS)
        self._engine = self._build_engine(boot, rejections)
        self._persister = Persister(
            log,
            clock,
            partial(self._on_task_failure, "persist"),
            in_flight_max=options.writes_in_flight,
            stir=self._engine.mark_ready,
            pace=self._engine.pace,
        )
        self._copies, self._transfers = self._build_snapshot_io(lanes if bulk is None else bulk, rng)
        self._quarantines = Quarantines(self._engine)
        self._compaction = Compaction(log, options, copies=self._copies, last_contact=self.last_contact)
        self._guard = ClockGuard(clock)
        self._slow_disk = self._build_slow_disk()
        self._probe = None if clocks is None else self._build_clock_probe(clocks)
        self._lifecycle = Lifecycle(
            engine=self._engine,
            context=self._build_context(boot, options, rejections),
            machines=machines,
            discard_machine=discard_machine,
            leadership=self._leadership,
            lanes=lanes,
            rng=rng,
        )

    def _build_engine(self, boot: int, rejections: RejectionLog) -> Engine:
        return Engine(
            node=self._node,
            boot=boot,
            clock=self._clock,
            options=self._options,
            transport=self._transport,
            rejections=rejections,
            tasks=self._tasks,
            on_fatal=self._report_fatal,
            on_tick=self._run_housekeeping,
        )

    def _build_snapshot_io(self, bulk: Lanes, rng: Rng) -> tuple[Copies, Transfers]:
        copies = Copies(self._snapshots, node=self._node, lanes=bulk, options=self._options, clock=self._clock, rng=rng)
        transfers = Transfers(
            self._snapshots,
            transport=self._transport,
            lanes=bulk,
            options=self._options,
            clock=self._clock,
            tasks=self._tasks,
            fail=self._engine.fail,
        )
        return copies, transfers

    def _build_slow_disk(self) -> SlowDisk:
        return SlowDisk(
            node=self._node,
            pace=self._engine.pace,
            clock=self._clock,
            engine=self._engine,
            transport=self._transport,
            transfer=self._transfer_to_any_voter,
            is_sending_snapshot=self._copies.is_sending,
        )

    def _build_clock_probe(self, clocks: PeerClocks) -> ClockProbe:
        return ClockProbe(
            node=self._node,
            clock=self._clock,
            peers=clocks,
            engine=self._engine,
            guard=self._guard,
            hand_over=self._transfer_to_any_voter,
        )

    def _build_context(self, boot: int, options: HostOptions, rejections: RejectionLog) -> HostContext:
        engine = self._engine
        return HostContext(
            node=self._node,
            boot=boot,
            clock=self._clock,
            guard=self._guard,
            pace=engine.pace,
            departing=lambda: engine.departing,
            standing_back=lambda: engine.standing_back or self._slow_disk.has_poor_links(),
            options=options,
            rejections=rejections,
            log=self._log,
            persister=self._persister,
            transport=self._transport,
            spawn=engine.spawn,
            nap=engine.handle_hibernation,
            stir=engine.mark_ready,
            fail=engine.fail,
            fetch_snapshot=self._fetch_snapshot,
        )

    async def start(self) -> None:
        """Recovers all groups in the log, opens their state machines, and starts the transport and the loop."""
        await self._lanes.run(partial(clean_snapshot_directory, self._snapshots))
        self._transfers.adopt_partial_downloads()
        await self._lifecycle.recover()
        await self._transport.start(PeerHandler(self._engine, self._copies, self._lifecycle))
        _ = self._tasks.spawn(self._engine.run_ticks(), name="ticks")  # raises if `stop` was called meanwhile
        self._engine.start(self._persister)
        if self._probe is not None:
            _ = self._tasks.spawn(self._probe.run(), name="clocks")

    async def drain_leaderships(self) -> None:
        """Transfers all leaderships within `hand_over_seconds`, and declines new ones. Replicas keep running."""
        if self._options.hand_over_seconds and not (self._fatal or self._engine.departing):
            self._engine.departing = True
            await hand_over_all(
                self._engine, self._transfer_to_any_voter, self._clock, seconds=self._options.hand_over_seconds
            )

    async def stop(self, *, hand_over: bool = True) -> None:
        """Transfers leaderships, fails pending requests, and closes all but the log. It is idempotent.

        The transport closes first, so that a stopping node does not report its replicas as missing.
        """
        if hand_over:
            await self.drain_leaderships()
        self._stopped = True
        self._slow_disk.close()
        await self._transport.close()
        self._engine.stop()
        self._persister.close()
        await self._tasks.close()
        for group in tuple(self._engine.replicas):
            self._engine.close_replica(self._engine.replicas.pop(group), make_stopped_error(group))
        await self._lifecycle.close()
        self._guard.close()

    async def bootstrap(self, group: GroupId, configuration: Configuration) -> None:
        """Creates the local replica of a new group. Every initial member must be given the same configuration. It is
        idempotent, and works before or after `start`.
        """
        await self._lifecycle.bootstrap(group, configuration)

    async def found(self, group: GroupId, replica: ReplicaId, make: Callable[[], SnapshotMeta]) -> None:
        """Creates a group with an initial state, unless this node already has the group. `make` runs on a work queue.
        It must store that state durably and return its log position. All initial voters must create the same state.
        """
        await self._lifecycle.bootstrap_with_state(group, replica, make)

    async def propose(self, group: GroupId, payload: bytes, *, deadline: float) -> Applied:
        """Replicates a command and returns the state machine's result.

        Raises NotLeader, Busy, NoSpace, Unavailable, DeadlineExceeded (nothing was changed), NotFound (no such group),
        OutcomeUnknown (accepted, then leadership was lost or the deadline passed: it may still take effect).
        """
        if len(payload) > COMMAND_BYTES_MAX:
            raise InvalidArgument("raft.command_too_large", f"a command must be at most {COMMAND_BYTES_MAX} bytes")
        applied = await self._propose(group, payload, deadline)
        if self.before_acknowledge is not None:
            await self.before_acknowledge(group, applied.index)
        return applied

    async def read_index(self, group: GroupId, *, deadline: float) -> LogIndex:
        """Waits until the local state machine has applied everything committed before the call, so that a following
        read is linearizable. It works on any replica. Raises Unavailable, Busy or NotFound.
        """
        replica = self._require_replica(group)
        if replica.quarantined is not None:
            raise make_quarantined_error(group)
        # The engine must see a read of any other group, to resume its ticks.
        if (group == CONTROL_GROUP or not self._engine.pulse.is_quiet) and replica.try_read_at_once():
            index = replica.applier.applied
            self._reads_at_once += 1
            if self._reads_at_once % READS_PER_TURN == 0:
                await asyncio.sleep(0)
            return index
        future: asyncio.Future[LogIndex] = asyncio.get_running_loop().create_future()
        replica.reads.add(deadline, future)
        self._engine.mark_ready(group)
        with tracing.span("raft.read_index", group=group):
            return await future

    async def change(
        self, group: GroupId, change: ConfigurationChange | JointChange, *, deadline: float
    ) -> Configuration:
        """Changes membership on the leader, and returns once any joint phase is over. Raises Conflict while another
        change is in flight, SafetyRefused if the quorum would be at risk, and whatever `propose` raises.
        """
        applied = await self._propose(group, change, deadline)
        if not isinstance(applied.result, Configuration):
            raise InvariantViolation("a membership change returned an unexpected result", group=group)
        if not applied.result.is_joint:
            return applied.result
        replica = self._require_replica(group)
        _, newest = replica.configurations[-1]
        if not newest.is_joint:
            return newest
        final: asyncio.Future[Configuration] = asyncio.get_running_loop().create_future()
        replica.joint_waits.add(deadline, final)
        return await final

    async def transfer(self, group: GroupId, to: NodeId | None, *, deadline: float) -> NodeId:
        """Transfers leadership to the voter on `to`, or to the best one if None, and returns the new leader's node.
        Raises NotLeader, NotFound, Conflict, SafetyRefused, or DeadlineExceeded if no voter took over.
        """
        return await self._transfer(group, to, deadline, with_vote=False)

    async def hand_over_vote(self, group: GroupId, to: NodeId, *, deadline: float) -> None:
        """Makes the learner on `to` the group's only voter and its leader. This node's replica becomes a learner.

        Raises what `transfer` raises. After DeadlineExceeded, the handover may still complete.
        """
        await self._transfer(group, to, deadline, with_vote=True)

    async def _transfer(self, group: GroupId, to: NodeId | None, deadline: float, *, with_vote: bool) -> NodeId:
        replica = self._require_replica(group)
        if to == self._node and replica.soft.role is Role.LEADER:
            return self._node
        self._engine.wake(group)
        future: asyncio.Future[NodeId] = asyncio.get_running_loop().create_future()
        replica.handover.begin(replica.core, to, deadline, future, with_vote=with_vote)
        self._engine.mark_ready(group)
        return await future

    async def quarantine(self, group: GroupId, reason: str) -> None:
        """Marks the local state as untrusted, and starts replacing it with the leader's snapshot. Meanwhile, even
        across restarts, the replica votes but does not lead, serve or apply. Transfer leadership first. It is
        idempotent. Raises SafetyRefused for the only voter, NotFound or StorageFailed.
        """
        await self._quarantines.begin(self._require_replica(group), reason)

    async def examine[T](self, group: GroupId, work: Callable[[StateMachine], T]) -> T:
        """Calls `work` with the group's state machine, and returns the result.

        `work` runs on the machine's work queue between two batches of entries, so it must be short. Raises NotFound,
        Unavailable, or whatever `work` raises. Corrupt also stops the replica, and StorageFailed stops the node.
        """
        return await self._quarantines.run_on_machine(self._require_replica(group), work)

    def set_alarm(self, group: GroupId, alarm: str | None) -> None:
        """Shows `alarm`, a fault that needs an operator, in the group's status. None clears the alarm."""
        replica = self._engine.replicas.get(group)
        if replica is not None:
            replica.alarm = alarm

    async def create_replica(self, group: GroupId, replica: ReplicaId, *, witness: bool = False) -> None:
        """Creates an empty replica that waits to be added to the group, replacing any unused local one. A witness has a
        log but no state machine. It is idempotent for the same ID. Raises Conflict if a working replica exists here.
        """
        await self._lifecycle.create(group, replica, witness=witness)

    async def drop_replica(self, group: GroupId) -> None:
        """Deletes the local replica's log and state machine."""
        self._transfers.cancel(group)
        await self._lifecycle.drop(group)

    async def compact(self, group: GroupId) -> CompactionReport:
        """Compacts the local log now, keeping entries that are not checkpointed or that live followers need.

        Raises Busy (a long reader keeps the checkpoint from finishing, or a compaction is under way), NoSpace,
        Unavailable, NotFound (no such group here).
        """
        return await self._compaction.compact_now(self._require_replica(group))

    async def force_sole_voter(self, group: GroupId, *, last: LogIndex, voter: Member, term: Term) -> None:
        """Makes the local replica the only voter, with its log up to `last`. This bypasses Raft, so it is only for
        permanent quorum loss (`dwd.raft.quorum_loss`). It is idempotent. Raises NotFound, Conflict or Busy.
        """
        self._transfers.cancel(group)
        await self._lifecycle.force_sole_voter(group, last=last, voter=voter, term=term)

    def avoid_leadership(self, *, wanted: bool) -> None:
        """Makes local replicas decline leadership transfers and campaign last. They still win if no other voter can."""
        self._engine.avoid_leadership(wanted=wanted)

    def report_poor_links(self) -> None:
        """Makes this node transfer its leaderships and avoid new ones for a while."""
        self._slow_disk.report_poor_links()

    def fail_waiting(self) -> None:
        """Fails all pending proposals and reads before a shutdown, since their quorum may already be gone."""
        for group, replica in self._engine.replicas.items():
            replica.proposals.close(make_stopped_error(group))
            replica.reads.close(make_stopped_error(group))

    def give_up(self, group: GroupId) -> None:
        """Allows the local replica to be replaced at any time, because the group continues without it."""
        self._lifecycle.abandon_replica(group)

    def _propose(self, group: GroupId, body: ProposalBody, deadline: float) -> Awaitable[Applied]:
        replica = self._require_replica(group)
        return submit(replica, body, deadline, engine=self._engine, persister=self._persister, clock=self._clock)

    def _require_replica(self, group: GroupId) -> Replica:
        """Returns the group's replica. Raises NotFound, or Unavailable if it is broken or stopping."""
        if self._stopped or group in self._engine.broken:
            raise make_stopped_error(group)
        replica = self._engine.replicas.get(group)
        if replica is not None:
            return replica
        raise NotFound("raft.no_group", "this node has no replica of the group", group=group)

    def _fetch_snapshot(self, group: GroupId, offer: SnapshotOffer) -> None:
        replica = self._engine.replicas.get(group)
        if replica is not None:
            self._transfers.start(replica, offer)

    async def _transfer_to_any_voter(self, group: GroupId, deadline: float) -> NodeId:
        """Transfers leadership to any suitable voter."""
        return await self.transfer(group, None, deadline=deadline)

    def _run_housekeeping(self, now: float) -> None:
        """Checks disk latency, deletes stale snapshots, and starts the compactions that are due."""
        self._ticks += 1
        if self._ticks % HOUSEKEEPING_TICKS:
            return
        self._slow_disk.check_latency(now)
        self._copies.delete_idle_copies()
        self._transfers.delete_expired_downloads()
        pinning = set(self._log.pinning(self._clock.unix_ms()))
        for group, replica in self._engine.replicas.items():
            pinned = group in pinning
            if self._compaction.is_due(replica, now, pinned=pinned):
                self._engine.spawn(group, self._compaction.compact(replica, now, pinned=pinned), name="compact")

    def _on_task_failure(self, name: str, error: BaseException) -> None:
        _log.critical("Raft host task failed", task=name, exc_info=error)
        self._report_fatal(error)

    def _report_fatal(self, error: BaseException) -> None:
        if not self._fatal:
            self._fatal = True
            self._on_fatal(error)
