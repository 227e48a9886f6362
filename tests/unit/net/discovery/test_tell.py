"""The method between nodes, over real TLS: who speaks and who answers is proven by certificates."""

from pathlib import Path

import pytest

from dwd.base.errors import Busy, Conflict, InvalidArgument, PermissionDenied, Unavailable
from dwd.base.ids import NodeId
from dwd.net.discovery.core.hints import Hint
from dwd.net.discovery.duplicate_check import require_no_duplicate
from dwd.net.discovery.finder import Finder
from dwd.net.discovery.rpc.gossip import GrpcGossip
from dwd.net.discovery.table import AddressTable
from dwd.net.rpc.server import RpcServer
from dwd.runtime.os_files import OsFiles
from tests.support.fakes.manual_clock import ManualClock
from tests.unit.net.rpc.conftest import World, world

ONE, TWO, THREE = NodeId(1), NodeId(2), NodeId(3)
COMMITTED = {ONE: "127.0.0.1:1", TWO: "127.0.0.1:2", THREE: "127.0.0.1:3"}
SECONDS = 5.0
__all__ = ["world"]


class Host:
    """One node with a server of its own; its clock stands still."""

    def __init__(self, world: World, number: int, root: Path) -> None:
        self.clock = ManualClock()
        self.whereabouts = AddressTable(NodeId(number), OsFiles(), root / f"{number}.json", self.clock)
        self.whereabouts.hints.set_committed(COMMITTED)
        credential = world.node(number)
        self.server = RpcServer("127.0.0.1:0", credential, world.members, clock=world.clock)
        self.telling = GrpcGossip(world.channels(credential), self.whereabouts, self.clock)
        self.telling.register(self.server)
        world.servers.append(self.server)

    async def start(self) -> str:
        self.address = f"127.0.0.1:{await self.server.start()}"
        self.whereabouts.set_own_address(self.address)
        return self.address

    @property
    def own(self) -> Hint:
        assert self.whereabouts.own is not None
        return self.whereabouts.own


@pytest.fixture
async def hosts(world: World, tmp_path: Path) -> list[Host]:
    made = [Host(world, number, tmp_path) for number in (1, 2)]
    for host in made:
        await host.start()
    return made


async def test_a_node_tells_where_it_is_and_is_told(hosts: list[Host]) -> None:
    one, two = hosts
    one.whereabouts.record_announcement(Hint(node=THREE, address="127.0.0.1:4", incarnation=7))
    told = await two.telling.tell(two.own, ONE, one.address, seconds=SECONDS)
    assert told.answered == one.own
    assert told.heard == (
        Hint(node=TWO, address=two.address, incarnation=two.own.incarnation),
        Hint(node=THREE, address="127.0.0.1:4", incarnation=7),
    )
    assert one.whereabouts.hints.address(TWO) == two.address


async def test_whoever_is_at_a_seed_says_who_it_is(hosts: list[Host]) -> None:
    one, two = hosts
    told = await two.telling.tell(two.own, None, one.address, seconds=SECONDS)
    assert told.answered == one.own


async def test_nobody_else_answers_for_the_node_that_was_asked_for(hosts: list[Host]) -> None:
    one, two = hosts
    with pytest.raises(Unavailable):
        await two.telling.tell(two.own, THREE, one.address, seconds=SECONDS)
    assert one.whereabouts.hints.address(TWO) == "127.0.0.1:2"


async def test_a_node_speaks_for_itself_alone(hosts: list[Host]) -> None:
    """Whatever the message says: the certificate says whose address it is."""
    one, two = hosts
    forged = Hint(node=THREE, address="elsewhere:1", incarnation=9)
    await two.telling.tell(forged, ONE, one.address, seconds=SECONDS)
    assert one.whereabouts.hints.address(THREE) == "127.0.0.1:3"
    assert one.whereabouts.hints.address(TWO) == "elsewhere:1"


async def test_who_is_no_member_is_refused(world: World, hosts: list[Host]) -> None:
    one, two = hosts
    world.members.denied.add(f"node/{TWO:016x}")
    with pytest.raises(PermissionDenied):
        await two.telling.tell(two.own, ONE, one.address, seconds=SECONDS)
    assert one.whereabouts.hints.address(TWO) == "127.0.0.1:2"


@pytest.mark.parametrize("wrong", [("no address", 1), ("two:2", 0), ("two:2", 1 << 63), ("", 1)])
async def test_what_is_no_address_is_refused(hosts: list[Host], wrong: tuple[str, int]) -> None:
    one, two = hosts
    with pytest.raises(InvalidArgument):
        await two.telling.tell(
            Hint(node=TWO, address=wrong[0], incarnation=wrong[1]), ONE, one.address, seconds=SECONDS
        )


async def test_a_node_that_speaks_too_often_is_told_to_wait(hosts: list[Host]) -> None:
    one, two = hosts
    await two.telling.tell(two.own, ONE, one.address, seconds=SECONDS)
    with pytest.raises(Busy):
        await two.telling.tell(two.own, ONE, one.address, seconds=SECONDS)
    one.clock.advance(1)
    await two.telling.tell(two.own, ONE, one.address, seconds=SECONDS)


async def test_a_copy_of_a_node_that_runs_is_not_started(hosts: list[Host]) -> None:
    one, two = hosts
    with pytest.raises(Conflict, match=one.address) as caught:
        await require_no_duplicate(one.telling, ONE, ("127.0.0.1:1", one.address))
    assert caught.value.code == "node.runs_elsewhere"
    await require_no_duplicate(one.telling, ONE, (two.address, "127.0.0.1:1"))
    await one.server.stop(0)
    await require_no_duplicate(one.telling, ONE, (one.address,))


async def test_where_a_node_was_is_remembered(hosts: list[Host], tmp_path: Path) -> None:
    one, _ = hosts
    assert one.whereabouts.previous_address == ""
    await one.whereabouts.save_changes()
    assert AddressTable(ONE, OsFiles(), tmp_path / "1.json", one.clock).previous_address == one.address


class Twins:
    """Node ONE as the peer, and two daemons of node TWO, of which `copy` has the higher incarnation."""

    async def start(self, world: World, root: Path) -> Twins:
        self.peer, self.original, self.copy = Host(world, 1, root), Host(world, 2, root), Host(world, 2, root / "copy")
        self.copy.clock.advance(1_000)
        for host in (self.peer, self.original, self.copy):
            await host.start()
        self.commit(self.original, self.peer, self.original, self.copy)
        self.peer.whereabouts.has_leader = lambda: True
        return self

    def commit(self, holder: Host, *known_to: Host) -> None:
        for host in known_to:
            host.whereabouts.hints.set_committed({ONE: self.peer.address, TWO: holder.address})

    async def announce(self, twin: Host, *, has_leader: bool = False) -> list[str]:
        """Runs a round of discovery. Returns the addresses for which the twin was told to stop."""
        self.peer.clock.advance(1)
        stops: list[str] = []
        finder = Finder(
            twin.whereabouts, twin.telling, seeds=(), has_leader=lambda: has_leader, on_excluded=stops.append
        )
        await finder.round()
        return stops

    @property
    def chosen(self) -> str | None:
        return self.peer.whereabouts.hints.address(TWO)


@pytest.fixture
async def twins(world: World, tmp_path: Path) -> Twins:
    return await Twins().start(world, tmp_path)


async def test_copy_is_told_to_stop_while_the_committed_address_answers(twins: Twins) -> None:
    assert await twins.original.telling.find_own_twin() == ""
    assert twins.peer.whereabouts.twins.list_recent() == []
    assert await twins.copy.telling.find_own_twin() == twins.original.address
    assert await twins.announce(twins.copy) == [twins.original.address]
    assert await twins.announce(twins.original) == []
    assert twins.chosen == twins.original.address
    assert twins.peer.whereabouts.twins.list_recent() == [TWO]


async def test_old_machine_is_told_to_stop_once_the_move_is_committed(twins: Twins) -> None:
    twins.commit(twins.copy, twins.peer, twins.copy)
    assert await twins.announce(twins.original) == [twins.copy.address]
    assert twins.chosen == twins.copy.address


async def test_moved_node_is_taken_at_once_when_its_old_machine_is_gone(twins: Twins) -> None:
    await twins.original.server.stop()
    assert await twins.copy.telling.find_own_twin() == ""
    assert await twins.announce(twins.copy) == []
    assert twins.chosen == twins.copy.address
    assert twins.peer.whereabouts.twins.list_recent() == []


@pytest.mark.parametrize("has_moved", [False, True])
async def test_twins_do_not_take_turns_while_there_is_no_leader(twins: Twins, has_moved: bool) -> None:
    twins.peer.whereabouts.has_leader = lambda: False
    if has_moved:  # the peer was down meanwhile, and has the old address
        twins.commit(twins.copy, twins.copy)
    for twin in (twins.copy, twins.original) * 3:
        assert await twins.announce(twin) == []
        assert twins.chosen == (twins.copy if has_moved else twins.original).address


async def test_daemon_that_the_leader_talks_to_ignores_a_peer_that_is_behind(twins: Twins) -> None:
    twins.commit(twins.copy, twins.copy)
    assert await twins.announce(twins.copy, has_leader=True) == []


async def test_peer_does_not_adopt_a_twin_that_it_calls(twins: Twins) -> None:
    reply = await twins.peer.telling.tell(twins.peer.own, TWO, twins.copy.address, seconds=SECONDS)
    assert reply.answered is None
