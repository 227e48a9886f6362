"""A law of writing, whatever the cluster and whatever fails: what is acknowledged lies on devices of its own, survives
what it says, and says so.
"""

import asyncio
from collections.abc import Mapping
from enum import Enum
from typing import Any

import pytest
from hypothesis import Phase, assume, given, settings
from hypothesis import strategies as st

from dwd.base.blocks import Owner, StoredBlock
from dwd.base.errors import Busy, DeadlineExceeded, DwError, NoSpace, StorageFailed, Unavailable
from dwd.base.ids import DeviceId, NodeId
from dwd.base.policy import Policy
from dwd.blocks import latency
from dwd.blocks.devices.fragments import PutFragment
from dwd.blocks.expected_fragments import locate_fragments
from dwd.blocks.placement.core.choice import describe_shortfall, list_equivalent_profiles
from dwd.blocks.placement.core.domains import domains_of
from dwd.blocks.placement.core.profiles import Profile, parse_profile, parse_scheme
from dwd.blocks.placement.topology import DeviceHealth, DeviceView
from dwd.blocks.store import ErasureBlockStore
from dwd.runtime.clock import SystemClock
from tests.support.fakes.memory_blocks import MemoryTopology, NodeTopology, SeededRng
from tests.support.sampling import examples

OWNER = Owner(bucket="b", key="k")
PROFILES = ("none", "replica-2", "replica-3", "replica-5", "rs-2-1", "rs-2-2", "rs-3-2", "rs-4-2", "rs-6-3", "rs-2-4")


class State(Enum):
    """How a device meets a write."""

    WELL = "well"
    DOWN = "down"
    """And known to be."""
    DEAD = "dead"
    """Nobody knows yet."""
    FAILING = "failing"
    FULL = "full"
    SHUT = "shut"
    """Drains or is read-only."""
    SILENT = "silent"
    BUSY = "busy"


OUT_OF_REACH = {State.DOWN, State.DEAD, State.FAILING, State.SILENT}


class Devices:
    """`Fragments`: what devices in such states do."""

    def __init__(self, states: Mapping[DeviceId, State]) -> None:
        self.states = states
        self.held: set[tuple[DeviceId, bytes, int]] = set()

    async def put(self, fragment: PutFragment, *, deadline: float) -> None:
        del deadline
        match self.states[fragment.device]:
            case State.WELL:
                self.held.add((fragment.device, fragment.key.block, fragment.key.index))
            case State.FULL:
                raise NoSpace("blocks.device_full", "full")
            case State.BUSY:
                raise Busy("blocks.index_behind", "busy")
            case State.FAILING:
                raise StorageFailed("storage.failed", "EIO")
            case State.SILENT:
                await asyncio.get_running_loop().create_future()
            case State.DOWN | State.DEAD | State.SHUT:
                raise Unavailable("rpc.unavailable", "nobody there")

    cached = None  # these devices have no page cache

    def __getattr__(self, name: str) -> Any:
        raise AssertionError(f"a write does not call {name}")


@st.composite
def clusters(draw: st.DrawFn) -> tuple[MemoryTopology, dict[DeviceId, State]]:
    topology, states = MemoryTopology(), {}
    usual = st.one_of(st.just(State.WELL), st.sampled_from(State))
    for node in range(1, draw(st.integers(1, 9)) + 1):
        for number in range(draw(st.sampled_from([1, 1, 1, 2, 3]))):
            device = DeviceId(100 * node + number)
            states[device] = draw(usual)
            topology.views[device] = DeviceView(
                device=device, node=NodeId(node), zone="", rack="", weight=100, health=DeviceHealth.UP
            )
    topology.relayout()
    for device, state in states.items():
        if state is State.DOWN:
            topology.set_health(device, DeviceHealth.DOWN)
        topology.set_writable(device, state is not State.SHUT)
    return topology, states


async def write_some(
    topology: MemoryTopology, devices: Devices, policy: Policy, size: int
) -> list[StoredBlock | DwError]:
    clock = SystemClock()
    view = NodeTopology(topology, NodeId(1))
    store = ErasureBlockStore(topology=view, fragments=devices, clock=clock, rng=SeededRng(1))
    found: list[StoredBlock | DwError] = []
    try:
        for _ in range(2):
            try:
                deadline = clock.monotonic() + 2.0
                found.append(await store.write(bytes(size), policy=policy, owner=OWNER, deadline=deadline))
            except DwError as error:
                found.append(error)
    finally:
        await store.close()
    return found


@pytest.mark.slow
@settings(max_examples=examples(100), deadline=None, phases=[Phase.explicit, Phase.reuse, Phase.generate])
@given(
    cluster=clusters(),
    name=st.sampled_from(PROFILES),
    allow_fallback=st.booleans(),
    small=st.booleans(),
)
def test_what_is_acknowledged_lies_apart_and_says_what_it_survives(
    cluster: tuple[MemoryTopology, dict[DeviceId, State]], name: str, allow_fallback: bool, small: bool
) -> None:
    topology, states = cluster
    assume(sum(state is State.SILENT for state in states.values()) <= 1)  # each is waited for
    devices = Devices(states)
    policy = Policy(profile=name, allow_fallback=allow_fallback)
    before = latency.WRITE_SLOW_SECONDS_MIN, latency.WRITE_SLOW_SECONDS_MAX
    latency.WRITE_SLOW_SECONDS_MIN = latency.WRITE_SLOW_SECONDS_MAX = 0.02
    try:
        found = asyncio.run(write_some(topology, devices, policy, 1_000 if small else 140_000))
    finally:
        latency.WRITE_SLOW_SECONDS_MIN, latency.WRITE_SLOW_SECONDS_MAX = before
    wanted = parse_profile(name)
    for stored in found:
        if isinstance(stored, StoredBlock):
            check_stored(topology, devices, stored, wanted.parity, allow_fallback=allow_fallback)
        else:
            assert stored.retryable, stored
            check_refused(topology, states, stored, name)


def check_stored(
    topology: MemoryTopology, devices: Devices, stored: StoredBlock, promised: int, *, allow_fallback: bool
) -> None:
    scheme = parse_scheme(stored.profile)
    places = locate_fragments(NodeTopology(topology, NodeId(1)), stored)
    assert len(set(places.values())) == len(places) == scheme.fragments - len(stored.missing), "one fragment a device"
    assert {(device, bytes(stored.block), index) for index, device in places.items()} <= devices.held
    survived = scheme.parity - len(stored.missing)
    assert survived >= min(1, promised)
    away = sum(state in OUT_OF_REACH for state in devices.states.values())
    assert len(stored.missing) <= away, "only what could not be reached is left out"
    if not allow_fallback:
        assert scheme.parity >= promised, "nothing weaker where nobody allowed it"
    if survived < promised:
        assert stored.lacks_target_redundancy, "less than promised is said in the row"


def falls_with_a_node(scheme: Profile, nodes: int, well: int) -> bool:
    """Whether a block on the nodes that are well goes with one of them, while on all nodes it would not."""
    return -(-scheme.fragments // nodes) <= scheme.parity < -(-scheme.fragments // well)


def check_refused(topology: MemoryTopology, states: Mapping[DeviceId, State], error: DwError, name: str) -> None:
    """It was not refused for nothing: the devices that are well could not hold the profile, nor what stands in."""
    if error.code == "blocks.index_behind" or (isinstance(error, DeadlineExceeded) and State.SILENT in states.values()):
        return  # who is busy says so; where less than half of a block lands the rest is waited for
    well = domains_of((v.zone, v.node) for d, v in topology.views.items() if states[d] is State.WELL)
    profile = parse_profile(name)
    if State.BUSY not in states.values():
        nodes = {view.node for view in topology.views.values()}
        assert all(
            describe_shortfall(one, well) or falls_with_a_node(one, len(nodes), well.nodes)
            for one in (profile, *list_equivalent_profiles(profile))
        ), error
    assert (State.FULL in states.values()) or not isinstance(error, NoSpace)
