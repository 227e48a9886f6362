"""Whether a node's copy of control may be gone by: real hosts and databases in one process, a clock that tests move."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, nullcontext
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from dwd.base.errors import NoSpace, Unavailable
from dwd.base.ids import CONTROL_GROUP, GroupId, LogIndex, NodeId
from dwd.meta import freshness
from dwd.meta.core.control.commands import CreateBucket, CreateUser, DeleteUser
from dwd.meta.core.control.queries import GetUser
from dwd.meta.freshness import FRESHNESS_SECONDS, Freshness
from dwd.objects.bulk_delete.listing import Listing
from tests.support.fakes.meta_nodes import CLOCK, Node, running, soon
from tests.support.fakes.waiting import until

LATER = FRESHNESS_SECONDS + 0.1


class MovedClock:
    """The real clock, so much later; by each of its two sides."""

    def __init__(self) -> None:
        self.monotonic_by = 0.0
        self.unix_by_ms = 0

    def monotonic(self) -> float:
        return CLOCK.monotonic() + self.monotonic_by

    def unix_ms(self) -> int:
        return CLOCK.unix_ms() + self.unix_by_ms

    def pass_seconds(self, seconds: float) -> None:
        self.monotonic_by += seconds
        self.unix_by_ms += int(seconds * 1000)


class Watched:
    """A follower of control and what it says of its copy."""

    def __init__(self, nodes: dict[NodeId, Node]) -> None:
        self.nodes = nodes
        self.leader = next(n for n in nodes.values() if n.host.leads(CONTROL_GROUP))
        self.node = next(n for n in nodes.values() if n is not self.leader)
        self.clock = MovedClock()
        self.freshness = Freshness(self.node.host, self.clock)

    @property
    def applier(self) -> Any:
        return self.node.host._engine.replicas[CONTROL_GROUP].applier

    async def fresh(self) -> None:
        await until(lambda: self.refusal() is None)

    async def confirmed_after(self, moment: float) -> None:
        await until(lambda: self.freshness._confirmed is not None and self.freshness._confirmed[0] > moment)

    def refusal(self) -> Unavailable | None:
        try:
            self.freshness.require()
        except Unavailable as error:
            return error
        return None


@asynccontextmanager
async def follower(tmp_path: Path) -> AsyncIterator[Watched]:
    async with running(tmp_path, 3) as nodes:
        watched = Watched(nodes)
        async with asyncio.TaskGroup() as group:
            task = group.create_task(watched.freshness.run())
            await watched.fresh()
            yield watched
            task.cancel()


def full(applier: Any) -> Callable[[], None]:
    """The disk of the machine is full until the function returned is called."""
    apply = applier.machine.apply

    def refuse(_batch: Sequence[object]) -> Sequence[object]:
        raise NoSpace("t.full", "no space left on its disk")

    applier.machine.apply = refuse

    def freed() -> None:
        applier.machine.apply = apply

    return freed


@pytest.mark.slow
async def test_copy_is_fresh_while_confirmed_and_a_read_costs_no_wait(tmp_path: Path) -> None:
    async with follower(tmp_path) as watched:
        began = watched.clock.monotonic()
        await watched.confirmed_after(began)
        assert watched.refusal() is None
        await watched.freshness.ensure()


@pytest.mark.slow
async def test_what_was_deleted_is_honoured_no_longer_when_the_disk_is_full(tmp_path: Path) -> None:
    async with follower(tmp_path) as watched:
        freed = full(watched.applier)
        await watched.leader.client.control(DeleteUser(name="u"), deadline=soon())
        deleted = watched.clock.monotonic()
        assert watched.node.client.view.user("u") is not None, "it has not applied that"
        assert watched.node.host.last_contact(watched.leader.id) < FRESHNESS_SECONDS, "and yet the leader is heard"
        await until(lambda: watched.applier.refusal is not None)
        watched.clock.pass_seconds(LATER)
        with pytest.raises(Unavailable, match="no space left on its disk"):
            await watched.freshness.ensure()
        assert watched.node.client.view.user("u") is not None
        freed()
        await watched.fresh()
        await watched.confirmed_after(deleted)
        assert watched.node.client.view.user("u") is None


async def test_copy_is_refused_at_once_when_it_is_quarantined(tmp_path: Path) -> None:
    async with follower(tmp_path) as watched:
        watched.node.host._engine.replicas[CONTROL_GROUP].quarantined = "its rows are not what was written"
        with pytest.raises(Unavailable, match=r"quarantined and being replaced: its rows are not"):
            await watched.freshness.ensure()


async def test_copy_is_not_believed_after_a_pause_until_it_is_confirmed_anew(tmp_path: Path) -> None:
    async with follower(tmp_path) as watched:
        watched.clock.pass_seconds(60)
        woke = watched.clock.monotonic()
        assert watched.refusal() is not None
        await watched.freshness.ensure()
        assert watched.freshness._confirmed is not None
        assert watched.freshness._confirmed[0] >= woke


async def test_copy_is_confirmed_anew_when_only_the_wall_clock_saw_time_pass(tmp_path: Path) -> None:
    async with follower(tmp_path) as watched:
        watched.clock.unix_by_ms += 60_000
        assert watched.refusal() is not None, "the machine may have been suspended"
        await watched.freshness.ensure()
        watched.clock.unix_by_ms -= 60_000
        await watched.freshness.ensure()


@pytest.mark.slow
async def test_leader_without_a_quorum_believes_itself_no_longer(tmp_path: Path) -> None:
    async with follower(tmp_path) as watched:
        watched.freshness._host = watched.leader.host
        await watched.confirmed_after(watched.clock.monotonic())
        for node in watched.nodes.values():
            if node is not watched.leader:
                await node.host.stop(hand_over=False)
        watched.clock.pass_seconds(LATER)
        with pytest.raises(Unavailable, match=r"has confirmed it|no reachable leader"):
            await watched.freshness.ensure()


async def test_applied_up_to_the_present_is_fresh_though_the_disk_is_full(tmp_path: Path) -> None:
    async with follower(tmp_path) as watched:
        await watched.leader.client.control(CreateUser(name="v"), deadline=soon())
        await until(lambda: watched.node.client.view.user("v") is not None)
        full(watched.applier)
        watched.clock.pass_seconds(LATER)
        await watched.freshness.ensure()


class LateLeader:
    """Consensus without a leader of control for the first few who ask."""

    def __init__(self, asked_in_vain: int) -> None:
        self.left = asked_in_vain

    async def read_index(self, group: GroupId, *, deadline: float) -> LogIndex:
        self.left -= 1
        if self.left >= 0:
            raise Unavailable("raft.no_leader", "there is no leader yet")
        return LogIndex(1)

    def serves(self, group: GroupId) -> bool:
        return True


async def test_copy_of_a_node_that_starts_is_confirmed_as_soon_as_there_is_a_leader(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(freshness, "CONFIRM_SECONDS", 3_600.0)
    host: Any = LateLeader(3)
    copy = Freshness(host, CLOCK)
    async with asyncio.TaskGroup() as group:
        task = group.create_task(copy.run())
        await until(copy.is_fresh)
        task.cancel()


async def test_first_callers_wait_for_the_cluster_when_the_doors_have_just_opened(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(freshness, "WAIT_SECONDS", 0.0)
    monkeypatch.setattr(freshness, "LED_WAIT_SECONDS", 0.0)
    async with running(tmp_path, 1) as nodes:
        (node,) = nodes.values()
        started = Freshness(node.host, CLOCK)
        with pytest.raises(Unavailable):
            await started.ensure()
        started.start_grace_period()
        await started.ensure()


@pytest.mark.parametrize(("leader", "hindered", "is_served"), [(1, "", True), (0, "", False), (1, "full", False)])
async def test_caller_outwaits_a_slow_leader_but_no_missing_one(leader: int, hindered: str, *, is_served: bool) -> None:
    clock, tries = MovedClock(), []

    async def read_index(_group: GroupId, *, deadline: float) -> LogIndex:
        tries.append(deadline)
        clock.pass_seconds(2)
        if len(tries) < 3:
            raise Unavailable("raft.read_unconfirmed", "not yet")
        return LogIndex(1)

    status = SimpleNamespace(leader_node=leader, hindered=hindered, quarantined=None, failed=None)
    host: Any = SimpleNamespace(read_index=read_index, serves=lambda _: True, status=lambda _: status)
    with nullcontext() if is_served else pytest.raises(Unavailable, match="is stale"):
        await Freshness(host, clock).ensure()


async def test_callers_wait_again_when_the_leader_is_back_after_a_refusal() -> None:
    clock, status = MovedClock(), SimpleNamespace(leader_node=0, hindered="", quarantined=None, failed=None)

    async def read_index(_group: GroupId, *, deadline: float) -> LogIndex:
        clock.pass_seconds(2)
        if not status.leader_node:
            raise Unavailable("raft.no_leader", "there is none")
        return LogIndex(1)

    copy = Freshness(SimpleNamespace(read_index=read_index, serves=lambda _: True, status=lambda _: status), clock)
    with pytest.raises(Unavailable, match="is stale"):
        await copy.ensure()
    status.leader_node = 1
    await copy.ensure()
    assert copy.is_fresh()


async def test_node_is_starved_only_when_its_copy_ages_and_its_loop_is_late(tmp_path: Path) -> None:
    async with follower(tmp_path) as watched:
        is_starved = watched.freshness.is_starved
        watched.clock.pass_seconds(-LATER)
        assert not is_starved(lambda: 1.0)
        watched.clock.pass_seconds(2 * LATER)
        assert (is_starved(lambda: 0.0), is_starved(lambda: 1.0)) == (False, True)


async def test_refresh_waits_for_a_lagging_copy_that_a_read_passes_by(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr("dwd.meta.router.LOCAL_SECONDS", 0.05)
    async with follower(tmp_path) as watched:
        client, make_room = watched.node.client, full(watched.applier)
        await watched.leader.client.control(CreateUser(name="new"), deadline=soon())
        assert (await client.read(GetUser(name="new"), deadline=soon())).user
        assert client.view.user("new") is None
        with pytest.raises(Unavailable, match="is stale"):
            await client.refresh_view(deadline=CLOCK.monotonic() + 0.1)
        make_room()
        await client.refresh_view(deadline=soon())
        assert client.view.user("new")


async def test_jobs_that_delete_objects_stop_on_a_lagging_copy(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr("dwd.meta.router.LOCAL_SECONDS", 0.05)
    async with follower(tmp_path) as watched:
        make_room = full(watched.applier)
        await watched.leader.client.control(CreateBucket(name="new", owner="u", profile="none"), deadline=soon())
        listing = Listing(meta=watched.node.client, clock=CLOCK, spec=SimpleNamespace(bucket="new"))
        row = await listing.bucket()
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(listing.require_same_bucket(row.created), 0.2)
        make_room()
        assert await listing.require_same_bucket(row.created) == watched.node.client.view.bucket("new")
