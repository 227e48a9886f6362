"""No node that runs is given up by a recovery, whether it tells what it holds or not."""

import pytest

from dwd.api.admin.rpc import recovery
from dwd.base.errors import InvalidArgument, SafetyRefused
from dwd.base.ids import NodeId
from tests.support.node.recovery import ASKED, GONE, MOVED, Finder, context, report


@pytest.fixture(autouse=True)
def _without_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(recovery, "HEARD_SECONDS", 0)


async def test_plan_waits_for_the_silence_of_a_node_that_has_just_died(monkeypatch: pytest.MonkeyPatch) -> None:
    made = context(monkeypatch, Finder(), tells=False)
    reports = iter([report(ASKED, heard=(GONE,)), report(ASKED)])
    made.recovery.report = lambda: next(reports)
    assert f"{GONE:016x}" in [node.id for node in (await recovery.plan_recovery(made, ())).gone]


async def test_a_plan_is_made_when_nobody_hears_of_the_others(monkeypatch: pytest.MonkeyPatch) -> None:
    made = await recovery.plan_recovery(context(monkeypatch, Finder(), tells=True), ("b:1",))
    assert [node.id for node in made.gone] == [f"{node:016x}" for node in (MOVED, GONE)]


async def test_nodes_found_elsewhere_are_a_quorum_again(monkeypatch: pytest.MonkeyPatch) -> None:
    finder = Finder("b:2")
    with pytest.raises(SafetyRefused) as caught:
        await recovery.plan_recovery(context(monkeypatch, finder, tells=True), ("b:1", "b:2"))
    assert caught.value.code == "recover.quorum_alive"
    assert "b:2" in caught.value.message
    assert finder.asked == ["b:1", "b:2"]


@pytest.mark.parametrize(("place", "heard"), [("b:2", ()), ("", (MOVED,))])
async def test_a_node_that_runs_and_does_not_say_what_it_holds_is_not_given_up(
    monkeypatch: pytest.MonkeyPatch, place: str, heard: tuple[NodeId, ...]
) -> None:
    made = context(monkeypatch, Finder(place or "nowhere:1"), tells=False, heard=heard)
    with pytest.raises(SafetyRefused) as caught:
        await recovery.plan_recovery(made, (place,) if place else ())
    assert caught.value.code == "recover.node_runs"
    assert f"{MOVED:016x}" in caught.value.message
    assert f"{GONE:016x}" not in caught.value.message
    with pytest.raises(SafetyRefused):
        async for _ in recovery.apply_recovery(made, "hash", (place,) if place else (), ordered_by="somebody"):
            pass


@pytest.mark.parametrize("places", [("no address",), ("unix:/x",), tuple(f"h:{n}" for n in range(1, 100))])
async def test_places_that_are_none_are_refused(monkeypatch: pytest.MonkeyPatch, places: tuple[str, ...]) -> None:
    with pytest.raises(InvalidArgument):
        await recovery.plan_recovery(context(monkeypatch, Finder(), tells=True), places)
