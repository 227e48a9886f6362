"""Whom a leader takes for alive."""

from dwd.raft.core.messages import Heartbeat
from tests.support.raft.single import OPTIONS, Single, alive, members


def answers(single: Single) -> dict[int, bool]:
    return {int(peer.replica): peer.answers for peer in single.node.status().peers}


def test_a_voter_counts_as_answering_at_every_tick_when_it_answers_every_heartbeat() -> None:
    single = Single(members(3))
    single.lead()
    for _ in range(5 * OPTIONS.election_ticks_min):
        single.tick()
        assert answers(single) == {2: True, 3: True}
        for sent in single.take(Heartbeat):
            single.step(alive(int(sent.target), int(sent.term), of_round=sent.round))


def test_a_voter_counts_as_silent_when_it_answered_nothing_for_an_election_timeout() -> None:
    single = Single(members(3))
    single.lead()
    silent_from = 0
    for tick in range(1, 5 * OPTIONS.election_ticks_min):
        single.tick()
        if not silent_from and not answers(single)[3]:
            silent_from = tick
        for sent in single.take(Heartbeat):
            if sent.target == 2:
                single.step(alive(2, int(sent.term), of_round=sent.round))
    assert silent_from == OPTIONS.election_ticks_min + 1
    assert answers(single) == {2: True, 3: False}
