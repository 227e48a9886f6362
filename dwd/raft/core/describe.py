"""Builds the status report (`NodeStatus`) of a Raft replica from its internal state."""

from collections.abc import Iterator

from dwd.base.ids import LogIndex
from dwd.raft.core import mirror, relay
from dwd.raft.core.configure import is_caught_up
from dwd.raft.core.held_index import compute_discardable_index
from dwd.raft.core.state import State
from dwd.raft.core.status import NodeStatus, PeerStatus, ProgressState
from dwd.raft.core.types import NO_REPLICA, ZERO_INDEX, Role


def build_status(state: State) -> NodeStatus:
    peers = (
        PeerStatus(
            replica=replica,
            state=progress.state,
            match=progress.match,
            next=progress.next,
            answers=progress.is_responsive(state.options),
            caught_up=is_caught_up(state, replica),
            reluctant=progress.reluctant,
            in_sync=state.role is Role.LEADER and mirror.is_in_sync(state, progress),
        )
        for replica, progress in state.progress.items()
    )
    return NodeStatus(
        group=state.group,
        replica=state.replica,
        role=state.role,
        leader=state.leader,
        term=state.term,
        vote=state.vote,
        commit=state.commit,
        applied=state.applied,
        persisted=state.log.stable,
        first=LogIndex(state.log.base.index + 1),
        last=state.log.last_index,
        last_term=state.log.last_term,
        last_stamp=state.log.last_stamp,
        configuration=state.configuration,
        tail_doubt=state.doubt is not None,
        uncommitted_bytes=state.uncommitted_bytes if state.role is Role.LEADER else 0,
        witness=state.witness,
        held=compute_discardable_index(state) if state.role is Role.LEADER else state.held,
        transferring=NO_REPLICA if state.transfer is None else state.transfer.target,
        peers=(*peers, *_describe_relayed_peers(state)) if state.role is Role.LEADER else (),
    )


def compute_follower_lag(state: State) -> int:
    matches = [peer.match for peer in state.progress.values()] + [peer.match for peer in _describe_relayed_peers(state)]
    return max(0, state.commit - min(matches, default=state.commit))


def _describe_relayed_peers(state: State) -> Iterator[PeerStatus]:
    for replica, distant in state.tree.distant.items() if state.tree else ():
        if replica not in state.progress:
            match, answers = distant.match or ZERO_INDEX, relay.get_reported_match(state, replica) is not None
            yield PeerStatus(
                replica=replica,
                state=ProgressState.REPLICATE if answers else ProgressState.PROBE,
                match=match,
                next=LogIndex(match + 1),
                answers=answers,
                caught_up=is_caught_up(state, replica),
                reluctant=False,
                relayed=True,
            )
