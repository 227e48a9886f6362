"""Which address of a node counts: what control says, what the node itself said since, never what others say."""

import pytest

from dwd.base.ids import NodeId
from dwd.net.discovery.core.hints import (
    ASKED_MAX,
    INCARNATION_MAX,
    LEADS_MAX,
    OUTBID_MAX,
    Candidate,
    Hint,
    Hints,
    build_own_hint,
    is_address,
    list_address_candidates,
    select_round_candidates,
    supersede_hint,
)

OWN, OTHER, THIRD = NodeId(1), NodeId(2), NodeId(3)
COMMITTED = {OWN: "a:1", OTHER: "b:1", THIRD: "c:1"}


def hint(address: str, incarnation: int, node: NodeId = OTHER) -> Hint:
    return Hint(node=node, address=address, incarnation=incarnation)


@pytest.fixture
def hints() -> Hints:
    made = Hints(OWN)
    made.set_committed(COMMITTED)
    return made


def test_a_nodes_own_word_comes_before_what_control_says(hints: Hints) -> None:
    assert hints.address(OTHER) == "b:1"
    assert hints.record_announcement(hint("b:2", 5))
    assert hints.address(OTHER) == "b:2"
    assert hints.address(THIRD) == "c:1"


def test_the_higher_incarnation_wins_whatever_came_last(hints: Hints) -> None:
    hints.record_announcement(hint("b:3", 6))
    assert not hints.record_announcement(hint("b:2", 5))
    assert hints.address(OTHER) == "b:3"


def test_unknown_nodes_and_the_node_itself_have_no_hints(hints: Hints) -> None:
    assert not hints.record_announcement(hint("x:1", 5, NodeId(9)))
    assert not hints.record_announcement(hint("x:1", 5, OWN))
    hints.add_reported_address(NodeId(9), "x:1")
    hints.add_reported_address(OWN, "x:1")
    assert hints.list_hints() == ()
    assert hints.address(NodeId(9)) is None
    assert hints.list_addresses(OWN) == ("a:1",)
    assert hints.list_other_nodes() == (OTHER, THIRD)


def test_a_removed_node_is_forgotten(hints: Hints) -> None:
    hints.record_announcement(hint("b:2", 5))
    hints.add_reported_address(OTHER, "b:9")
    hints.set_committed({OWN: "a:1", THIRD: "c:1"})
    assert hints.list_hints() == ()
    assert hints.address(OTHER) is None
    hints.set_committed(COMMITTED)
    assert hints.list_addresses(OTHER) == ("b:1",)


def test_control_wins_again_once_it_has_caught_up_and_goes_on(hints: Hints) -> None:
    hints.record_announcement(hint("b:2", 5))
    hints.set_committed({**COMMITTED, THIRD: "c:2"})
    assert hints.address(OTHER) == "b:2", "control still says what it said before the word"
    hints.set_committed({**COMMITTED, OTHER: "b:2"})
    assert hints.list_uncommitted() == ()
    hints.set_committed({**COMMITTED, OTHER: "b:3"})
    assert hints.address(OTHER) == "b:3"


def test_a_word_that_differs_from_a_newer_commit_is_asked_about(hints: Hints) -> None:
    """Control went from one address past the hint to another: nobody here knows which of the two is newer."""
    hints.record_announcement(hint("b:2", 5))
    hints.set_committed({**COMMITTED, OTHER: "b:3"})
    assert hints.list_ambiguous_nodes() == (OTHER,)
    assert hints.list_addresses(OTHER) == ("b:2", "b:3")
    hints.record_announcement(hint("b:3", 6))
    assert hints.list_ambiguous_nodes() == ()


def test_what_others_say_is_asked_about_and_never_used(hints: Hints) -> None:
    for number in range(2 * LEADS_MAX):
        hints.add_reported_address(OTHER, f"lie:{number + 1}")
    assert hints.address(OTHER) == "b:1"
    assert len(hints.list_addresses(OTHER)) == 1 + LEADS_MAX
    hints.clear_reported_addresses()
    assert hints.list_addresses(OTHER) == ("b:1",)


def test_own_incarnation_rises_with_each_address_though_clock_or_file_went_back() -> None:
    first = build_own_hint(None, OWN, "a:1", 1_000)
    assert first == Hint(node=OWN, address="a:1", incarnation=1_000)
    assert build_own_hint(first, OWN, "a:1", 9_000) == first
    assert build_own_hint(first, OWN, "a:2", 9_000).incarnation == 9_000
    assert build_own_hint(first, OWN, "a:2", 5).incarnation == 1_001
    forgotten = build_own_hint(None, OWN, "a:2", 5)
    assert supersede_hint(forgotten, first).incarnation == 1_001
    assert supersede_hint(forgotten, first).address == "a:2"


def test_own_incarnation_is_not_raised_for_nothing_nor_used_up_by_a_liar() -> None:
    own = Hint(node=OWN, address="a:1", incarnation=1_000)
    assert supersede_hint(own, Hint(node=OWN, address="a:0", incarnation=999)) == own
    assert supersede_hint(own, Hint(node=OWN, address="a:1", incarnation=2_000)) == own
    assert supersede_hint(own, Hint(node=OTHER, address="x:1", incarnation=2_000)) == own
    assert supersede_hint(own, Hint(node=OWN, address="x:1", incarnation=1_001 + OUTBID_MAX)) == own
    last = Hint(node=OWN, address="a:0", incarnation=INCARNATION_MAX)
    assert build_own_hint(last, OWN, "a:1", 0).incarnation == INCARNATION_MAX


@pytest.mark.parametrize("good", ["10.0.0.1:7400", "[::1]:7400", "storage-2.example:1"])
def test_addresses_read_host_and_port(good: str) -> None:
    assert is_address(good)


@pytest.mark.parametrize(
    "bad",
    [
        "",
        "host",
        ":7400",
        "host:0",
        "host:65536",
        "host:-1",
        "dns:///x:1",
        "unix:/x:1",
        "h ost:1",
        "ü:1",
        "h:²",
        "x" * 300 + ":1",
    ],
)
def test_what_is_no_address_is_none(bad: str) -> None:
    assert not is_address(bad)


def test_a_round_asks_every_place_once_and_in_the_end_all(hints: Hints) -> None:
    hints.record_announcement(hint("b:2", 5))
    assert list_address_candidates(hints, hints.list_other_nodes(), ("seed:1", "c:1", "seed:1")) == (
        Candidate(address="b:2", node=OTHER),
        Candidate(address="b:1", node=OTHER),
        Candidate(address="c:1", node=THIRD),
        Candidate(address="seed:1", node=None),
    )
    many = [Candidate(address=f"h:{n}", node=None) for n in range(1, 3 * ASKED_MAX)]
    rounds = [select_round_candidates(many, number) for number in range(3)]
    assert all(len(one) == ASKED_MAX for one in rounds)
    assert {place for one in rounds for place in one} == set(many)
