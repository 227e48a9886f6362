"""Whom a thrifty leader speaks to at once, and when it turns to the others."""

from dataclasses import replace

import pytest

from dwd.base.ids import LogIndex, ReplicaId, Term
from dwd.raft.core.messages import Append, Heartbeat, ReadReply, ReadRequest, VoteRequest
from dwd.raft.core.types import Configuration, ReadId
from tests.support.raft.single import OPTIONS, Single, alive, append, entry, granted, members

THRIFTY = replace(OPTIONS, thrifty_appends=True, thrifty_reads=True)


def leader(configuration: Configuration) -> Single:
    """Make a leader of term 1 whose peers answer the sooner the higher their number is."""
    single = Single(configuration, options=THRIFTY)
    single.lead()
    single.propose()
    for peer in range(len(configuration.members), 1, -1):
        single.acknowledge(peer)
        single.step(alive(peer, 1))
    single.sent.clear()
    return single


def fed(single: Single) -> dict[int, int]:
    """Count the entries that each peer was sent and has not acknowledged."""
    single.settle()
    return {int(sent.target): len(sent.entries) for sent in single.sent if isinstance(sent, Append) and sent.entries}


def asked(single: Single) -> set[int]:
    return {int(beat.target) for beat in single.take(Heartbeat)}


def request(source: int, *, doubtful: bool = False) -> ReadRequest:
    return ReadRequest(source=ReplicaId(source), target=ReplicaId(1), term=Term(1), read=ReadId(7), doubtful=doubtful)


def test_the_others_get_one_append_a_tick_when_the_quickest_commit() -> None:
    single = leader(members(5))
    for _ in range(3):
        single.propose()
        assert fed(single) == {4: 1, 5: 1}
        single.acknowledge()
    single.tick()
    assert fed(single) == {2: 3, 3: 3}


def test_another_takes_its_place_when_one_of_the_quickest_stalls() -> None:
    single = leader(members(5))
    single.propose()
    single.tick()
    single.acknowledge(2, 4)
    single.sent.clear()
    single.propose()
    assert fed(single) == {2: 1, 4: 1}


def test_everybody_is_fed_when_an_interval_of_heartbeats_has_passed() -> None:
    single = leader(members(5))
    single.tick(THRIFTY.heartbeat_ticks)
    single.propose()
    assert set(fed(single)) == {2, 3, 4, 5}


@pytest.mark.parametrize("cause", ["read", "broken stream", "transfer", "backlog"])
def test_a_spared_voter_is_fed_without_a_tick_when_it_is_needed(cause: str) -> None:
    single = leader(members(3))
    single.propose()
    assert 2 not in fed(single)
    if cause == "read":
        single.step(request(2))
    elif cause == "broken stream":
        single.node.report_unreachable(ReplicaId(3))
    elif cause == "transfer":
        single.node.transfer_leadership(ReplicaId(2))
    else:
        for _ in range(THRIFTY.caught_up_entries):
            single.propose()
    assert 2 in fed(single)


@pytest.mark.parametrize("configuration", [members(3, witnesses=2), members(3, priorities={2: 9})])
def test_a_slow_voter_is_not_spared_when_it_may_have_to_take_over(configuration: Configuration) -> None:
    single = leader(configuration)
    single.propose()
    assert 2 in fed(single)


def test_a_round_asks_the_others_when_the_quickest_have_not_answered_by_the_tick() -> None:
    single = leader(members(5))
    single.node.read_index(ReadId(1))
    assert asked(single) == {4, 5}
    single.step(alive(5, 1, of_round=2))
    single.tick()
    assert asked(single) == {2, 3, 4}
    assert not any(effects.reads for effects in single.effects)
    single.step(alive(2, 1, of_round=2))
    assert single.effects[-1].reads


def test_no_round_is_needed_when_one_of_three_voters_asks() -> None:
    single = leader(members(3))
    single.step(request(2))
    assert [type(sent) for sent in single.sent] == [ReadReply]


def test_a_voter_does_not_wait_for_the_open_round_nor_confirm_it_when_it_asks() -> None:
    single = leader(members(3))
    single.node.read_index(ReadId(1))
    single.step(request(2))
    assert [(reply.index, reply.refused) for reply in single.take(ReadReply)] == [
        (single.node.get_commit_index(), False)
    ]
    assert not any(effects.reads for effects in single.effects)


def test_a_voter_waits_when_the_leader_has_committed_nothing_in_its_term() -> None:
    single = Single(members(3), options=THRIFTY)
    single.campaign()
    single.step(granted(single.take(VoteRequest)[-1]))
    single.step(request(2))
    assert not any(isinstance(sent, ReadReply) for sent in single.sent)
    single.acknowledge()
    assert [reply.index for reply in single.take(ReadReply)] == [1]


@pytest.mark.parametrize("asking", [request(4), request(2, doubtful=True)], ids=["learner", "doubtful"])
def test_a_request_confirms_nothing_when_its_sender_does_not_count(asking: ReadRequest) -> None:
    single = leader(members(3, learners=1))
    single.step(asking)
    assert not single.take(ReadReply)


def test_a_request_confirms_only_its_own_read_when_several_share_a_round() -> None:
    single = leader(members(5))
    single.step(request(2))
    assert asked(single) == {5}
    single.step(request(3))
    single.node.read_index(ReadId(1))
    single.step(alive(5, 1, of_round=2))
    assert [reply.target for reply in single.take(ReadReply)] == [2]
    single.step(alive(5, 1, of_round=3))
    assert not any(effects.reads for effects in single.effects)
    single.step(alive(4, 1, of_round=3))
    assert single.effects[-1].reads


def test_the_news_of_a_commit_waits_for_the_tick_when_no_entries_follow() -> None:
    single = leader(members(3))
    single.propose()
    single.acknowledge()
    assert not single.take(Append)
    single.tick()
    assert {int(sent.target): sent.commit for sent in single.take(Append)} == {2: 3, 3: 3}


def test_a_follower_needs_no_news_when_the_answer_to_its_read_overtook_the_entries() -> None:
    single, read = Single(members(3), options=THRIFTY), ReadId(1)
    single.step(append(1))
    single.node.read_index(read)
    single.step(
        ReadReply(source=ReplicaId(2), target=ReplicaId(1), term=Term(1), read=read, index=LogIndex(1), refused=False)
    )
    single.step(append(1, entries=(entry(1, 1), entry(2, 1))))
    assert [done.index for effects in single.effects for done in effects.committed] == [1]


@pytest.mark.parametrize("reluctant", [True, False], ids=["reluctant", "priority 0"])
def test_nobody_is_spared_when_the_quickest_would_not_take_over(reluctant: bool) -> None:
    single = leader(members(3, priorities={3: 1 if reluctant else 0}))
    single.step(replace(alive(3, 1), reluctant=reluctant))
    single.propose()
    single.acknowledge(3)
    single.sent.clear()
    single.propose()
    assert set(fed(single)) == {2, 3}
