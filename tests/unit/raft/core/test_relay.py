"""Who feeds whom in a large group. With three voters and a fan-out of two the tree is this:

leader ── 4 ── 6 ── 10, 11        leader ── 5 ── 8 ── 14, 15
            └─ 7 ── 12, 13                    └─ 9 ── 16, 17
"""

from dataclasses import replace

import pytest

from dwd.base.ids import LogIndex, NodeId, ReplicaId, Term
from dwd.raft.core.messages import Append, Heartbeat, Message, ReadReply, ReadRequest, SnapshotOffer
from dwd.raft.core.tree import list_descendants_by_level
from dwd.raft.core.types import (
    EMPTY_SNAPSHOT,
    NO_REPLICA,
    ChangeKind,
    ConfigurationChange,
    Member,
    MemberRole,
    ProposalId,
)
from tests.support.raft.many import Many
from tests.support.raft.single import OPTIONS, Single, heartbeat, members

TREE = replace(OPTIONS, relay_above=16, relay_fan_out=2, thrifty_reads=True)
PATIENCE = OPTIONS.election_ticks_min


def grown(learners: int = 14) -> Many:
    many = Many(members(3, learners=learners, priorities={1: 2}), TREE)
    many.elect()
    many.tick(4 * PATIENCE)
    assert many.leader == 1
    return many


def listen(many: Many) -> list[Message]:
    heard: list[Message] = []
    many.passes = lambda message: heard.append(message) is None  # type: ignore[func-returns-value]
    return heard


def fed_by(many: Many, source: int) -> set[int]:
    before, heard = many.passes, list[Message]()
    many.passes = lambda message: heard.append(message) is None and before(message)  # type: ignore[func-returns-value]
    many.tick(PATIENCE)
    many.passes = before
    return {int(m.target) for m in heard if isinstance(m, Heartbeat) and m.source == source}


def behind(many: Many) -> set[int]:
    many.propose()
    return {replica for replica, index in many.applied.items() if index < many.applied[many.leader]}


@pytest.mark.parametrize(("count", "fan_out"), [(1, 2), (14, 2), (46, 16), (995, 16)])
def test_every_learner_has_one_parent_of_a_lower_id(count: int, fan_out: int) -> None:
    learners = [ReplicaId(number) for number in range(1, count + 1)]
    children = {root: [*list_descendants_by_level(learners, root, fan_out), ()][0] for root in (NO_REPLICA, *learners)}
    assert sorted(child for some in children.values() for child in some) == learners
    assert all(len(some) <= fan_out and all(child > root for child in some) for root, some in children.items())
    assert [one for level in list_descendants_by_level(learners, NO_REPLICA, fan_out) for one in level] == learners


def test_leader_feeds_everybody_when_the_group_is_at_the_threshold() -> None:
    assert fed_by(grown(13), 1) == set(range(2, 17))


def test_all_follow_and_are_known_when_the_leader_feeds_only_the_top() -> None:
    many = grown()
    assert (fed_by(many, 1), fed_by(many, 4), fed_by(many, 7)) == ({2, 3, 4, 5}, {6, 7}, {12, 13})
    assert not behind(many)
    many.tick(PATIENCE)
    status = many.nodes[1].status()
    assert {peer.replica for peer in status.peers if peer.relayed} == set(range(6, 18))
    assert all(peer.answers and peer.caught_up and peer.match == status.last for peer in status.peers)


def test_follower_lag_counts_a_member_that_only_a_relay_feeds() -> None:
    many = grown()
    many.tick(PATIENCE)
    assert many.nodes[1].follower_lag() == 0
    many.down.add(17)
    many.propose()
    many.tick(4)
    assert 17 not in fed_by(many, 1)
    assert many.nodes[1].follower_lag() == 1


def test_relay_passes_nothing_on_when_it_is_not_committed() -> None:
    many = grown()
    many.down |= {2, 3}
    heard = listen(many)
    many.propose()
    many.tick(4)
    assert {int(m.target) for m in heard if isinstance(m, Append) and m.entries} == {2, 3, 4, 5}


def test_only_the_children_are_taken_over_while_a_relay_is_dead() -> None:
    many = grown()
    many.down.add(4)
    assert {6, 7} <= fed_by(many, 1) | fed_by(many, 1) | fed_by(many, 1) <= {2, 3, 4, 5, 6, 7}
    assert behind(many) == {4}
    many.down.clear()
    many.tick(2 * PATIENCE)
    assert (fed_by(many, 1), behind(many)) == ({2, 3, 4, 5}, set())


def test_learner_is_fed_from_further_up_when_it_is_cut_off_from_its_relay() -> None:
    many = grown()
    many.passes = lambda message: (message.source, message.target) != (6, 10)
    many.tick(5 * PATIENCE)
    assert (fed_by(many, 1), fed_by(many, 4), behind(many)) == ({2, 3, 4, 5}, {6, 7, 10}, set())


def test_relay_is_gone_round_when_its_state_is_not_trusted() -> None:
    many = grown()
    many.nodes[6].allow_leading(allowed=False)
    many.tick(2 * PATIENCE)
    assert (fed_by(many, 6), fed_by(many, 4), behind(many)) == (set(), {6, 7, 10, 11}, set())


def test_leader_knows_and_asks_seldom_when_a_distant_learner_is_dead() -> None:
    many = grown()
    many.down.add(17)
    many.tick(5 * PATIENCE)
    assert {peer.replica for peer in many.nodes[1].status().peers if not peer.answers} == {17}
    heard = listen(many)
    many.tick(3 * PATIENCE)
    assert sum((m.source, m.target) == (1, 17) for m in heard) == 3


def test_new_leader_never_feeds_everybody() -> None:
    many = grown()
    heard = listen(many)
    many.break_streams(1)
    many.elect()
    many.tick(4 * PATIENCE)
    assert {int(m.target) for m in heard if m.source == many.leader} <= {1, 2, 3, 4, 5}
    assert behind(many) == {1}


def test_reads_are_fresh_and_few_reach_the_leader_when_all_learners_read() -> None:
    many = grown()
    many.propose()
    heard = listen(many)
    reads = [many.read(replica) for _ in range(10) for replica in range(6, 18)]
    many.tick(4)
    assert {many.answered.get(read) for read in reads} == {many.applied[1]}
    assert sum(isinstance(m, ReadRequest) and m.target == 1 for m in heard) <= 2 * 5


def test_late_answer_confirms_no_later_read_when_a_child_repeats_its_request() -> None:
    many = grown()
    heard = listen(many)
    many.read(6)
    repeated = next(m for m in heard if isinstance(m, ReadRequest) and m.source == 6)
    late = next(m for m in heard if isinstance(m, ReadReply) and m.target == 4)
    many.propose()
    many.passes = lambda message: not (isinstance(message, ReadRequest) and message.target == 1)
    many.nodes[4].step(repeated)
    later = many.read(7)
    many.tick()
    many.nodes[4].step(late)
    many.settle(4)
    assert later not in many.answered


def test_learner_becomes_a_voter_of_the_leader_when_it_is_promoted_from_deep_in_the_tree() -> None:
    many = grown()
    deep = Member(node=NodeId(17), replica=ReplicaId(17), role=MemberRole.LEARNER)
    many.nodes[1].propose_configuration(
        ProposalId(99), ConfigurationChange(kind=ChangeKind.PROMOTE, member=deep), unix_ms=1
    )
    many.settle(1)
    many.tick(PATIENCE)
    assert (fed_by(many, 1), fed_by(many, 9), behind(many)) == ({2, 3, 4, 5, 17}, {16}, set())


def test_voter_does_not_listen_when_a_relay_speaks() -> None:
    single = Single(members(3, learners=1))
    single.step(replace(heartbeat(1, source=4), leader=ReplicaId(2)))
    assert (single.node.status().leader, single.sent) == (NO_REPLICA, [])


def test_transfer_goes_on_when_a_second_relay_offers_and_not_when_the_leader_does() -> None:
    node = grown().nodes[10]
    far = replace(EMPTY_SNAPSHOT, index=LogIndex(500), term=Term(1))
    fetched = []
    for source, leader in ((6, 1), (4, 1), (1, 0)):
        term = node.status().term
        node.step(
            SnapshotOffer(
                source=ReplicaId(source), target=ReplicaId(10), term=term, snapshot=far, leader=ReplicaId(leader)
            )
        )
        offer = node.take_effects().offer
        fetched.append(offer and offer.source)
    assert fetched == [6, None, 1]
