"""A sole voter swaps roles with its mirror, but only with one that has just answered and has the whole log."""

import pytest

from dwd.base.errors import SafetyRefused
from dwd.base.ids import ReplicaId
from dwd.raft.core.messages import Append, TimeoutNow
from dwd.raft.core.types import Role
from tests.support.raft.mirrored import lead
from tests.support.raft.single import OPTIONS, Single, accepted, alive, members

MIRROR = ReplicaId(2)


def list_voters(leader):
    configuration = leader.node.status().configuration
    return list(configuration.outgoing), [member.replica for member in configuration.voters()]


def answer_heartbeat(leader, **reply):
    leader.step(alive(MIRROR, leader.node.status().term, **reply))


def test_mirror_becomes_the_only_voter_through_a_joint_configuration():
    leader = lead()
    leader.node.hand_over_vote(MIRROR)
    answer_heartbeat(leader)
    assert list_voters(leader) == ([1], [2])
    leader.acknowledge()
    assert (list_voters(leader), leader.role) == (([], [2]), Role.LEADER)
    leader.acknowledge()
    assert leader.role is Role.FOLLOWER
    assert [message.target for message in leader.take(TimeoutNow)] == [MIRROR]


def test_voter_stops_reading_alone_once_it_begins_to_hand_over():
    leader = lead()
    assert leader.node.get_sole_voter_read_index() == leader.node.status().commit
    leader.node.hand_over_vote(MIRROR)
    answer_heartbeat(leader)
    for _ in range(3):
        assert leader.node.get_sole_voter_read_index() is None
        leader.acknowledge()
    assert lead(voters=3).node.get_sole_voter_read_index() is None


def test_voter_keeps_its_vote_and_goes_on_when_the_mirror_does_not_answer():
    leader = lead()
    leader.propose()
    leader.node.hand_over_vote(MIRROR)
    leader.acknowledge()
    leader.tick(OPTIONS.election_ticks_min + 1)
    assert (list_voters(leader), leader.node.transfer_target, leader.role) == (([], [1]), 0, Role.LEADER)
    with pytest.raises(SafetyRefused, match="does not respond"):
        leader.node.hand_over_vote(MIRROR)


def test_voter_keeps_its_vote_when_the_mirror_is_stopping_too():
    leader = lead()
    leader.node.hand_over_vote(MIRROR)
    answer_heartbeat(leader, reluctant=True)
    assert (list_voters(leader), leader.node.transfer_target) == (([], [1]), 0)
    with pytest.raises(SafetyRefused, match="is stopping"):
        leader.node.hand_over_vote(MIRROR)


def test_roles_are_swapped_only_once_the_mirror_has_the_whole_log():
    leader = lead()
    leader.propose()
    leader.node.hand_over_vote(MIRROR)
    answer_heartbeat(leader)
    assert list_voters(leader) == ([], [1])
    leader.acknowledge()
    assert list_voters(leader) == ([1], [2])


def test_final_configuration_is_sent_only_once_it_is_durable():
    leader = lead()
    leader.node.hand_over_vote(MIRROR)
    answer_heartbeat(leader)
    status = leader.node.status()
    leader.sent.clear()
    leader.node.step(accepted(MIRROR, status.term, status.last))
    effects = leader.node.take_effects()
    assert [entry.index for entry in effects.entries] == [status.last + 1]
    assert not any(message.entries for message in effects.messages_now if isinstance(message, Append))
    leader.node.report_persisted(effects.write)
    assert [entry.index for message in leader.take(Append) for entry in message.entries] == [status.last + 1]


def test_one_of_several_voters_cannot_hand_over_its_vote():
    with pytest.raises(SafetyRefused, match="only voter"):
        lead(voters=3).node.hand_over_vote(ReplicaId(4))


def test_only_voter_is_elected_although_its_disk_takes_several_ticks():
    voter = Single(members(1, learners=1))
    voter.node.tick()
    effects = voter.node.take_effects()
    for _ in range(OPTIONS.election_ticks_min):
        voter.node.tick()
    voter.node.report_persisted(effects.write)
    assert (voter.role, voter.node.status().term) == (Role.LEADER, 1)
