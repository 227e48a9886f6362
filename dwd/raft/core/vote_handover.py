"""Hands the vote of a group's only voter to its mirror, so that the voter can stop without stopping the group.

1. The leader refuses proposals, as in any leadership transfer, and sends a heartbeat.
2. Once the mirror has replied and has the whole log, the leader appends a joint configuration that swaps their roles.
3. When both have stored that, the leader appends the final configuration. It resigns when the mirror has stored that.

From step 2 until the mirror has the final configuration, the group needs both replicas. Whichever is elected after a
crash either finishes the handover, or discards a joint configuration that was never committed.

Invariant: two replicas never both count as the only voter. The old voter sends the final configuration only once that
is on its own disk (`State.last_sendable_index`). A crash can then take at most that entry from its log
(`unverified_tail`), and the joint configuration before it still requires the new voter.

Source: Ongaro's thesis, 3.10, 4.2.2 and 4.3.
"""

from dataclasses import replace

from dwd.base.errors import Conflict, SafetyRefused
from dwd.base.ids import ReplicaId
from dwd.raft.core import configure
from dwd.raft.core.replicate import send_heartbeats
from dwd.raft.core.state import State, Transfer, VoteStage
from dwd.raft.core.types import Configuration, MemberRole, Role


def begin(state: State, target: ReplicaId) -> None:
    """Starts to hand this leader's vote to the learner `target`. Raises NotLeader, Conflict or SafetyRefused."""
    if state.role is not Role.LEADER:
        raise state.make_not_leader_error()
    if state.transfer is not None and state.transfer.target == target:
        return
    if state.transfer is not None or state.configurations.index > state.commit or state.configuration.is_joint:
        raise Conflict("raft.change_in_flight", "another configuration change is in progress", hint="try again")
    member, progress = state.configuration.find(target), state.progress.get(target)
    if state.configurations.voters != (state.replica,) or member is None or not member.priority or progress is None:
        raise SafetyRefused("raft.not_electable", "only a group's only voter can hand its vote to one of its learners")
    if not progress.is_responsive(state.options):
        raise SafetyRefused("raft.no_heir", "the metadata mirror does not respond")
    if progress.reluctant:
        raise SafetyRefused("raft.no_heir", "the metadata mirror is stopping, failed over, full or quarantined")
    if not configure.is_caught_up(state, target):
        raise SafetyRefused("raft.not_caught_up", "the metadata mirror is behind", hint="wait for it to catch up")
    state.transfer = Transfer(target=target, vote=VoteStage.ASKED)
    send_heartbeats(state)


def record_heartbeat_reply(state: State, source: ReplicaId) -> None:
    """Notes that the mirror still runs and is willing. An idle leader may have heard nothing from it for seconds."""
    transfer = state.transfer
    if transfer is None or transfer.vote is not VoteStage.ASKED or source != transfer.target:
        return
    if state.progress[source].reluctant:
        state.transfer = None
    else:
        transfer.vote = VoteStage.CONFIRMED
        swap_roles_if_ready(state)


def swap_roles_if_ready(state: State) -> None:
    """Appends the joint configuration once the mirror has confirmed, and has stored the whole log."""
    transfer = state.transfer
    if transfer is None or transfer.vote is not VoteStage.CONFIRMED:
        return
    progress = state.progress.get(transfer.target)
    if progress is None or progress.match < state.log.last_index or state.commit < state.term_start:
        return
    transfer.vote, transfer.ticks = VoteStage.SWAPPING, 0
    swapped = with_only_voter(state.configuration, transfer.target)
    configure.append_configuration(state, configure.plan_next_configuration(state.configuration, swapped))


def with_only_voter(configuration: Configuration, voter: ReplicaId) -> Configuration:
    """Returns the configuration in which `voter` votes, and all other members are learners."""
    return Configuration(
        members=tuple(
            replace(member, role=MemberRole.VOTER if member.replica == voter else MemberRole.LEARNER)
            for member in configuration.members
        )
    )
