"""Names the steps in which a sole voter hands its vote to its mirror, so that tests can cause a fault at each."""

from dwd.raft.core.state import VoteStage
from dwd.raft.core.types import Role

STEPS = (
    "asked",
    "joint on the voter",
    "joint on the mirror",
    "final on the voter",
    "final on the mirror",
    "mirror campaigns",
)


def find_step(state):
    """Returns the step of a handover that this replica has just reached, or None."""
    configuration, is_new = state.configuration, state.configurations.index > state.commit
    is_voter = [member.replica for member in configuration.voters()] == [state.replica]
    if state.transfer is not None and state.transfer.vote is VoteStage.ASKED:
        return "asked"
    if configuration.is_joint:
        return "joint on the mirror" if is_voter else "joint on the voter"
    if is_voter and state.role is Role.CANDIDATE:
        return "mirror campaigns"
    if is_new and is_voter and state.role is Role.FOLLOWER:
        return "final on the mirror"
    return "final on the voter" if state.has_given_up_vote else None
