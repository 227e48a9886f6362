"""A sole voter waits for a learner that keeps up, and never for long."""

from dataclasses import replace

from dwd.base.ids import ReplicaId
from tests.support.raft.mirrored import WAIT_TICKS, lead
from tests.support.raft.single import OPTIONS, Single, accepted, alive, members


def count_uncommitted(leader: Single) -> int:
    status = leader.node.status()
    return status.last - status.commit


def is_in_sync(leader: Single) -> bool:
    return leader.node.status().peers[-1].in_sync


def fall_behind(leader: Single) -> None:
    leader.propose()
    for _ in range(WAIT_TICKS + 1):
        assert count_uncommitted(leader) == 1
        leader.step(alive(2, leader.node.status().term))
        leader.tick()


def test_entry_is_committed_only_when_the_mirror_has_it() -> None:
    leader = lead()
    leader.propose()
    assert (count_uncommitted(leader), is_in_sync(leader)) == (1, True)
    leader.acknowledge()
    assert (count_uncommitted(leader), is_in_sync(leader)) == (0, True)


def test_voter_goes_on_alone_when_the_mirror_answers_but_stores_nothing() -> None:
    leader = lead()
    fall_behind(leader)
    assert (count_uncommitted(leader), is_in_sync(leader)) == (0, False)
    leader.propose()
    assert count_uncommitted(leader) == 0


def test_voter_goes_on_at_the_next_tick_when_the_connection_breaks() -> None:
    leader = lead()
    leader.propose()
    leader.node.report_unreachable(ReplicaId(2))
    leader.tick()
    assert (count_uncommitted(leader), is_in_sync(leader)) == (0, False)


def test_voter_still_waits_for_the_mirror_after_a_pause_of_its_own() -> None:
    leader = lead()
    leader.propose()
    leader.node.tick(missed=10 * OPTIONS.election_ticks_min)
    leader.settle()
    assert count_uncommitted(leader) == 1


def test_voter_waits_again_when_the_mirror_has_caught_up() -> None:
    leader = lead()
    fall_behind(leader)
    leader.acknowledge()
    assert is_in_sync(leader)
    leader.propose()
    assert count_uncommitted(leader) == 1


def test_voter_waits_again_when_steady_writes_keep_the_mirror_one_entry_behind() -> None:
    leader = lead()
    fall_behind(leader)
    for _ in range(3):
        status = leader.node.status()
        leader.propose()
        leader.step(accepted(2, status.term, status.last))
        leader.tick()
    leader.propose()
    assert count_uncommitted(leader) > 0


def test_awaited_mirror_is_not_in_sync_while_it_lacks_a_committed_entry() -> None:
    leader = lead()
    fall_behind(leader)
    for _ in range(2):
        status = leader.node.status()
        leader.propose()
        leader.step(accepted(2, status.term, status.last))
        leader.tick()
    leader.propose()
    status = leader.node.status()
    assert status.peers[-1].match < status.commit < status.last
    assert not is_in_sync(leader)
    leader.step(accepted(2, status.term, status.commit))
    assert is_in_sync(leader)


def test_mirror_is_not_in_sync_until_it_has_an_entry_of_the_new_term() -> None:
    """A restarted voter may have acknowledged entries beyond the commit index that it remembers."""
    leader = Single(members(1, learners=1), options=replace(OPTIONS, mirror_wait_ticks=WAIT_TICKS))
    leader.tick()
    status = leader.node.status()
    leader.step(accepted(2, status.term, status.commit))
    assert not is_in_sync(leader)
    leader.acknowledge()
    assert is_in_sync(leader)


def test_majority_of_several_voters_does_not_wait_for_a_learner() -> None:
    leader = lead(voters=3)
    leader.propose()
    leader.acknowledge(2)
    assert (count_uncommitted(leader), is_in_sync(leader)) == (0, False)
