"""A node goes round while it is lost or not announced, and only checks contradictions while there is a leader."""

from pathlib import Path

import pytest

from dwd.base.ids import NodeId
from dwd.net.discovery.core.hints import Hint
from dwd.net.discovery.finder import IDLE_SECONDS, LOST_SECONDS
from tests.support.fakes.discovery import Dweller, Places

ONE, TWO, THREE = NodeId(1), NodeId(2), NodeId(3)
COMMITTED = {ONE: "one:1", TWO: "two:1", THREE: "three:1"}


@pytest.fixture
def places() -> Places:
    return Places()


def dwellers(places: Places, root: Path, *, seeds: tuple[str, ...] = ()) -> list[Dweller]:
    return [Dweller(number, places, root, dict(COMMITTED), seeds=seeds) for number in (1, 2, 3)]


async def test_nodes_that_moved_find_each_other_through_one_that_did_not(places: Places, tmp_path: Path) -> None:
    one, two, three = dwellers(places, tmp_path)
    one.start("one:2")
    two.start("two:2")
    for node in (one, two, one):
        await node.finder.work()
    assert one.believes(TWO) == "two:2"
    assert two.believes(ONE) == "one:2"
    assert (three.believes(ONE), three.believes(TWO)) == ("one:2", "two:2")


async def test_nodes_that_all_moved_find_each_other_through_a_seed(places: Places, tmp_path: Path) -> None:
    nodes = dwellers(places, tmp_path, seeds=("two:2",))
    for node, at in zip(nodes, ("one:2", "two:2", "three:2"), strict=True):
        node.start(at)
    for _ in range(2):
        for node in nodes:
            await node.finder.work()
    for node in nodes:
        assert [node.believes(n) for n in (ONE, TWO, THREE) if n != node.node] == [
            at for n, at in ((ONE, "one:2"), (TWO, "two:2"), (THREE, "three:2")) if n != node.node
        ]


async def test_what_another_says_counts_only_once_the_node_itself_confirms_it(places: Places, tmp_path: Path) -> None:
    one, two, _ = dwellers(places, tmp_path)
    places.lies[TWO] = (Hint(node=THREE, address="nowhere:1", incarnation=1 << 50),)
    await one.finder.work()
    assert one.believes(THREE) == "three:1"
    assert (ONE, THREE, "nowhere:1") in places.calls
    assert two.believes(ONE) == "one:1"


async def test_a_node_at_a_seed_that_poses_as_another_is_not_believed(places: Places, tmp_path: Path) -> None:
    one, *_ = dwellers(places, tmp_path, seeds=("two:2",))
    Dweller(2, places, tmp_path / "second", dict(COMMITTED)).start("two:2")
    places.poses[TWO] = Hint(node=THREE, address="two:2", incarnation=1 << 50)
    await one.finder.work()
    assert one.believes(THREE) == "three:1"
    assert (ONE, THREE, "two:2") in places.calls


async def test_another_node_at_the_address_is_not_taken_for_the_one_that_was_there(
    places: Places, tmp_path: Path
) -> None:
    one, two, three = dwellers(places, tmp_path)
    three.start("two:1")  # DHCP gave it the address of the other, which is off
    await one.finder.work()
    assert one.believes(THREE) == "three:1"
    await three.finder.work()
    assert one.believes(THREE) == "two:1"
    assert two.believes(THREE) == "three:1"


async def test_a_restart_remembers_hints_and_its_own_incarnation(places: Places, tmp_path: Path) -> None:
    one, two, _ = dwellers(places, tmp_path)
    two.start("two:2")
    await two.finder.work()
    await one.finder.work()
    told = two.whereabouts.own
    one.start("one:1")
    assert one.believes(TWO) == "two:2"
    two.clock.set_unix_ms(5)
    two.start("two:3")
    assert told is not None
    assert two.whereabouts.own is not None
    assert two.whereabouts.own.incarnation > told.incarnation
    await two.finder.work()
    assert one.believes(TWO) == "two:3"


async def test_a_node_whose_file_was_lost_and_whose_clock_went_back_is_believed_all_the_same(
    places: Places, tmp_path: Path
) -> None:
    one, two, _ = dwellers(places, tmp_path)
    two.start("two:2")
    await two.finder.work()
    (tmp_path / "2" / "addresses.json").unlink()
    two.clock.set_unix_ms(5)
    two.start("two:3")
    await two.finder.work()
    assert one.believes(TWO) == "two:2"
    await two.finder.work()
    assert one.believes(TWO) == "two:3"


async def test_a_damaged_file_is_no_reason_to_stop(places: Places, tmp_path: Path) -> None:
    one, *_ = dwellers(places, tmp_path)
    path = tmp_path / "1" / "addresses.json"
    await one.finder.work()
    for damage in (
        b"",
        b"[]",
        b'{"own": {}}',
        b'{"hints": {"x": 1}}',
        b"\xff",
        b'{"own": {"address": "a:1", "incarnation": 0}}',
    ):
        path.write_bytes(damage)
        one.start("one:2")
        assert one.believes(TWO) == "two:1"


async def test_with_a_leader_that_knows_this_node_nobody_is_asked(places: Places, tmp_path: Path) -> None:
    one, *_ = dwellers(places, tmp_path)
    one.leader = True
    await one.finder.work()
    assert places.calls == []
    assert one.finder.idle_seconds == IDLE_SECONDS


async def test_a_leader_that_does_not_know_this_nodes_address_is_told(places: Places, tmp_path: Path) -> None:
    one, two, three = dwellers(places, tmp_path)
    one.leader = True
    one.start("one:2")
    await one.finder.work()
    assert (two.believes(ONE), three.believes(ONE)) == ("one:2", "one:2")


async def test_contradictions_are_checked_though_there_is_a_leader(places: Places, tmp_path: Path) -> None:
    one, two, _ = dwellers(places, tmp_path)
    one.leader = True
    one.whereabouts.record_announcement(
        Hint(node=TWO, address="two:0", incarnation=1)
    )  # an old word, from before it came back
    await one.finder.work()
    assert one.believes(TWO) == two.address


async def test_pauses_grow_while_nothing_is_found_and_begin_anew_when_something_is(
    places: Places, tmp_path: Path
) -> None:
    one, two, _ = dwellers(places, tmp_path)
    two.leave()
    pauses = []
    for _ in range(len(LOST_SECONDS) + 3):
        await one.finder.work()
        pauses.append(one.finder.idle_seconds)
    assert pauses == sorted(pauses)
    assert pauses[-1] == LOST_SECONDS[-1]
    two.start("two:2")
    await two.finder.work()
    await one.finder.work()
    await one.finder.work()
    assert one.finder.idle_seconds < LOST_SECONDS[-1]
