"""How long the groups that one node led are without a leader when it dies, of 10,000 groups that rest.

Real hosts run in virtual time on the simulator's network. Their logs and state machines are twins in memory. Only the
groups that the node leads are made, and only the nodes with a voter of one: the other groups keep their leaders. The
simulated time leaves out all work, so the processor time of a surviving node stands beside it.
"""

import asyncio
import time
from collections.abc import Callable, Mapping
from contextvars import copy_context
from dataclasses import replace
from pathlib import Path

from dwd.base.ids import GroupId, NodeId
from dwd.raft.core.types import Configuration
from dwd.raft.host.host import Host
from dwd.raft.options import HostOptions
from perf.cluster.scale.fleet import Fleet, spread
from perf.cluster.scale.table import Figures, How, Row
from tests.sim.network import Endpoint, Network, SimTransport
from tests.sim.work import SimLanes
from tests.support.fakes.dict_machine import DictDisk, DictMachine
from tests.support.fakes.memory_log import MemoryLogStore
from tests.support.fakes.virtual_time import LIFE, Life, SeededRng, VirtualClock, VirtualLoop, run_mortally

GROUPS = 10_000
DYING = NodeId(1)
OPTIONS = HostOptions(hibernate_seconds=0.5, machines_open_max=GROUPS)
EAGER = replace(OPTIONS, election_ticks=3, heartbeat_ticks=1)
"""The node that is to die stands first in all its groups."""
SYNC_SECONDS = 0.002
LOOK_SECONDS = 0.02
PATIENCE_SECONDS = 10.0

LED = Row("groups that the node led", How.COUNTED)
KILLED = Row("all lead again after its process died, s", How.SIMULATED)
SILENT = Row("all lead again after its machine fell silent, s", How.SIMULATED)
WORK = Row("processor of a surviving node meanwhile, s", How.TIMED)


def measure(fleet: Fleet) -> Figures:
    if fleet.size == 1:
        return {}
    led = {g: _ordered(c) for g, c in spread(fleet.nodes, GROUPS).items() if c.members[0].node == DYING}
    killed, work = run_mortally(_fail_over(fleet.directory, led, noticed=True))
    silent, more = run_mortally(_fail_over(fleet.directory, led, noticed=False))
    return {LED: len(led), KILLED: killed, SILENT: silent, WORK: max(work, more)}


def _ordered(configuration: Configuration) -> Configuration:
    return Configuration(members=tuple(sorted(configuration.members, key=lambda one: one.replica)))


async def _fail_over(directory: Path, led: Mapping[GroupId, Configuration], *, noticed: bool) -> tuple[float, float]:
    """Return the simulated seconds until every group has another leader, and a survivor's mean processor seconds."""
    loop = asyncio.get_running_loop()
    assert isinstance(loop, VirtualLoop)
    network, hosts = Network(loop, SeededRng(3)), dict[NodeId, Host]()
    for node in sorted({member.node for members in led.values() for member in members.members}):
        endpoint = network.endpoints[node] = Endpoint(node=node, life=Life(f"n{node}"), context=copy_context())
        endpoint.context.run(LIFE.set, endpoint.life)
        own = {group: members for group, members in led.items() if members.find_on_node(node)}
        hosts[node] = await loop.create_task(_start(directory, network, endpoint, own), context=endpoint.context)
    await _until(lambda: all(hosts[DYING].leads(group) and hosts[DYING].hibernates(group) for group in led))
    network.endpoints[DYING].life.over = True
    network.gone(network.endpoints[DYING], noticed=noticed)
    began, used, left = loop.time(), time.process_time(), set(led)

    def all_lead() -> bool:
        left.difference_update(
            [g for g in left if any(hosts[m.node].leads(g) for m in led[g].members if m.node != DYING)]
        )
        return not left

    await _until(all_lead)
    return loop.time() - began, (time.process_time() - used) / (len(hosts) - 1)


async def _start(
    directory: Path, network: Network, endpoint: Endpoint, groups: Mapping[GroupId, Configuration]
) -> Host:
    log = MemoryLogStore()
    host = Host(
        node=endpoint.node,
        log=log,
        transport=SimTransport(network, endpoint),
        machines=lambda _: DictMachine(DictDisk()),
        discard_machine=lambda _: None,
        snapshots=directory / f"snapshots-{endpoint.node}",
        lanes=SimLanes(lambda: 0.0),
        clock=VirtualClock(),
        rng=SeededRng(endpoint.node),
        options=EAGER if endpoint.node == DYING else OPTIONS,
        on_fatal=_fatal,
    )
    await host.start()
    for group, members in groups.items():
        await host.bootstrap(group, members)
    log.delay_seconds = SYNC_SECONDS
    return host


async def _until(condition: Callable[[], bool]) -> None:
    async with asyncio.timeout(PATIENCE_SECONDS):
        while not condition():  # noqa: ASYNC110 - many parties
            await asyncio.sleep(LOOK_SECONDS)


def _fatal(error: BaseException) -> None:
    raise error
