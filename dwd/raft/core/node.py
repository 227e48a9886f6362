"""One replica of one group: the thin surface over the rules, one per module of this package.

Who calls: the host's one loop, never two calls at once. Nothing here blocks, and nothing is done until the effects
are taken: after any call, while `has_effects()`, take them and follow the duties stated at `Effects`.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence

from dwd.base.clock import Clock, Rng
from dwd.base.ids import GroupId, LogIndex, ReplicaId, Term
from dwd.raft.core import (
    apply,
    configure,
    elect,
    gather,
    propose,
    quiescence,
    replicate,
    snapshot,
    step,
    tick,
    transfer,
)
from dwd.raft.core import read as reading
from dwd.raft.core.describe import describe, follower_lag
from dwd.raft.core.effects import Effects
from dwd.raft.core.elect import reset_election_timer
from dwd.raft.core.invariants import check
from dwd.raft.core.messages import Message
from dwd.raft.core.options import NodeOptions
from dwd.raft.core.state import start
from dwd.raft.core.status import NodeStatus
from dwd.raft.core.types import (
    NO_REPLICA,
    Configuration,
    ConfigurationChange,
    Entry,
    HardState,
    JointChange,
    ProposalId,
    ReadId,
    Role,
    SnapshotMeta,
    WriteId,
)


class Node:
    __slots__ = ("_state",)

    def __init__(
        self,
        *,
        group: GroupId,
        replica: ReplicaId,
        options: NodeOptions,
        rng: Rng,
        hard_state: HardState,
        snapshot: SnapshotMeta,
        entries: Sequence[Entry],
        applied: LogIndex,
        applied_configuration: Configuration,
        tail_doubt: bool,
        witness: bool = False,
        clock: Clock | None = None,
    ) -> None:
        """Start a replica from what is durable. `snapshot` is the compacted position, `entries` all that the log holds
        after it. `applied` and `applied_configuration` are the state machine's; `applied` must lie within
        [snapshot.index, last entry]: a database ahead of its log resets the log to its own position first.

        A new group starts everywhere with the same `snapshot`: index 0, term 0 and the first configuration; a replica
        that is to be added as a learner starts with EMPTY_SNAPSHOT. Raises InvariantViolation when these contradict
        each other. `clock` is needed for `options.lease_reads` and for nothing else.
        """
        self._state = start(
            group=group,
            replica=replica,
            options=options,
            rng=rng,
            hard_state=hard_state,
            snapshot=snapshot,
            entries=entries,
            applied=applied,
            applied_configuration=applied_configuration,
            tail_doubt=tail_doubt,
            witness=witness,
            clock=clock,
        )
        reset_election_timer(self._state)

    def step(self, message: Message) -> None:
        """Take a message from a peer. One that is stale, misdirected or from a stranger is dropped."""
        step.step(self._state, message)
        check(self._state)

    def tick(self, *, hindered: bool = False, missed: int = 0) -> None:
        """Let `options.tick_ms` pass. After a pause of this process call it once, and tell how many were `missed`: they
        do not count for a follower's election timeout, but for a leader's contact with the others they do. `hindered`:
        this node cannot write its log or its state for now (a full disk). It leads no longer than others can do without
        it, and stands late.
        """
        tick.tick(self._state, hindered=hindered, missed=missed)
        check(self._state)

    def propose(self, items: Sequence[tuple[ProposalId, bytes]], *, unix_ms: int) -> None:
        """Append commands; each id appears in the next effects' `accepted` or `refused` (NotLeader, Busy)."""
        propose.propose(self._state, items, unix_ms=unix_ms)
        check(self._state)

    def propose_configuration(
        self, proposal: ProposalId, change: ConfigurationChange | JointChange, *, unix_ms: int
    ) -> None:
        """Append a change of members, as `propose` does with commands. It is refused with Conflict while another is in
        flight, SafetyRefused when it endangers the quorum, InvalidArgument, NotFound or AlreadyExists when it makes no
        sense. The entry's payload is the whole new configuration: `configuration_codec.decode_configuration`.
        """
        configure.propose_configuration(self._state, proposal, change, unix_ms=unix_ms)
        check(self._state)

    def read_index(self, read: ReadId) -> None:
        """Ask for the index at which a linearizable read may be answered; any role. Every read ends in `reads` or
        `reads_refused` (NotLeader, Busy, Unavailable) within an election timeout of ticks.
        """
        reading.read_index(self._state, read)
        check(self._state)

    def transfer_leadership(self, target: ReplicaId | None) -> None:
        """Hand leadership to `target`, or to whoever can take over soonest: it is brought up to date first. Given up
        after the shortest election timeout; `transferring` is 0 again then. To this replica itself: give up now. Raises
        NotLeader, NotFound, Conflict (another one is under way), SafetyRefused (it cannot lead, or is out of reach;
        nobody can).
        """
        transfer.begin(self._state, target)
        check(self._state)

    @property
    def transferring(self) -> ReplicaId:
        """Return to whom leadership is being handed: nothing is taken meanwhile. Mostly 0."""
        return NO_REPLICA if self._state.transfer is None else self._state.transfer.target

    def allow_leading(self, *, allowed: bool) -> None:
        """Whether this replica may stand for election and lead. One that may not still votes and acknowledges; hand
        leadership over first: a leader told so steps down at once. May be called on every tick.
        """
        if allowed != self._state.may_lead:
            elect.allow_leading(self._state, allowed=allowed)
            if not allowed and self._state.role is Role.LEADER:
                transfer.resign(self._state)
            check(self._state)

    def allow_relays(self, *, allowed: bool) -> None:
        """Whether every member runs a release that knows relays, and groups of the size that needs them."""
        self._state.may_relay = allowed

    @property
    def in_tree(self) -> bool:
        """Whether this is a learner of a group that has a relay tree."""
        return self._state.in_tree

    @property
    def hears_of_others(self) -> bool:
        """Whether this replica has a part in a relay tree, where messages tell of more replicas than their senders."""
        return self._state.tree is not None or self._state.in_tree

    def hurry(self) -> None:
        """Tell a replica of a group that has just been founded that there is no leader to wait for."""
        elect.hurry(self._state)
        check(self._state)

    def report_unreachable(self, replica: ReplicaId) -> None:
        """Tell that the stream to or from `replica` broke. A leader probes it; a follower whose leader it is stops
        waiting.
        """
        elect.report_unreachable(self._state, replica)
        check(self._state)

    def report_snapshot(self, replica: ReplicaId, *, ok: bool) -> None:
        """Tell the leader that the peer took the offered snapshot whole, or that the transfer ended without that."""
        snapshot.reported(self._state, replica, ok=ok)
        check(self._state)

    def fetched(self, target: ReplicaId, entries: Sequence[Entry]) -> None:
        """Answer one of `Effects.fetches`, from its `first` on, as far as `bytes_max` goes. Empty: the log no longer
        has the entries, or could not be read, and the peer gets a snapshot.
        """
        replicate.fetched(self._state, target, entries)
        check(self._state)

    def snapshot_fetched(self, meta: SnapshotMeta) -> None:
        """Tell that the file of `Effects.offer` is here, whole and verified; `meta` is its own position. If it is still
        wanted, the next effects carry it as `snapshot`, else nothing happens and the shell drops the file.
        """
        snapshot.fetched(self._state, meta)
        check(self._state)

    def machine_replaces(self, meta: SnapshotMeta) -> bool:
        """Whether a state machine at `meta` may take the place of the present one without touching the log: its
        position is at or after what is applied, and durable in this very log.
        """
        return snapshot.replaces(self._state, meta)

    def machine_replaced(self, meta: SnapshotMeta) -> tuple[tuple[LogIndex, Configuration], ...]:
        """Tell that it has taken that place: entries up to `meta.index` need not be applied any more; those already
        handed out that follow must. Returns the configurations among what is skipped. Raises InvariantViolation unless
        `machine_replaces`.
        """
        skipped = snapshot.replaced(self._state, meta)
        check(self._state)
        return skipped

    def snapshot_abandoned(self) -> None:
        """Tell that fetching the offer failed; the leader will offer again."""
        self._state.offer = None

    def compacted(self, meta: SnapshotMeta) -> None:
        """Tell that the log up to `meta.index` is going away, which is never above what is applied."""
        snapshot.compacted(self._state, meta)
        check(self._state)

    def persisted(self, write: WriteId) -> None:
        """Tell that all effects up to `write` are durable."""
        gather.persisted(self._state, write)
        check(self._state)

    def applied(self, index: LogIndex) -> None:
        """Tell that the state machine has applied everything up to `index`."""
        apply.applied(self._state, index)
        check(self._state)

    def may_rest(self, away: Collection[ReplicaId]) -> bool:
        """Whether, on the leader, nothing is under way and everybody but those `away` has applied all of the log."""
        return quiescence.may_quiesce(self._state, away)

    def may_rest_behind(self, leader: ReplicaId, term: Term, index: LogIndex) -> bool:
        """Whether, on a follower, it stands exactly there, and nothing is under way."""
        return quiescence.may_quiesce_behind(self._state, leader, term, index)

    def woken(self, *, silent_ticks: int, alive: Collection[ReplicaId]) -> None:
        """Tell that `tick` was not called for a while and is again (`dwd.raft.core.quiescence`)."""
        quiescence.woken(self._state, silent_ticks=silent_ticks, alive=alive)

    def is_steady(self) -> bool:
        """Returns whether ticks are needed only for heartbeats and reads."""
        return quiescence.is_steady(self._state)

    def count_silence(self, ticks: int) -> None:
        """Tells a follower that was not ticked that its leader has been silent for at least so long."""
        quiescence.count_silence(self._state, ticks)

    def forget_entries(self) -> None:
        """Give back the memory of entries that are durable and applied."""
        quiescence.forget_entries(self._state)

    def has_effects(self) -> bool:
        return gather.has_effects(self._state)

    def take_effects(self) -> Effects:
        """Return what has gathered since the last call; see `Effects` for the duties."""
        return gather.take_effects(self._state)

    def commit(self) -> LogIndex:
        """Returns the commit index. It is cheap, unlike `status`: a gauge asks every group."""
        return self._state.commit

    def follower_lag(self) -> int:
        """Returns, on the leader, how many committed entries the slowest peer lacks. It is as cheap as `commit`."""
        return follower_lag(self._state)

    def status(self) -> NodeStatus:
        return describe(self._state)
