"""A single leader that has a learner, and waits for it if it is the only voter."""

from dataclasses import replace

from dwd.raft.core.types import Role
from tests.support.raft.single import OPTIONS, Single, members

WAIT_TICKS = 4


def lead(voters: int = 1) -> Single:
    leader = Single(members(voters, learners=1), options=replace(OPTIONS, mirror_wait_ticks=WAIT_TICKS))
    if voters == 1:
        leader.tick()
        assert leader.role is Role.LEADER
        leader.acknowledge()
    else:
        leader.lead()
    return leader
