"""Who feeds whom. A leader feeds all members; in a large group it feeds the voters and the top of a tree of learners.

A relay is a learner with children in that tree (`tree.py`). It feeds them by the rules of a leader (`replicate.py`,
`snapshot.py`), in its leader's name, and gathers their reads into its own (`read.py`). It reports upwards who answers
below it. A learner that nobody reports is fed from further up, at last by the leader, until it is reported again. So a
relay that is dead, cut off, out of space or unverified is bypassed, and nobody has to agree on that.

Invariants:
* a relay passes on only what is committed, so its leader has the same and could have sent each of its messages;
* a report decides no commit and confirms no read: voters are fed by the leader, and listen to no relay.
"""

from __future__ import annotations

from dwd.base.ids import LogIndex, ReplicaId
from dwd.raft.core.messages import Report
from dwd.raft.core.progress import Progress
from dwd.raft.core.state import State
from dwd.raft.core.tree import Tree
from dwd.raft.core.types import NO_REPLICA, Role

REPORTS_A_TIMEOUT = 3
"""So many times in the shortest election timeout a relay is asked for its report, if heartbeats are that frequent."""


def arrange(state: State) -> None:
    """Feed exactly those whom this replica should feed now."""
    fan_out, leads = _fan_out(state), state.role is Role.LEADER
    orphans: set[ReplicaId] = set()
    if fan_out:
        tree = state.tree = state.tree or Tree(NO_REPLICA if leads else state.leader)
        tree.shape(state.configuration, state.replica, fan_out)
        orphans.update(tree.orphans(state.options.election_ticks_min))
        fed = orphans.union(tree.children, state.configurations.voters if leads else ())
    else:
        state.tree = None
        fed = set(state.configurations.members if leads else ())
    state.progress = {replica: known for replica, known in state.progress.items() if replica in fed}
    for replica in sorted(fed.difference(state.progress, {state.replica})):
        progress = state.progress[replica] = Progress(LogIndex(state.feeds_up_to + 1))
        if replica in orphans or not leads:
            progress.unheard(state.options)
        state.feed = True


def _fan_out(state: State) -> int:
    """Return the fan-out of the tree that this replica is to feed its part of; 0 for none. The leader decides it."""
    if state.role is Role.LEADER:
        large = state.may_relay and len(state.configurations.members) > state.options.relay_above
        return state.options.relay_fan_out if large else 0
    sound = state.may_lead and not state.hindered and state.doubt is None
    return state.fan_out if sound and state.leader != NO_REPLICA and state.in_tree else 0


def tick(state: State) -> None:
    """Begin or end feeding by the tree, and follow its changes."""
    tree, fan_out = state.tree, _fan_out(state)
    if tree is None:
        if fan_out:
            arrange(state)
        return
    tree.ticks += 1
    if fan_out != tree.fan_out or tree.configuration is not state.configuration:
        arrange(state)


def roll_call(state: State) -> bool:
    """Whether the heartbeats that are about to go ask for reports. The last reports decide first who is fed."""
    tree = state.tree
    if tree is None or tree.ticks - tree.asked < state.options.election_ticks_min // REPORTS_A_TIMEOUT:
        return False
    tree.asked = tree.ticks
    arrange(state)
    return True


def due_heartbeats(state: State) -> list[ReplicaId]:
    """Return who gets a heartbeat. A silent orphan gets one in each election timeout: most are simply dead."""
    tree, options = state.tree, state.options
    if tree is None:
        return list(state.progress)
    return [
        replica
        for replica, progress in state.progress.items()
        if replica not in tree.distant
        or progress.answers(options)
        or progress.silent_ticks % options.election_ticks_min < options.heartbeat_ticks
    ]


def report(state: State) -> Report:
    """Return who answers below this relay, and how far each is."""
    if state.tree is None:
        return ()
    found = {replica: match for replica in state.tree.distant if (match := reported(state, replica)) is not None}
    found.update((replica, fed.match) for replica, fed in state.progress.items() if fed.answers(state.options))
    return tuple(found.items())


def reported(state: State, replica: ReplicaId) -> LogIndex | None:
    """Return how far a learner is that answers a relay further down; None if no report has named it lately."""
    return None if state.tree is None else state.tree.heard(replica, state.options.election_ticks_min)
