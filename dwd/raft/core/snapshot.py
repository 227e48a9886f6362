"""Uses snapshots to catch up a peer that needs compacted entries.

This module only decides when to offer and install a snapshot. The host downloads the file in the background, and
installs it in order with its log writes (`Effects`).

Source: Ongaro & Ousterhout 2014, section 7 and figure 13 (InstallSnapshot).
"""

from dwd.base.errors import InvariantViolation
from dwd.base.ids import LogIndex, ReplicaId
from dwd.raft.core import apply, unverified_tail
from dwd.raft.core.messages import SnapshotOffer
from dwd.raft.core.state import State
from dwd.raft.core.status import ProgressState
from dwd.raft.core.types import NO_REPLICA, Configuration, Role, SnapshotMeta


def offer_snapshot(state: State, target: ReplicaId) -> None:
    """Offers `target` a snapshot at the position where the log was compacted.

    The file that the target then fetches may be newer, in which case the file's position applies. A witness is a voter
    without a state machine. It has no file to send, so it offers snapshots only to other witnesses.
    """
    if state.witness and target not in state.configurations.witnesses:
        return
    base, leader = state.log.base, state.relayed_leader
    state.send(SnapshotOffer(source=state.replica, target=target, term=state.term, snapshot=base, leader=leader))


def receive_offer(state: State, message: SnapshotOffer) -> None:
    """Asks the host to fetch the offered snapshot, unless the log already covers it."""
    state.timers.election = 0
    meta = message.snapshot
    if meta.index <= state.commit:
        unverified_tail.acknowledge(state, state.commit)
    elif state.log.term_of(meta.index) == meta.term:
        state.commit_to(meta.index)
        unverified_tail.acknowledge(state, meta.index)
    elif state.witness:
        install_fetched(state, meta)
    elif _supersedes(message, state.offer):
        state.offer = message
        state.outbox.offer = message


def _supersedes(new: SnapshotOffer, running: SnapshotOffer | None) -> bool:
    """Returns whether the offer `new` replaces the snapshot download that is running.

    A newer snapshot from the same sender does, and so does an offer from the leader if another replica is sending. An
    offer from a relay (a learner that forwards the log) never interrupts a download from another sender.
    """
    if running is None:
        return True
    return running.snapshot.index < new.snapshot.index if running.source == new.source else new.leader == NO_REPLICA


def install_fetched(state: State, meta: SnapshotMeta) -> None:
    """Installs the fetched snapshot if it is still needed.

    Its position is committed, because a state machine holds only committed entries.
    """
    state.offer = None
    if state.role is Role.LEADER or meta.index <= state.commit:
        return
    if state.log.term_of(meta.index) == meta.term:
        state.commit_to(meta.index)
        return
    state.log.reset(meta)
    state.outbox.clip_writes(0)
    state.configurations.reset(meta.index, meta.configuration)
    state.commit = state.handed = state.applied = meta.index
    state.handed_bytes = 0
    state.handed_sizes.clear()
    state.verified = meta.index
    state.outbox.snapshot = meta
    state.outbox.hard_state_changed = True
    if state.leader != NO_REPLICA:
        unverified_tail.acknowledge(state, meta.index)


def can_replace_machine(state: State, meta: SnapshotMeta) -> bool:
    """Returns whether a state machine at `meta` may replace the local one without changing the log."""
    return state.applied <= meta.index <= state.log.stable and state.log.term_of(meta.index) == meta.term


def adopt_replaced_machine(state: State, meta: SnapshotMeta) -> tuple[tuple[LogIndex, Configuration], ...]:
    """Advances the commit and applied indexes to `meta`, the position of the replacement state machine.

    That position is committed, because a state machine holds only committed entries. Returns the configurations among
    the skipped entries.
    """
    if not can_replace_machine(state, meta):
        raise InvariantViolation("the log does not continue from the state machine's position", index=meta.index)
    skipped = state.configurations.list_between(state.applied, meta.index)
    state.commit_to(meta.index)
    state.handed = LogIndex(max(state.handed, meta.index))
    apply.record_applied(state, meta.index)
    return skipped


def finish_transfer(state: State, replica: ReplicaId, *, ok: bool) -> None:
    """Resumes probing a peer after a snapshot transfer.

    Probing starts after the snapshot's index if the transfer succeeded, and after the peer's match index otherwise.
    """
    progress = state.progress.get(replica)
    if progress is not None and progress.state is ProgressState.SNAPSHOT:
        progress.start_probing(state.log.base.index + 1 if ok else progress.match + 1)
        state.feed = True


def compact_log(state: State, meta: SnapshotMeta) -> None:
    """Discards the log up to `meta`. Raises InvariantViolation if that entry is unapplied or has another term."""
    if meta.index > state.applied:
        raise InvariantViolation(
            "the log would be compacted past the applied index", index=meta.index, applied=state.applied
        )
    if meta.index <= state.log.base.index:
        return
    term = state.log.term_of(meta.index)
    if term != meta.term:
        raise InvariantViolation("the snapshot's term does not match the log", index=meta.index)
    state.log.compact(meta)
    state.configurations.discard_superseded(LogIndex(min(meta.index, state.commit)))
