"""However nodes move, whatever is lost and whoever lies: nobody is misled for good, in the end all know all."""

import asyncio
import tempfile
from pathlib import Path

from hypothesis import given, settings
from hypothesis import strategies as st

from dwd.base.ids import NodeId
from dwd.net.discovery.core.hints import LEADS_MAX, Hint, Hints
from tests.support.fakes.discovery import Dweller, Places
from tests.support.sampling import examples

OWN = NodeId(1)
NODES_MAX = 6
addresses = st.integers(1, 4).map(lambda n: f"h{n}:1")
nodes = st.integers(1, 5).map(NodeId)
words = st.builds(Hint, node=nodes, address=addresses, incarnation=st.integers(1, 5))
views = st.dictionaries(nodes, addresses).map(lambda view: {OWN: "own:1", **view})
events = st.lists(st.one_of(words, views, st.tuples(nodes, addresses)), max_size=30)


@given(events)
def test_hints_stay_bounded_and_never_go_back(told: list[Hint | dict[NodeId, str] | tuple[NodeId, str]]) -> None:
    hints, members = Hints(OWN), {OWN: "own:1"}
    hints.set_committed(members)
    for event in told:
        before = {hint.node: hint for hint in hints.list_hints()}
        if isinstance(event, Hint):
            hints.record_announcement(event)
        elif isinstance(event, dict):
            members = event
            hints.set_committed(event)
        else:
            hints.add_reported_address(*event)
        kept = {hint.node: hint for hint in hints.list_hints()}
        assert kept.keys() <= members.keys() - {OWN}
        assert all(hint.sort_key >= before[node].sort_key for node, hint in kept.items() if node in before)
        for node in members:
            assert len(hints.list_addresses(node)) <= 2 + LEADS_MAX
            said = {members[node], *([kept[node].address] if node in kept else [])}
            assert hints.address(node) in said, "only control and the node itself are believed"


@given(st.permutations([Hint(node=NodeId(2), address=f"h{a}:1", incarnation=i) for i in (1, 2, 3) for a in (1, 2)]))
def test_the_order_of_words_does_not_matter(told: list[Hint]) -> None:
    hints = Hints(OWN)
    hints.set_committed({OWN: "own:1", NodeId(2): "h9:1"})
    for word in told:
        hints.record_announcement(word)
    assert hints.address(NodeId(2)) == "h2:1"


@st.composite
def worlds(draw: st.DrawFn) -> tuple[int, list[int], int | None, list[int], set[int]]:
    """How many nodes, who moves one after another, who lies, how much is lost, whose address is a seed."""
    count = draw(st.integers(2, NODES_MAX))
    moves = draw(st.lists(st.integers(1, count), max_size=2 * count))
    liar = draw(st.one_of(st.none(), st.integers(1, count)))
    lost = draw(st.lists(st.integers(0, 40), max_size=20))
    everybody = set(range(1, count + 1))
    seeds = draw(st.sets(st.integers(1, count), max_size=2))
    if not (everybody - set(moves) | seeds) - {liar}:  # all that could be asked would hide what it knows
        seeds.add(draw(st.sampled_from(sorted(everybody - {liar}))))
    return count, moves, liar, lost, seeds


@settings(max_examples=examples(60), deadline=None)
@given(worlds())
def test_all_nodes_find_each_other_through_one_that_stayed_or_a_seed(
    world: tuple[int, list[int], int | None, list[int], set[int]],
) -> None:
    asyncio.run(_converge(*world))


async def _converge(count: int, moves: list[int], liar: int | None, lost: list[int], seeds: set[int]) -> None:
    final = {number: f"n{number}:{1 + moves.count(number)}" for number in range(1, count + 1)}
    committed = {NodeId(number): f"n{number}:1" for number in range(1, count + 1)}
    places, calls = Places(), iter(range(1 << 30))
    places.loses = lambda _: next(calls) in lost
    if liar is not None:
        places.lies[NodeId(liar)] = tuple(
            Hint(node=node, address="nowhere:1", incarnation=1 << 40) for node in committed if node != liar
        )
    with tempfile.TemporaryDirectory() as root:
        dwellers = [
            Dweller(number, places, Path(root), dict(committed), seeds=[final[seed] for seed in sorted(seeds)])
            for number in range(1, count + 1)
        ]
        for position, number in enumerate(moves):
            dwellers[number - 1].start(f"n{number}:{2 + moves[:position].count(number)}")
            await dwellers[position % count].finder.work()
        for _ in range(4 + len(lost)):
            for dweller in dwellers:
                await dweller.finder.work()
        for dweller in dwellers:
            for number, address in final.items():
                if number != dweller.node:
                    assert dweller.believes(NodeId(number)) == address, (dweller.node, number)
