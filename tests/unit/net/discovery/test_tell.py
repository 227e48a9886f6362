"""The method between nodes, over real TLS: who speaks and who answers is proven by certificates."""

from __future__ import annotations

from pathlib import Path

import pytest

from dwd.base.errors import Busy, Conflict, InvalidArgument, PermissionDenied, Unavailable
from dwd.base.ids import NodeId
from dwd.net.discovery.core.hints import Hint
from dwd.net.discovery.duplicate_check import require_no_duplicate
from dwd.net.discovery.rpc.gossip import GrpcGossip
from dwd.net.discovery.table import AddressTable
from dwd.net.rpc.server import RpcServer
from dwd.runtime.os_files import OsFiles
from tests.support.fakes.manual_clock import ManualClock
from tests.unit.net.rpc.conftest import World, world

ONE, TWO, THREE = NodeId(1), NodeId(2), NodeId(3)
COMMITTED = {ONE: "one:1", TWO: "two:1", THREE: "three:1"}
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
    one.whereabouts.record_announcement(Hint(node=THREE, address="three:2", incarnation=7))
    told = await two.telling.tell(two.own, ONE, one.address, seconds=SECONDS)
    assert told.answered == one.own
    assert told.heard == (
        Hint(node=TWO, address=two.address, incarnation=two.own.incarnation),
        Hint(node=THREE, address="three:2", incarnation=7),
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
    assert one.whereabouts.hints.address(TWO) == "two:1"


async def test_a_node_speaks_for_itself_alone(hosts: list[Host]) -> None:
    """Whatever the message says: the certificate says whose address it is."""
    one, two = hosts
    forged = Hint(node=THREE, address="elsewhere:1", incarnation=9)
    await two.telling.tell(forged, ONE, one.address, seconds=SECONDS)
    assert one.whereabouts.hints.address(THREE) == "three:1"
    assert one.whereabouts.hints.address(TWO) == "elsewhere:1"


async def test_who_is_no_member_is_refused(world: World, hosts: list[Host]) -> None:
    one, two = hosts
    world.members.denied.add(f"node/{TWO:016x}")
    with pytest.raises(PermissionDenied):
        await two.telling.tell(two.own, ONE, one.address, seconds=SECONDS)
    assert one.whereabouts.hints.address(TWO) == "two:1"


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
