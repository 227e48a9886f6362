"""Decides which peers a replica sends the log to.

In a large group, the learners form a tree. The leader then sends only to the voters and to the tree's first level.

A relay is a learner with children in that tree (`tree.py`). It replicates to them like a leader (`replicate.py`,
`snapshot.py`), and batches their reads with its own (`read.py`). It also reports to its parent which learners below it
respond. If a learner is missing from these reports, an ancestor or the leader replicates to it directly until it
reappears. A failed relay is thus bypassed without any coordination. It may be dead, unreachable or out of disk space,
or may have lost the end of its log.

Invariants:
* A relay forwards only committed entries, so the leader has them too and could have sent the same messages.
* Relay reports never commit entries or confirm reads. Voters replicate directly from the leader, and ignore relays.
"""

from dwd.base.ids import LogIndex, ReplicaId
from dwd.raft.core.messages import Report
from dwd.raft.core.progress import Progress
from dwd.raft.core.state import State
from dwd.raft.core.tree import Tree
from dwd.raft.core.types import NO_REPLICA, Role

REPORTS_A_TIMEOUT = 3
"""How many times per minimum election timeout a relay is asked to report its responsive learners.

The request is part of a heartbeat, so infrequent heartbeats lower this rate.
"""


def update_targets(state: State) -> None:
    """Updates `state.progress` to hold exactly the peers that this replica should replicate to."""
    fan_out, leads = _get_fan_out(state), state.role is Role.LEADER
    orphans: set[ReplicaId] = set()
    if fan_out:
        tree = state.tree = state.tree or Tree(NO_REPLICA if leads else state.leader)
        tree.rebuild(state.configuration, state.replica, fan_out)
        orphans.update(tree.list_unreported_learners(state.options.election_ticks_min))
        targets = orphans.union(tree.children, state.configurations.voters if leads else ())
    else:
        state.tree = None
        targets = set(state.configurations.members if leads else ())
    state.progress = {replica: tracked for replica, tracked in state.progress.items() if replica in targets}
    for replica in sorted(targets.difference(state.progress, {state.replica})):
        progress = state.progress[replica] = Progress(LogIndex(state.last_sendable_index + 1))
        if replica in orphans or not leads:
            progress.mark_unresponsive(state.options)
        state.feed = True


def _get_fan_out(state: State) -> int:
    """Returns the relay tree's fan-out, which the leader chooses, or 0 if this replica should not use a tree."""
    if state.role is Role.LEADER:
        large = len(state.configurations.members) > state.options.relay_above
        return state.options.relay_fan_out if large else 0
    healthy = state.may_lead and not state.hindered and state.doubt is None
    return state.fan_out if healthy and state.leader != NO_REPLICA and state.is_relay_tree_learner else 0


def tick(state: State) -> None:
    """Starts or stops relaying, and rebuilds the tree when the configuration or fan-out changes."""
    tree, fan_out = state.tree, _get_fan_out(state)
    if tree is None:
        if fan_out:
            update_targets(state)
        return
    tree.ticks += 1
    if fan_out != tree.fan_out or tree.configuration is not state.configuration:
        update_targets(state)


def start_reports_if_due(state: State) -> bool:
    """Returns whether the next heartbeats should ask relays to report their responsive learners.

    If reports are due, this also updates the replication targets.
    """
    tree = state.tree
    if tree is None or tree.ticks - tree.asked < state.options.election_ticks_min // REPORTS_A_TIMEOUT:
        return False
    tree.asked = tree.ticks
    update_targets(state)
    return True


def list_heartbeat_targets(state: State) -> list[ReplicaId]:
    """Returns the peers that are due a heartbeat.

    A silent learner that no relay reports is usually dead, so it gets only one heartbeat per election timeout.
    """
    tree, options = state.tree, state.options
    if tree is None:
        return list(state.progress)
    return [
        replica
        for replica, progress in state.progress.items()
        if replica not in tree.distant
        or progress.is_responsive(options)
        or progress.silent_ticks % options.election_ticks_min < options.heartbeat_ticks
    ]


def build_report(state: State) -> Report:
    """Returns the responsive learners below this relay, with their match indexes."""
    if state.tree is None:
        return ()
    matches = {
        replica: match for replica in state.tree.distant if (match := get_reported_match(state, replica)) is not None
    }
    matches.update(
        (replica, peer.match) for replica, peer in state.progress.items() if peer.is_responsive(state.options)
    )
    return tuple(matches.items())


def get_reported_match(state: State, replica: ReplicaId) -> LogIndex | None:
    """Returns a relayed learner's match index, or None if no recent report names it."""
    return None if state.tree is None else state.tree.get_reported_match(replica, state.options.election_ticks_min)
