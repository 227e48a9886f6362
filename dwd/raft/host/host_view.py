"""What a host tells about its groups and about the node, all of it from memory."""

from __future__ import annotations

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
from dwd.raft.host.report import describe
from dwd.raft.host.transfers import Transfers
from dwd.raft.ports import LogStore
from dwd.raft.status import GroupStatus
from dwd.raft.telemetry import APPLY_LAG, FOLLOWER_LAG, GROUPS, TERM
from dwd.raft.transport import Absence
from dwd.runtime.observability.metrics import Reading
from dwd.runtime.pulse import Pulse


class HostView:
    """The part of `Host` that only looks. The fields are the host's."""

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
        """On the leader: members whose node says it has no such replica, or a broken one: to be replaced."""
        replica = self._engine.replicas.get(group)
        if replica is None or replica.soft.role is not Role.LEADER:
            return {}
        members = replica.core.status().configuration.members
        return {m.node: replica.absent[m.replica] for m in members if m.replica in replica.absent}

    def groups(self) -> tuple[GroupId, ...]:
        return tuple(sorted({*self._engine.replicas, *self._engine.broken}))

    def status(self, group: GroupId) -> GroupStatus:
        """Raises NotFound."""
        return describe(
            self._engine,
            group,
            log=self._log,
            transfers=self._transfers,
            copies=self._copies,
            last_contact=self.last_contact,
        )

    def serves(self, group: GroupId) -> bool:
        """Whether a working replica with data is here. Cheap, unlike `status`: every request asks."""
        replica = self._engine.replicas.get(group)
        return replica is not None and replica.quarantined is None and not replica.witness

    def leads(self, group: GroupId) -> bool:
        """Whether the group's leader is here. As cheap as `serves`."""
        replica = self._engine.replicas.get(group)
        return replica is not None and replica.soft.role is Role.LEADER

    def applied(self, group: GroupId) -> LogIndex:
        """What the local machine has applied; 0 if there is none. As cheap as `serves`."""
        replica = self._engine.replicas.get(group)
        return ZERO_INDEX if replica is None else replica.applier.applied

    def hibernates(self, group: GroupId) -> bool:
        """Whether the group rests here: nobody uses it."""
        return self._engine.hibernation.rests(group)

    @property
    def pulse(self) -> Pulse:
        """Tells periodic tasks whether the cluster is quiet, and wakes them together while it is."""
        return self._engine.pulse

    def leader_node(self, group: GroupId) -> NodeId:
        """Where the leader is as far as the local replica knows; 0 if it does not, or is not here."""
        replica = self._engine.replicas.get(group)
        return NodeId(0) if replica is None else replica.leadership.node

    def silent_seconds(self, group: GroupId) -> float | None:
        """How long ago the local replica last heard a leader, or was it; None if it did not since this host started."""
        replica = self._engine.replicas.get(group)
        at = float("-inf") if replica is None else max(replica.heard_leader, replica.led_at)
        return None if at == float("-inf") else self._clock.monotonic() - at

    def note_full(self, reason: str) -> None:
        """Makes `full` report a disk that is down to its reserve. An empty reason ends that."""
        self._reported_full = (self._reported_full or (reason, self._clock.monotonic())) if reason else None

    def full(self) -> tuple[str, float] | None:
        """Returns why the disk counts as full and for how many seconds, or None."""
        reported = self._reported_full
        return self.out_of_space() or (reported and (reported[0], self._clock.monotonic() - reported[1]))

    def out_of_space(self) -> tuple[str, float] | None:
        """Where there is no space to write the log, or to apply something to some group: why, and for how many
        seconds. None: there is.
        """
        for replica in self._engine.replicas.values():
            found = replica.hindered_since()
            if found is not None and isinstance(found[0], NoSpace):
                return found[0].message, self._clock.monotonic() - found[1]
        return None

    def last_contact(self, node: NodeId) -> float:
        """Seconds since any message from `node`, or since a relay said that it answers. Infinity if neither came since
        the start, 0 for this node.
        """
        if node == self._node:
            return 0.0
        heard = self._engine.contacts.get(node)
        return float("inf") if heard is None else self._clock.monotonic() - heard

    def heard_within(self, seconds: float) -> tuple[NodeId, ...]:
        """The other nodes from which a message came within the last `seconds`, in order."""
        since = self._clock.monotonic() - seconds
        return tuple(sorted(node for node, heard in self._engine.contacts.items() if heard >= since))

    def clock(self) -> ClockStatus:
        """How this node's clock stands among those of its fellow voters."""
        return self._guard.status()

    def unix_ms(self) -> int:
        """Returns the time that this node would put into a log. A clock that jumps or is wrong does not move it."""
        return self._guard.unix_ms()

    def watch(self, group: GroupId, callback: LeadershipCallback) -> Callable[[], None]:
        """Call `callback` at once and at every change of leader or term; returns what ends it."""
        return self._leadership(group).watch(callback)

    def take_elections(self) -> dict[GroupId, Election]:
        """Returns the latest election that this node won in each group since the last call. It wakes no group."""
        won = {group: one.won for group, one in self._leaderships.items() if one.won is not None}
        for group in won:
            self._leaderships[group].won = None
        return won

    def disk(self) -> DiskStatus:
        """How fast the log's disk is, and whether it is why this node leads nothing."""
        return self._engine.pace.status(self._clock.monotonic())

    def watched(self) -> ExitStack:
        """Reports the gauges of all replicas here, until the result is closed. That wakes no group."""
        replicas = self._engine.replicas

        def roles() -> Reading:
            found = Counter(replica.soft.role for replica in replicas.values())
            return [(found[role], {"role": role.name.lower()}) for role in Role]

        def apply_lags() -> Reading:
            return [
                (max(0, replica.core.commit() - replica.applier.applied), {"group": group})
                for group, replica in replicas.items()
                if not replica.witness
            ]

        def follower_lags() -> Reading:
            return [
                (replica.core.follower_lag(), {"group": group})
                for group, replica in replicas.items()
                if replica.soft.role is Role.LEADER
            ]

        watches = ExitStack()
        watches.callback(GROUPS.watch(roles))
        watches.callback(TERM.watch(lambda: [(one.soft.term, {"group": group}) for group, one in replicas.items()]))
        watches.callback(APPLY_LAG.watch(apply_lags))
        watches.callback(FOLLOWER_LAG.watch(follower_lags))
        return watches

    def _leadership(self, group: GroupId) -> Leadership:
        return self._leaderships.setdefault(group, Leadership(self._node))
