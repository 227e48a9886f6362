"""Connects one replica's Raft algorithm (the core) to its log, its state machine and its waiting callers.

It performs the I/O that the core requests in `Effects`. Everything runs on the event loop. The node's main loop (the
engine) calls `process_pending`, `receive` and `tick`, and an exception there stops only this replica. When I/O
completes, the callback only notifies the core and wakes the engine.
"""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

import structlog

from dwd.base.errors import Busy, Corrupt, InvariantViolation, NoSpace, Unavailable
from dwd.base.ids import GroupId, LogIndex, NodeId, ReplicaId, hex_id
from dwd.raft.core.configuration_codec import decode_configuration
from dwd.raft.core.effects import Effects, SoftState
from dwd.raft.core.messages import Append, Heartbeat, ReadRequest, SnapshotOffer
from dwd.raft.core.node import Node
from dwd.raft.core.types import EMPTY_SNAPSHOT, NO_REPLICA, Configuration, Entry, EntryKind, Role, SnapshotMeta
from dwd.raft.host.applier import Applier
from dwd.raft.host.context import WRONG_NODE, HostContext
from dwd.raft.host.handover import Handover, JointWaits
from dwd.raft.host.installs import Installs
from dwd.raft.host.leadership import NO_NODE, Leadership
from dwd.raft.host.log_work import LogWork
from dwd.raft.host.proposals import Proposal, Proposals
from dwd.raft.host.reads import Reads
from dwd.raft.host.routes import Routes
from dwd.raft.telemetry import LEADER_CHANGES, PROPOSALS, RESEEDED
from dwd.raft.transport import Absence, Absent, Beat, Nap, NapReply, Pace, Parcel
from dwd.runtime import changes

_log = structlog.get_logger("dwd.raft")


class Replica:
    """A running replica. `configurations` holds each (start index, configuration) in the applied part of the log."""

    def __init__(
        self,
        *,
        group: GroupId,
        replica: ReplicaId,
        core: Node,
        applier: Applier,
        leadership: Leadership,
        configurations: list[tuple[LogIndex, Configuration]],
        context: HostContext,
    ) -> None:
        options = context.options
        self.group = group
        self.id = replica
        self.core = core
        self.applier = applier
        self.configurations = configurations
        self.soft = SoftState(role=Role.FOLLOWER, leader=ReplicaId(0), term=core.status().term)
        self.leadership = leadership
        self.handover = Handover(group)
        self.joint_waits = JointWaits()
        self.proposals = Proposals(group, options.proposals_max)
        self.reads = Reads(
            group,
            limit=options.reads_max,
            boot=context.boot,
            round_seconds=options.tick_ms * options.election_ticks / 1000,
        )
        self.quarantined: str | None = applier.machine.quarantined()
        """The reason that the local state is untrusted, or None (`dwd.raft.host.quarantine`)."""
        self.alarm: str | None = None
        self.dropped_followers: set[ReplicaId] = set()
        """The followers that have yet to catch up, and for which the disk lacked the space to keep the log."""
        self.absent: dict[ReplicaId, Absence] = {}
        """The peer replicas that were reported as missing or broken. Each stays listed until it sends a message."""
        self.began = context.clock.monotonic()
        self.heard_leader = float("-inf")
        self.led_at = float("-inf")
        """When this replica was last the leader."""
        self.closed = False
        self.dormant = False
        """Whether the replica gets no ticks, because it is hibernating or has asked its peers to hibernate."""
        self.used_at = self.began
        """When the replica last handled a request."""
        self._is_backlogged = False
        """Whether so many entries wait in memory to be applied that the leader has to send further ones again."""
        self._routes = Routes(group, context.transport)
        self._context = context
        self.log_work = LogWork(group, replica, core, self._routes, context)
        self.installs = Installs(
            group, applier, context, installed=self._on_installed, replaced=self._on_quarantined_state_replaced
        )
        self.witness = core.status().witness
        self._nodes: dict[ReplicaId, NodeId] = {}
        """Each member's node in the current configuration."""
        self.refresh_routes()

    # -- what the loop calls ------------------------------------------------------------------------------------

    def receive(self, node: NodeId, parcels: Sequence[Parcel]) -> None:
        for parcel in parcels:
            if self._nodes.get(parcel.source, node) != node:
                self._context.rejections.record_rejection(WRONG_NODE, group=self.group, source=parcel.source, node=node)
            elif parcel.target != self.id:
                self._routes.reply_absent(node, parcel)
            elif isinstance(parcel, Absent):
                self._record_absence(parcel)
            elif isinstance(parcel, Nap | NapReply):
                self._context.nap(self.group, node, parcel)
            elif not (isinstance(parcel, Beat | Pace) or (self._is_backlogged and _is_backlog(parcel))):
                self._routes.record_route(parcel.source, node)
                if self.absent:
                    self.absent.pop(parcel.source, None)
                if parcel.source == self.soft.leader or (isinstance(parcel, Heartbeat) and parcel.leader):
                    self.heard_leader = self._context.clock.monotonic()
                if isinstance(parcel, ReadRequest):
                    self.mark_used()
                self.core.step(parcel)

    def has_pending_work(self) -> bool:
        return bool(
            self.reads.has_waiting()
            or self.proposals.has_waiting()
            or self.core.has_effects()
            or self.log_work.writes
            or self.installs.is_running
            or self.quarantined is not None
        )

    def mark_used(self) -> None:
        """Records activity, which postpones hibernation."""
        self.used_at = self._context.clock.monotonic()

    def tick(self, now: float, missed: int) -> None:
        self.update_leader_eligibility(now)
        if self.soft.role is Role.LEADER:
            self.led_at = now
        if self.quarantined is not None:
            self._request_snapshot()
        self._is_backlogged = self.quarantined is None and self._has_too_much_to_apply()
        is_slow = self._context.pace.slow and not self.core.has_one_voter  # a slow only voter is better than none
        late = (is_slow or self._context.standing_back()) and self.soft.role is not Role.LEADER
        self.core.tick(hindered=late or self.get_write_error() is not None, missed=missed)
        self.proposals.fail_overdue(now)
        self.handover.tick(now, self.core)
        self.joint_waits.fail_overdue(now)
        self.reads.fail_overdue(now)

    def _has_too_much_to_apply(self) -> bool:
        """Estimates whether the committed entries that are not applied yet exceed `backlog_bytes_max`."""
        log_bytes, limit = self._context.log.bytes_held(self.group), self._context.options.backlog_bytes_max
        if log_bytes <= limit:
            return False
        status = self.core.status()
        return log_bytes * (status.commit - self.applier.applied) > limit * max(1, status.last - status.first)

    def process_pending(self) -> None:
        """Passes pending requests to the core and performs its effects, until no effects remain."""
        while True:
            if self.proposals.has_waiting():
                hindrance = self.get_write_error()
                if hindrance is not None:
                    self.proposals.refuse_waiting(hindrance)
                elif (
                    self.core.transfer_target == NO_REPLICA
                    and self._is_round_due()
                    and self._context.persister.try_admit(self.group)
                ):
                    self._propose(self.proposals.take_batch(self._context.options.propose_batch_max))
            if self.reads.has_waiting():
                self.mark_used()
                self._begin_reads()
            if not self.core.has_effects():
                return
            self._perform_effects(self.core.take_effects())

    def _is_round_due(self) -> bool:
        proposals = self.proposals
        if self._context.options.rounds_await_apply and proposals.has_unapplied() and self.core.has_one_voter:
            return proposals.is_round_full()
        return proposals.is_round_due()

    def try_read_at_once(self) -> bool:
        """Returns whether a linearizable read may use the state machine now, without a read round."""
        index = self.core.get_sole_voter_read_index()
        if index is None or index > self.applier.applied or self.dormant:
            return False
        self.mark_used()
        return True

    def _begin_reads(self) -> None:
        """Requests one read index for all queued local reads, unless such a request is already in flight."""
        read = self.reads.begin_round(self._context.clock.monotonic())
        if read is not None:
            self.core.read_index(read)

    def report_unreachable(self, node: NodeId) -> None:
        for replica in [replica for replica, home in self._nodes.items() if home == node and replica != self.id]:
            self.core.report_unreachable(replica)

    def node_of(self, replica: ReplicaId) -> NodeId:
        return self._routes.node_of(replica)

    # -- effects ------------------------------------------------------------------------------------------------

    def _perform_effects(self, effects: Effects) -> None:
        if effects.messages_now:
            self._routes.send(effects.messages_now)
        if not self.installs.defer_if_installing(effects):
            if effects.snapshot is None:
                self._persist(effects)
            else:
                self.installs.begin(effects, effects.snapshot, witness=self.witness)
        self._notify_callers(effects)
        for fetch in effects.fetches:
            self.log_work.fetch(fetch)
        if effects.offer is not None:
            self._context.fetch_snapshot(self.group, effects.offer)

    def _notify_callers(self, effects: Effects) -> None:
        """Notifies the callers that wait for proposals and reads.

        Accepted proposals are recorded first, so that a loss of leadership fails them with OutcomeUnknown.
        """
        if effects.accepted:
            self.proposals.record_accepted(effects.accepted)
        if effects.refused:
            self.proposals.fail_refused(effects.refused)
        if effects.soft_state is not None:
            self._update_soft_state(effects.soft_state)
        if effects.reads:
            self.reads.record_read_indexes(effects.reads, self.applier.applied)
            if self.reads.is_awaiting_apply():
                self.applier.apply_now()
        if effects.reads_refused:
            self.reads.fail_refused(effects.reads_refused)
        for drop in effects.dropped:
            self._context.rejections.record_rejection(
                drop.refusal, group=self.group, source=drop.source, node=self.node_of(drop.source), count=drop.count
            )

    def _persist(self, effects: Effects) -> None:
        """Performs steps 2 to 4 of `Effects` (log writes and applies), after any snapshot is installed."""
        self.log_work.persist(effects)
        if effects.entries and any(entry.kind is EntryKind.CONFIGURATION for entry in effects.entries):
            self.refresh_routes()
        if effects.committed:
            self.proposals.record_commit(effects.committed[-1].index)
            soon = self.soft.role is Role.LEADER or self.reads.is_awaiting_apply()
            self.applier.add(effects.committed, soon=soon)

    def _on_installed(self, snapshot: SnapshotMeta, deferred: Sequence[Effects]) -> None:
        """Finishes a snapshot install, and processes the effects that waited for it."""
        if self.closed:
            return
        self._end_quarantine()
        self.configurations[:] = [(snapshot.index, snapshot.configuration)]
        self.refresh_routes()
        for effects in deferred:
            self._persist(effects)
        self.reads.applied(self.applier.applied)
        _log.info("snapshot installed", **self.names(), index=snapshot.index)
        self._context.stir(self.group)

    def _on_quarantined_state_replaced(self, snapshot: SnapshotMeta) -> None:
        if self.closed:
            return
        self.configurations += self.core.report_machine_replaced(snapshot)
        self._end_quarantine()
        self.reads.applied(self.applier.applied)
        self._context.stir(self.group)

    def _request_snapshot(self) -> None:
        """Starts fetching the leader's snapshot without waiting for an offer. A running transfer is not disturbed."""
        leader = self.soft.leader
        if leader not in (NO_REPLICA, self.id) and not self.installs.is_running:
            minimum = replace(EMPTY_SNAPSHOT, index=self.applier.applied)
            offer = SnapshotOffer(source=leader, target=self.id, term=self.soft.term, snapshot=minimum)
            self._context.fetch_snapshot(self.group, offer)

    def _end_quarantine(self) -> None:
        """Ends any quarantine after a snapshot has replaced the state."""
        if self.quarantined is not None:
            RESEEDED.add(1, group=self.group)
            _log.warning(
                "replica reseeded and released from quarantine",
                **self.names(),
                reason=self.quarantined,
                hint="check the disk",
            )
            self.quarantined = None
            self.core.allow_leading(allowed=True)

    def begin_quarantine(self, reason: str) -> None:
        """Stops reads, applying and leading, once the state machine has recorded the quarantine."""
        self.quarantined = reason
        self.applier.halt()
        self.reads.close(make_quarantined_error(self.group))
        self.core.allow_leading(allowed=False)
        self._context.stir(self.group)

    def _update_soft_state(self, soft: SoftState) -> None:
        was_leader = self.soft.role is Role.LEADER
        self.soft = soft
        if was_leader and soft.role is not Role.LEADER:
            self.proposals.fail_appended()
            self.absent.clear()
        if soft.role is Role.LEADER:
            self.applier.apply_now()
        self._publish_leader()

    def _publish_leader(self) -> None:
        node = self.node_of(self.soft.leader)
        if node != NO_NODE and self.soft.role is not Role.LEADER:
            self.handover.report_new_leader(node)
        if self.leadership.set_leader(node, self.soft.term):
            LEADER_CHANGES.add(1, group=self.group)
            _log.info("leadership changed", **self.names(), leader_node=hex_id(node), role=self.soft.role.name.lower())

    # -- callers and completions --------------------------------------------------------------------------------

    def _propose(self, proposals: list[Proposal]) -> None:
        self.mark_used()
        unix_ms = self._context.guard.unix_ms()
        commands = [(proposal.id, proposal.wish) for proposal in proposals if isinstance(proposal.wish, bytes)]
        if commands:
            PROPOSALS.add(len(commands), group=self.group)
            self.core.propose(commands, unix_ms=unix_ms)
        for proposal in proposals:
            if not isinstance(proposal.wish, bytes):
                self.core.propose_configuration(proposal.id, proposal.wish, unix_ms=unix_ms)

    def update_leader_eligibility(self, now: float) -> None:
        """Forbids leading during quarantine. Clock skew or shutdown also forbids it, if the group has several voters.

        A stopping mirror declines too, so that it is not handed the vote.
        """
        _, configuration = self.configurations[-1]
        leads = self.soft.role is Role.LEADER
        unfit = self._context.guard.forbids_leading(now, leads=leads) or (self._context.departing() and not leads)
        barred = (unfit and len(configuration.voters()) > 1) or (self._context.departing() and self.core.is_mirror)
        self.core.allow_leading(allowed=self.quarantined is None and not barred)

    def get_write_error(self) -> NoSpace | Busy | None:
        """Returns the error that currently blocks writes to the log or state machine, or None."""
        return self._context.persister.refusal or self.applier.refusal

    def get_write_blockage(self) -> tuple[NoSpace | Busy, float] | None:
        """Returns the error that blocks writes and its monotonic start time, or None."""
        for writer in (self._context.persister, self.applier):
            if writer.refusal is not None:
                return writer.refusal, writer.refused_at
        return None

    def on_applied(self, entries: Sequence[Entry], results: Sequence[object]) -> None:
        """Notifies the waiting callers and the core that `entries` were applied."""
        for offset, entry in enumerate(entries):
            if entry.kind is EntryKind.CONFIGURATION:
                configuration = decode_configuration(entry.payload)
                self.configurations.append((entry.index, configuration))
                results = [*results[:offset], configuration, *results[offset + 1 :]]
                self._forget_absent_non_members(configuration)
                self.joint_waits.applied(configuration)
        self.proposals.applied(entries, results)
        had_reads = self.reads.is_awaiting_apply()
        self.reads.applied(self.applier.applied)
        try:
            self.core.applied(entries[-1].index)
        except (InvariantViolation, Corrupt) as error:
            self._context.fail(self.group, error)
        else:
            if had_reads or self.has_pending_work():  # an idle node's engine must see that the reads have ended
                self._context.stir(self.group)

    def get_compacted_index(self) -> LogIndex:
        """Returns the index up to which the log has been compacted."""
        return self.configurations[0][0]

    def record_compaction(self, position: SnapshotMeta) -> None:
        """Records that the log is about to be compacted up to `position`."""
        self.core.report_compacted(position)
        later = [record for record in self.configurations if record[0] > position.index]
        self.configurations[:] = [(position.index, position.configuration), *later]
        self._context.stir(self.group)

    def needs_snapshot(self, offer: SnapshotOffer) -> bool:
        """Returns False if the replica has meanwhile got the offered entries in another way."""
        return self.quarantined is not None or self.core.status().commit < offer.snapshot.index

    def snapshot_fetched(self, meta: SnapshotMeta, path: Path) -> None:
        """Installs a downloaded snapshot, or deletes it if it is no longer needed."""
        if self.installs.is_running:
            path.unlink(missing_ok=True)
            self.snapshot_abandoned()
        elif self.quarantined is not None and self.core.can_replace_machine(meta):
            self.installs.replace(meta, path)
        else:
            with self.installs.provide_file(meta, path):
                self.core.report_snapshot_fetched(meta)
                self.process_pending()

    def snapshot_abandoned(self) -> None:
        """Tells the core that the offered snapshot will not be installed, so the leader can offer it again."""
        self.core.abandon_snapshot()
        self._context.stir(self.group)

    def report_snapshot_sent(self, target: ReplicaId, *, ok: bool) -> None:
        self.core.report_snapshot(target, ok=ok)
        self._context.stir(self.group)

    def names(self) -> dict[str, int]:
        """Returns the fields that identify this replica in log lines."""
        return {"group": self.group, "replica": self.id, "term": self.soft.term}

    # -- routing to peers ---------------------------------------------------------------------------------------

    def _record_absence(self, absent: Absent) -> None:
        if self.soft.role is Role.LEADER and absent.source not in self.absent:
            _log.warning(
                "replica is missing",
                **self.names(),
                missing=absent.source,
                reason=absent.reason.name.lower(),
                hint="see `dwctl raft status`",
            )
            changes.notify()
        self.absent[absent.source] = absent.reason
        self.core.report_unreachable(absent.source)

    def refresh_routes(self) -> None:
        configuration = self.core.status().configuration
        self._nodes = {member.replica: member.node for member in configuration.members}
        self._routes.add_members(configuration)
        self._publish_leader()

    def _forget_absent_non_members(self, configuration: Configuration) -> None:
        members = {member.replica for member in configuration.members}
        self.absent = {replica: reason for replica, reason in self.absent.items() if replica in members}


def _is_backlog(parcel: Parcel) -> bool:
    """Returns whether the message carries only entries that were committed without this replica."""
    return isinstance(parcel, Append) and bool(parcel.entries) and parcel.entries[-1].index <= parcel.commit


def make_quarantined_error(group: GroupId) -> Unavailable:
    return Unavailable(
        "raft.quarantined", "this node's replica of the group is quarantined; use another node", group=group
    )
