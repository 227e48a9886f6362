"""Manages the life cycle of a node's Raft replicas: reopens them at startup, and creates and deletes them."""

import asyncio
from collections.abc import Callable, Sequence
from functools import partial

import structlog

from dwd.base.clock import Rng
from dwd.base.errors import Busy, Conflict, Corrupt, DwError, InvalidArgument, NotFound, StorageFailed
from dwd.base.ids import GroupId, LogIndex, ReplicaId, Stamp, Term
from dwd.raft.core.configuration_codec import encode_configuration
from dwd.raft.core.node import Node
from dwd.raft.core.types import (
    EMPTY_HARD_STATE,
    EMPTY_SNAPSHOT,
    NO_REPLICA,
    ZERO_INDEX,
    Configuration,
    Entry,
    EntryKind,
    HardState,
    Member,
    MemberRole,
    Role,
    SnapshotMeta,
)
from dwd.raft.host.applier import Applier
from dwd.raft.host.context import HostContext
from dwd.raft.host.engine import Broken, Engine, make_stopped_error
from dwd.raft.host.leadership import Leadership
from dwd.raft.host.open_machines import OpenMachines
from dwd.raft.host.recovery import list_configurations, reconcile
from dwd.raft.host.replica import Replica
from dwd.raft.host.witness_machine import WitnessMachine
from dwd.raft.ports import Doubt, LogWrite, RecoveredLog, StateMachine
from dwd.raft.quorum_loss.sole_voter import apply_sole_voter_state
from dwd.runtime.serial import Lane, Lanes

_log = structlog.get_logger("dwd.raft")

FIRST_TERM = Term(1)
FIRST_HARD_STATE = HardState(term=FIRST_TERM, vote=NO_REPLICA, commit=ZERO_INDEX)


class Lifecycle:
    """Manages a host's replicas. Operations on the same group are serialized."""

    def __init__(
        self,
        *,
        engine: Engine,
        context: HostContext,
        machines: Callable[[GroupId], StateMachine],
        discard_machine: Callable[[GroupId], None],
        leadership: Callable[[GroupId], Leadership],
        lanes: Lanes,
        rng: Rng,
    ) -> None:
        self._engine = engine
        self._context = context
        self._machines = machines
        self._discard_machine = discard_machine
        self._leadership = leadership
        self._lanes = lanes
        self._rng = rng
        self._locks: dict[GroupId, asyncio.Lock] = {}
        self._open_machines = OpenMachines(context.options.machines_open_max)
        self._lane_of: dict[GroupId, Lane] = {}
        self._given_up: set[GroupId] = set()
        self._unopened: dict[GroupId, RecoveredLog] = {}
        """Groups that exist in the log but failed to open. Their initial state must not be discarded and recreated."""

    async def recover(self) -> None:
        """Opens every group in the log. A broken one is marked as such and does not affect the others."""
        for log in tuple(self._context.log.recovered().values()):
            async with self._get_lock(log.group):
                await self._open_or_mark_broken(log)
        self._context.log.release_recovered()

    async def bootstrap(self, group: GroupId, configuration: Configuration) -> None:
        member = configuration.find_on_node(self._context.node)
        if member is None:
            raise InvalidArgument("raft.bootstrap", "the initial configuration has no member on this node", group=group)
        async with self._get_lock(group):
            if group in self._engine.replicas or group in self._engine.broken or group in self._context.log.recovered():
                return
            witness = member.role is MemberRole.WITNESS
            if not witness:
                await self._require_no_data(group)
            await self._create_replica(
                group, member.replica, FIRST_HARD_STATE, (first_entry(configuration),), witness=witness
            )
            if len(configuration.members) == 1:
                self._engine.replicas[group].core.campaign_early()

    async def bootstrap_with_state(self, group: GroupId, replica: ReplicaId, make: Callable[[], SnapshotMeta]) -> None:
        """Creates a group with an initial state.

        The state is durable before the log records the group. State left by a crash between the two is discarded.
        """
        async with self._get_lock(group):
            if group in self._engine.replicas or group in self._engine.broken:
                return
            if group not in self._unopened:
                await self._lanes.run(partial(self._discard_machine, group))
                first = await self._lanes.run(make)
                hard_state = HardState(term=first.term, vote=NO_REPLICA, commit=first.index)
                write = LogWrite(group=group, replica=replica, hard_state=hard_state, reset=first)
                await self._context.log.write([write])
                self._unopened[group] = _build_log_after_reset(write)
            await self._open_replica(self._unopened[group])
            del self._unopened[group]
            self._engine.replicas[group].core.campaign_early()

    async def create(self, group: GroupId, replica: ReplicaId, *, witness: bool = False) -> None:
        async with self._get_lock(group):
            present = self._engine.replicas.get(group)
            if present is not None and present.id == replica:
                return
            broken = self._engine.broken.get(group)
            if broken is not None and broken.replica == replica:
                raise Conflict(
                    "raft.replica_broken", "a failed replica cannot be recreated with the same ID", group=group
                )
            if present is not None and group not in self._given_up and self._is_in_use(present):
                raise Conflict(
                    "raft.replica_in_use", "this node already has a working replica of the group", group=group
                )
            await self._delete_replica(group)
            self._given_up.discard(group)
            await self._create_replica(group, replica, EMPTY_HARD_STATE, (), witness=witness)

    async def drop(self, group: GroupId, replica: ReplicaId | None = None) -> None:
        """Deletes the group's local replica. Does nothing if `replica` is given and is not that replica's ID."""
        async with self._get_lock(group):
            present = self._engine.replicas.get(group)
            broken = self._engine.broken.get(group)
            local_id = present.id if present is not None else broken.replica if broken is not None else None
            if replica in (None, local_id):
                await self._delete_replica(group)

    async def force_sole_voter(self, group: GroupId, *, last: LogIndex, voter: Member, term: Term) -> None:
        """Restarts the local replica as the only voter, keeping its log (`dwd.raft.quorum_loss.sole_voter`).

        It is idempotent. Raises NotFound, Conflict or Busy.
        """
        async with self._get_lock(group):
            present = self._engine.replicas.get(group)
            if present is not None and present.id == voter.replica:
                return
            broken = self._engine.broken.get(group)
            if present is not None:
                broken = Broken(replica=present.id, error=make_stopped_error(group), last=present.core.status())
                _ = self._engine.replicas.pop(group)
                self._engine.broken[group] = broken
                self._engine.close_replica(present, make_stopped_error(group))
                await present.applier.wait_closed()
            if broken is None:
                raise NotFound("raft.no_group", "this node has no replica of the group", group=group)
            self._context.persister.discard_writes(group)
            lane = self._lanes.lane(f"group-{group}")
            machine = await lane.submit(partial(self._machines, group))
            try:
                write = await apply_sole_voter_state(
                    machine, lane, self._context.log, group=group, last=last, voter=voter, term=term
                )
                await self._context.log.write([write])
            finally:
                lane.close(machine.close)
                await lane.closed()
            await self._open_replica(_build_log_after_reset(write))

    def abandon_replica(self, group: GroupId) -> None:
        """Allows the local replica to be replaced at any time, because the group continues without it."""
        self._given_up.add(group)

    async def close(self) -> None:
        """Waits until every state machine is closed."""
        for lane in tuple(self._lane_of.values()):
            await lane.closed()

    # -- steps --------------------------------------------------------------------------------------------------

    async def _require_no_data(self, group: GroupId) -> None:
        """Raises Conflict if a database exists without its log. A new group must not reuse an old replica's data."""
        position = await self._lanes.run(partial(self._read_machine_position, group))
        if position.index > 0:
            raise Conflict(
                "raft.log_missing",
                f"group {group} has a database at index {position.index}, but its log is missing",
                hint="restore the log directory, or move everything but `devices` out of data_dir and keep it",
                group=group,
            )

    def _read_machine_position(self, group: GroupId) -> SnapshotMeta:
        machine = self._machines(group)
        try:
            return machine.position()
        finally:
            machine.close()

    async def _create_replica(
        self, group: GroupId, replica: ReplicaId, hard_state: HardState, entries: tuple[Entry, ...], *, witness: bool
    ) -> None:
        """Creates a replica. It is recorded in the log first, so a crash leaves no partial replica."""
        write = LogWrite(
            group=group, replica=replica, hard_state=hard_state, entries=entries, reset=EMPTY_SNAPSHOT, witness=witness
        )
        await self._context.log.write([write])
        fresh = RecoveredLog(
            group=group,
            replica=replica,
            hard_state=hard_state,
            compacted=EMPTY_SNAPSHOT,
            entries=entries,
            doubt=Doubt.NONE,
            witness=witness,
        )
        await self._open_replica(fresh)
        _log.info("replica created", group=group, replica=replica, witness=witness)

    async def _open_or_mark_broken(self, log: RecoveredLog) -> None:
        """Opens a replica, or marks it broken.

        A broken replica's files stay until a leader has it replaced, since they may be the last copy.
        """
        try:
            if log.doubt is Doubt.CORRUPT:
                raise Corrupt("raft.log_corrupt", "the log of this replica has gaps", group=log.group)
            await self._open_replica(log)
        except StorageFailed, Busy:
            raise
        except DwError as error:
            _log.critical("group cannot serve on this node", group=log.group, error=str(error))
            self._engine.broken[log.group] = Broken(replica=log.replica, error=error, last=None)

    async def _open_replica(self, log: RecoveredLog) -> None:
        lane = self._lanes.lane(f"group-{log.group}")
        machine = None
        try:
            machine = await lane.submit(partial(self._open_machine, log))
            position = await lane.submit(machine.position)
            log, write = reconcile(log, position)
            if write is not None:
                _log.warning(
                    "log reset to the state machine's position", group=log.group, hint="see `dwctl raft status`"
                )
                await self._context.log.write([write])
            self._start_replica(log, machine, position, lane)
        except BaseException:
            if machine is not None:
                lane.close(machine.close)
            raise
        self._lane_of[log.group] = lane

    def _open_machine(self, log: RecoveredLog) -> StateMachine:
        return WitnessMachine(log.compacted) if log.witness else self._machines(log.group)

    def _start_replica(self, log: RecoveredLog, machine: StateMachine, position: SnapshotMeta, lane: Lane) -> None:
        history = list_configurations(log, position.index)
        core = Node(
            group=log.group,
            replica=log.replica,
            options=self._context.options.node_options(log.group),
            rng=self._rng,
            hard_state=log.hard_state,
            snapshot=log.compacted,
            entries=log.entries,
            applied=position.index,
            applied_configuration=history[-1][1],
            tail_doubt=log.doubt is Doubt.TAIL,
            witness=log.witness,
            clock=self._context.clock,
        )
        applier = Applier(
            log.group,
            machine,
            lane,
            open_machines=self._open_machines,
            applied=position.index,
            entries_max=self._context.options.apply_entries_max,
            bytes_max=self._context.options.apply_bytes_max,
            clock=self._context.clock,
            on_applied=lambda entries, results: self._on_applied(log.group, entries, results),
            on_failed=lambda error: self._context.fail(log.group, error),
        )
        self._engine.broken.pop(log.group, None)
        self._engine.replicas[log.group] = Replica(
            group=log.group,
            replica=log.replica,
            core=core,
            applier=applier,
            leadership=self._leadership(log.group),
            configurations=history,
            context=self._context,
        )
        self._context.stir(log.group)

    def _on_applied(self, group: GroupId, entries: Sequence[Entry], results: Sequence[object]) -> None:
        replica = self._engine.replicas.get(group)
        if replica is not None:
            replica.on_applied(entries, results)

    async def _delete_replica(self, group: GroupId) -> None:
        """Deletes a replica's log, and then its state machine.

        If a crash leaves the state machine behind, it is discarded when the replica is next created.
        """
        replica = self._engine.replicas.pop(group, None)
        self._engine.broken.pop(group, None)
        self._unopened.pop(group, None)
        if replica is not None:
            self._engine.close_replica(replica, make_stopped_error(group))
            await replica.applier.wait_closed()
        self._context.persister.discard_writes(group)
        await self._context.log.drop(group)
        await self._lanes.run(partial(self._discard_machine, group))

    def _is_in_use(self, replica: Replica) -> bool:
        """Returns whether the replica appears to be an active member of its group.

        It does if it leads, hibernates, recently heard from a leader, or just started with a nonempty log.
        """
        options = self._context.options
        timeout = 4 * options.election_ticks * options.tick_ms / 1000
        since = self._context.clock.monotonic() - timeout
        just_started = replica.began > since and replica.core.status().last > 0
        return replica.dormant or replica.soft.role is Role.LEADER or replica.heard_leader > since or just_started

    def _get_lock(self, group: GroupId) -> asyncio.Lock:
        return self._locks.setdefault(group, asyncio.Lock())


def _build_log_after_reset(write: LogWrite) -> RecoveredLog:
    """Returns the log's contents right after the reset in `write`."""
    return RecoveredLog(
        group=write.group,
        replica=write.replica,
        hard_state=write.hard_state or EMPTY_HARD_STATE,
        compacted=write.reset or EMPTY_SNAPSHOT,
        entries=(),
        doubt=Doubt.NONE,
        witness=False,
    )


def first_entry(configuration: Configuration) -> Entry:
    """Returns a new group's first log entry, which holds the initial configuration.

    The entry is identical on all initial voters, and belongs to a term that never has a leader. Because the
    configuration is an ordinary entry, it also reaches the state machine, and any learner that joins later.
    """
    return Entry(
        index=LogIndex(1),
        term=FIRST_TERM,
        kind=EntryKind.CONFIGURATION,
        stamp=Stamp(1),
        payload=encode_configuration(configuration),
    )
