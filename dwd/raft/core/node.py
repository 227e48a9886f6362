"""Defines `Node`, one replica of one Raft group. It is a thin facade over the other modules of this package.

Only the host, which runs all replicas of a machine, calls it, and never concurrently. Nothing here blocks or performs
I/O. Instead, the I/O is returned to the caller. After any call, call `take_effects()` while `has_effects()` is true,
and process each result as `Effects` describes.
"""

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
    vote_handover,
)
from dwd.raft.core import read as reading
from dwd.raft.core.describe import build_status, compute_follower_lag
from dwd.raft.core.effects import Effects
from dwd.raft.core.elect import reset_election_timer
from dwd.raft.core.invariants import check
from dwd.raft.core.messages import Message
from dwd.raft.core.options import NodeOptions
from dwd.raft.core.state import restore_state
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
        """Starts a replica from its durable state. Raises InvariantViolation if the arguments contradict each other.

        `snapshot` is the compacted position, and `entries` is the log after it. `applied` and `applied_configuration`
        come from the state machine. `applied` must lie within [snapshot.index, last entry]. If the database is ahead of
        its log, first reset the log to the database's position.

        All replicas of a new group start with the same `snapshot`, which has index 0, term 0 and the first
        configuration. A replica that will be added as a learner starts with EMPTY_SNAPSHOT. `clock` is needed only for
        `options.lease_reads`.
        """
        self._state = restore_state(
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
        """Handles a peer's message. Drops it if it is stale, misdirected or from an unknown sender."""
        step.step(self._state, message)
        check(self._state)

    def tick(self, *, hindered: bool = False, missed: int = 0) -> None:
        """Advances time by `options.tick_ms`.

        After a process pause, call it once with the number of `missed` ticks. They count toward a leader's quorum
        check, but not toward a follower's election timeout.

        `hindered` means that this node cannot write its log or state, for example because the disk is full. It then
        campaigns late, and leads only while the others cannot replace it.
        """
        tick.tick(self._state, hindered=hindered, missed=missed)
        check(self._state)

    def propose(self, items: Sequence[tuple[ProposalId, bytes]], *, unix_ms: int) -> None:
        """Appends commands. Each ID appears in the next effects' `accepted` or `refused` (NotLeader, Busy)."""
        propose.propose(self._state, items, unix_ms=unix_ms)
        check(self._state)

    def propose_configuration(
        self, proposal: ProposalId, change: ConfigurationChange | JointChange, *, unix_ms: int
    ) -> None:
        """Appends a membership change, and reports the outcome as `propose` does.

        It is refused with Conflict while another is in flight, and with SafetyRefused if it endangers the quorum. An
        invalid change gets InvalidArgument, NotFound or AlreadyExists. The entry holds the whole new configuration
        (`configuration_codec.decode_configuration`).
        """
        configure.propose_configuration(self._state, proposal, change, unix_ms=unix_ms)
        check(self._state)

    def get_sole_voter_read_index(self) -> LogIndex | None:
        """Returns the read index if this replica leads as the only voter, and so has nobody to ask."""
        return reading.get_sole_voter_index(self._state)

    def read_index(self, read: ReadId) -> None:
        """Requests the index at which a linearizable read may be served. It works in any role.

        Within a few election timeouts, the read appears in `Effects.reads`, or in `Effects.reads_refused` with
        NotLeader, Busy or Unavailable.
        """
        reading.read_index(self._state, read)
        check(self._state)

    def transfer_leadership(self, target: ReplicaId | None) -> None:
        """Transfers leadership to `target`, or to the voter that can take over soonest, after catching it up.

        The transfer is aborted after the minimum election timeout, and `transfer_target` returns to 0. Naming this
        replica aborts it immediately. Raises NotLeader, NotFound, Conflict (another transfer is running) or
        SafetyRefused (no eligible, reachable target).
        """
        transfer.begin(self._state, target)
        check(self._state)

    def hand_over_vote(self, target: ReplicaId) -> None:
        """Makes the learner `target` the only voter and the leader, in place of this replica.

        It runs as a leadership transfer. Once the joint configuration is appended, aborting the transfer no longer
        stops it. Raises NotLeader, Conflict or SafetyRefused (the learner is unreachable, unwilling or behind).
        """
        vote_handover.begin(self._state, target)
        check(self._state)

    @property
    def has_one_voter(self) -> bool:
        """Whether the group has one voter. In a joint configuration, only the new voters count."""
        return len(self._state.configurations.halves[0]) == 1

    @property
    def is_mirror(self) -> bool:
        """Whether another replica is the only voter, by a configuration that is known to be committed."""
        configurations = self._state.configurations
        is_settled = configurations.index <= self._state.commit
        return is_settled and len(configurations.voters) == 1 and configurations.voters[0] != self._state.replica

    @property
    def transfer_target(self) -> ReplicaId:
        """The target of the running leadership transfer, or 0. No proposals are accepted during a transfer."""
        return NO_REPLICA if self._state.transfer is None else self._state.transfer.target

    def allow_leading(self, *, allowed: bool) -> None:
        """Sets whether this replica may campaign and lead. It votes and acknowledges either way.

        A leader steps down immediately when disallowed, so transfer leadership first. It is safe to call this on every
        tick.
        """
        if allowed != self._state.may_lead:
            elect.allow_leading(self._state, allowed=allowed)
            if not allowed and self._state.role is Role.LEADER:
                transfer.resign(self._state)
            check(self._state)

    @property
    def is_relay_tree_learner(self) -> bool:
        """Whether this is a learner of a group that has a relay tree."""
        return self._state.is_relay_tree_learner

    @property
    def uses_relays(self) -> bool:
        """Whether this replica is part of a relay tree. Its messages may then also carry other replicas' progress."""
        return self._state.tree is not None or self._state.is_relay_tree_learner

    def campaign_early(self) -> None:
        """Campaigns early, because a newly created group has no leader to wait for."""
        elect.campaign_early(self._state)
        check(self._state)

    def report_unreachable(self, replica: ReplicaId) -> None:
        """Reports a broken stream to or from `replica`.

        A leader probes that peer. A follower whose leader is `replica` stops waiting for the election timeout.
        """
        elect.report_unreachable(self._state, replica)
        check(self._state)

    def report_snapshot(self, replica: ReplicaId, *, ok: bool) -> None:
        """Reports to the leader whether the peer received the whole offered snapshot."""
        snapshot.finish_transfer(self._state, replica, ok=ok)
        check(self._state)

    def supply_entries(self, target: ReplicaId, entries: Sequence[Entry]) -> None:
        """Supplies the entries that a `Fetch` asked for, from `Fetch.first` and limited to `Fetch.bytes_max`.

        Pass no entries if they are compacted or unreadable. The peer then gets a snapshot.
        """
        replicate.send_fetched_entries(self._state, target, entries)
        check(self._state)

    def report_snapshot_fetched(self, meta: SnapshotMeta) -> None:
        """Reports that the file for `Effects.offer` is downloaded and verified. `meta` is its log position.

        If the file is still needed, the next effects carry it as `snapshot`. Otherwise the host deletes the file.
        """
        snapshot.install_fetched(self._state, meta)
        check(self._state)

    def can_replace_machine(self, meta: SnapshotMeta) -> bool:
        """Returns whether a state machine at `meta` may replace the current one without changing the log.

        The new state machine's position must be at or after the applied index, and durable in this log.
        """
        return snapshot.can_replace_machine(self._state, meta)

    def report_machine_replaced(self, meta: SnapshotMeta) -> tuple[tuple[LogIndex, Configuration], ...]:
        """Reports that the state machine was replaced, and returns the configurations among the skipped entries.

        Entries up to `meta.index` are skipped. Later ones that were already handed out must still be applied. Raises
        InvariantViolation unless `can_replace_machine` is true.
        """
        skipped = snapshot.adopt_replaced_machine(self._state, meta)
        check(self._state)
        return skipped

    def abandon_snapshot(self) -> None:
        """Reports that fetching the offered snapshot failed. The leader will offer it again."""
        self._state.offer = None

    def report_compacted(self, meta: SnapshotMeta) -> None:
        """Reports that the log is being compacted up to `meta.index`, which must not exceed the applied index."""
        snapshot.compact_log(self._state, meta)
        check(self._state)

    def report_persisted(self, write: WriteId) -> None:
        """Reports that all effects up to `write` are durable."""
        gather.record_persisted(self._state, write)
        check(self._state)

    def applied(self, index: LogIndex) -> None:
        """Reports that the state machine has applied everything up to `index`."""
        apply.record_applied(self._state, index)
        check(self._state)

    def may_quiesce(self, away: Collection[ReplicaId]) -> bool:
        """Returns whether the leader may quiesce, that is, stop receiving ticks.

        The leader must be idle, and every peer except those in `away` must have the whole log.
        """
        return quiescence.may_quiesce(self._state, away)

    def may_follower_quiesce(self, leader: ReplicaId, term: Term, index: LogIndex) -> bool:
        """Returns whether this follower may quiesce: it is idle, with exactly this leader, term and index."""
        return quiescence.may_follower_quiesce(self._state, leader, term, index)

    def resume_ticks(self, *, silent_ticks: int, alive: Collection[ReplicaId]) -> None:
        """Reports that ticks are resuming after quiescence (`dwd.raft.core.quiescence`)."""
        quiescence.resume_ticks(self._state, silent_ticks=silent_ticks, alive=alive)

    def is_steady(self) -> bool:
        """Returns whether ticks are needed only for heartbeats and reads."""
        return quiescence.is_steady(self._state)

    def record_leader_silence(self, ticks: int) -> None:
        """Tells a quiescent follower, which gets no ticks, that its leader has been silent for at least `ticks`."""
        quiescence.record_leader_silence(self._state, ticks)

    def evict_applied_entries(self) -> None:
        """Frees cached entries that are durable and applied."""
        quiescence.evict_applied_entries(self._state)

    def has_effects(self) -> bool:
        return gather.has_effects(self._state)

    def take_effects(self) -> Effects:
        """Returns the work accumulated since the last call. `Effects` describes how to process it."""
        return gather.take_effects(self._state)

    def get_commit_index(self) -> LogIndex:
        """Returns the commit index. Unlike `status`, it is cheap enough for a gauge to call on every group."""
        return self._state.commit

    def follower_lag(self) -> int:
        """Returns, on the leader, how many committed entries the slowest peer lacks. It is cheap to call."""
        return compute_follower_lag(self._state)

    def status(self) -> NodeStatus:
        return build_status(self._state)
