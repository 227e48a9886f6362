"""A group without a leader says what it waits for, and names a command."""

import pytest

from dwd.api.admin.rpc.leaderless import explain_missing_leader
from dwd.pb.admin.v1 import admin_pb2, consensus_pb2

Replica = consensus_pb2.RaftReplica
DOWN, WIPED = "down", "wiped"


def explain(*voters: Replica | str) -> tuple[str, str]:
    group, nodes = consensus_pb2.RaftGroup(group=1), {}
    for number, own in enumerate(voters, 1):
        name = f"n{number}"
        nodes[name] = admin_pb2.NodeInfo(id=name, name=name, state="down" if own == DOWN else "up")
        group.members.add(node=name, role="voter", own=None if isinstance(own, str) else own)
    return explain_missing_leader(group, nodes)


@pytest.mark.parametrize(
    ("voters", "cause", "advice"),
    [
        ((Replica(), Replica(tail_doubt=True), DOWN), "2 of 3 voters (n3 does not respond; n2 has a torn", "n3"),
        ((DOWN,), "the only voter (n1 does not respond)", "start n1; if permanently lost: dwctl cluster recover plan"),
        ((WIPED,), "n1 has lost its replica", "dwctl cluster recover plan"),
        ((Replica(failed="bad page"),), "n1 has a failed replica: bad page", "dwctl raft status 1"),
        ((Replica(), Replica(), Replica()), "an election", "dwctl node links"),
        ((), "no responding node has a usable one", "set aside"),
    ],
)
def test_cause_and_command_are_named(voters, cause, advice):
    waits_for, next_step = explain(*voters)
    assert cause in waits_for
    assert advice in next_step
