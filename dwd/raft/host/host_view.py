"""Reports the status of this node and of its Raft groups, from memory and without I/O."""

from collections import Counter
from collections.abc import Callable, Mapping
from contextlib import ExitStack

from dwd.base.clock import Clock
from dwd.base.errors import NoSpace
from dwd.base.ids import GroupId, LogIndex, NodeId
from dwd.raft.core.types import ZERO_INDEX, Role
from dwd.raft.host.clock_guard import ClockGuard, ClockStatus
from dwd.raft.host.copies import Copies
from dwd.raft.host.disk_latency import DiskStatus
from dwd.raft.host.engine import Engine
from dwd.raft.host.leadership import Election, Leadership, LeadershipCallback
from dwd.raft.host.report import build_group_status
from dwd.raft.host.transfers import Transfers
from dwd.raft.ports import LogStore
from dwd.raft.status import GroupStatus
from dwd.raft.telemetry import APPLY_LAG, FOLLOWER_LAG, GROUPS, TERM
from dwd.raft.transport import Absence
from dwd.runtime.observability.metrics import Reading
from dwd.runtime.pulse import Pulse


class HostView:
    """The status methods of `Host`, which sets these fields."""

    _node: NodeId
    _clock: Clock
    _engine: Engine
    _guard: ClockGuard
    _log: LogStore
    _copies: Copies
    _transfers: Transfers
    _leaderships: dict[GroupId, Leadership]
    _reported_full: tuple[str, float] | None = None

    def missing(self, group: GroupId) -> Mapping[NodeId, Absence]:
        """Returns the member nodes whose replica is missing or broken and needs replacing.

        The result is empty unless this node leads the group.
        """
        replica = self._engine.replicas.get(group)
        if replica is None or replica.soft.role is not Role.LEADER:
            return {}
        members = replica.core.status().configuration.members
        return {m.node: replica.absent[m.replica] for m in members if m.replica in replica.absent}

    def groups(self) -> tuple[GroupId, ...]:
        return tuple(sorted({*self._engine.replicas, *self._engine.broken}))

    def status(self, group: GroupId) -> GroupStatus:
        """Returns the group's full status. Raises NotFound."""
        return build_group_status(
            self._engine,
            group,
            log=self._log,
            transfers=self._transfers,
            copies=self._copies,
            last_contact=self.last_contact,
        )

    def serves(self, group: GroupId) -> bool:
        """Returns whether this node has a working replica of the group that has a state machine.

        It is cheap enough to call for every request.
        """
        replica = self._engine.replicas.get(group)
        return replica is not None and replica.quarantined is None and not replica.witness

    def leads(self, group: GroupId) -> bool:
        """Returns whether this node leads the group. It is as cheap as `serves`."""
        replica = self._engine.replicas.get(group)
        return replica is not None and replica.soft.role is Role.LEADER

    def applied(self, group: GroupId) -> LogIndex:
        """Returns the local applied index, or 0 without a replica. It is as cheap as `serves`."""
        replica = self._engine.replicas.get(group)
        return ZERO_INDEX if replica is None else replica.applier.applied

    def hibernates(self, group: GroupId) -> bool:
        """Returns whether the group is idle and hibernating on this node."""
        return self._engine.hibernation.is_hibernating(group)

    @property
    def pulse(self) -> Pulse:
        """The signal that tells periodic tasks whether the cluster is idle. In an idle cluster, they wake together."""
        return self._engine.pulse

    def leader_node(self, group: GroupId) -> NodeId:
        """Returns the leader's node, or 0 if it is unknown or there is no local replica."""
        replica = self._engine.replicas.get(group)
        return NodeId(0) if replica is None else replica.leadership.node

    def seconds_without_leader(self, group: GroupId) -> float | None:
        """Returns the seconds since the replica last led or heard from a leader.

        Returns None if neither has happened since startup.
        """
        replica = self._engine.replicas.get(group)
        contact_at = float("-inf") if replica is None else max(replica.heard_leader, replica.led_at)
        return None if contact_at == float("-inf") else self._clock.monotonic() - contact_at

    def report_disk_full(self, reason: str) -> None:
        """Records that the disk has only its reserved space left. `full` then returns `reason`.

        An empty `reason` clears the record.
        """
        self._reported_full = (self._reported_full or (reason, self._clock.monotonic())) if reason else None

    def full(self) -> tuple[str, float] | None:
        """Returns (reason, seconds since it filled up) if the disk counts as full, and otherwise None."""
        reported = self._reported_full
        return self.get_space_blockage() or (reported and (reported[0], self._clock.monotonic() - reported[1]))

    def get_space_blockage(self) -> tuple[str, float] | None:
        """Returns (reason, seconds blocked) if a full disk blocks the log or a state machine, and otherwise None."""
        for replica in self._engine.replicas.values():
            blocked = replica.get_write_blockage()
            if blocked is not None and isinstance(blocked[0], NoSpace):
                return blocked[0].message, self._clock.monotonic() - blocked[1]
        return None

    def last_contact(self, node: NodeId) -> float:
        """Returns the seconds since `node` was heard from, directly or through a member that forwards its messages.

        The result is 0 for this node, and infinity if there was no contact since startup.
        """
        if node == self._node:
            return 0.0
        heard = self._engine.contacts.get(node)
        return float("inf") if heard is None else self._clock.monotonic() - heard

    def heard_within(self, seconds: float) -> tuple[NodeId, ...]:
        """Returns the other nodes heard from within the last `seconds`, sorted by ID."""
        since = self._clock.monotonic() - seconds
        return tuple(sorted(node for node, heard in self._engine.contacts.items() if heard >= since))

    def clock(self) -> ClockStatus:
        """Returns the local clock's skew relative to the other voters."""
        return self._guard.status()

    def unix_ms(self) -> int:
        """Returns the time for new log entries. It is corrected for a local clock that has jumped or is skewed."""
        return self._guard.unix_ms()

    def watch(self, group: GroupId, callback: LeadershipCallback) -> Callable[[], None]:
        """Calls `callback` now and on every change of leader or term. Returns a function that unsubscribes."""
        return self._leadership(group).watch(callback)

    def take_elections(self) -> dict[GroupId, Election]:
        """Returns the latest election that this node won in each group since the last call. It wakes no group."""
        won = {group: state.won for group, state in self._leaderships.items() if state.won is not None}
        for group in won:
            self._leaderships[group].won = None
        return won

    def disk(self) -> DiskStatus:
        """Returns the log disk's latency, and whether it is too slow for this node to lead."""
        return self._engine.pace.status(self._clock.monotonic())

    def register_gauges(self) -> ExitStack:
        """Registers gauges for all local replicas. Closing the result removes them. Reading them wakes no group."""
        replicas = self._engine.replicas

        def count_roles() -> Reading:
            counts = Counter(replica.soft.role for replica in replicas.values())
            return [(counts[role], {"role": role.name.lower()}) for role in Role]

        def read_apply_lags() -> Reading:
            return [
                (max(0, replica.core.get_commit_index() - replica.applier.applied), {"group": group})
                for group, replica in replicas.items()
                if not replica.witness
            ]

        def read_follower_lags() -> Reading:
            return [
                (replica.core.follower_lag(), {"group": group})
                for group, replica in replicas.items()
                if replica.soft.role is Role.LEADER
            ]

        watches = ExitStack()
        watches.callback(GROUPS.watch(count_roles))
        watches.callback(
            TERM.watch(lambda: [(replica.soft.term, {"group": group}) for group, replica in replicas.items()])
        )
        watches.callback(APPLY_LAG.watch(read_apply_lags))
        watches.callback(FOLLOWER_LAG.watch(read_follower_lags))
        return watches

    def _leadership(self, group: GroupId) -> Leadership:
        return self._leaderships.setdefault(group, Leadership(self._node))
