"""Collects the cluster state from which node jobs are planned."""

import asyncio
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from functools import partial
from typing import Protocol

from dwd.base.clock import Clock
from dwd.base.errors import Unavailable
from dwd.base.ids import DeviceId, NodeId
from dwd.base.policy import Goal, Policy
from dwd.blocks.healing.core.repair_time import (
    describe_move_time,
    estimate_move_seconds,
)
from dwd.blocks.healing.drain_progress import Remaining, count_remaining_blocks
from dwd.blocks.pins.messages import AskPins
from dwd.blocks.placement.core.layout import Layout
from dwd.blocks.placement.core.movement import Load, Movement
from dwd.blocks.placement.goals import group_buckets_by_policy
from dwd.blocks.placement.policies import predict_drain_conversions
from dwd.blocks.placement.stored import read_profile_usage
from dwd.blocks.placement.topology import Topology
from dwd.cluster.decommission.arguments import Details
from dwd.cluster.decommission.core.departure import Departure, Forecast, plan_departure
from dwd.cluster.decommission.core.facts import Facts, GroupFacts, Space
from dwd.cluster.decommission.core.hardware import describe_hardware, list_unreadable_devices
from dwd.cluster.decommission.core.node_reports import NodeReports
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import NodeRow
from dwd.meta.jobs.kinds import RunningJob
from dwd.meta.view import ControlView

ASK_SECONDS = 20.0
ELECTION_SECONDS = 3.0
ELECTION_POLL_SECONDS = 0.25


class Fleet(Protocol):
    """Queries the state of all nodes. Nodes that do not respond are omitted. Methods may raise RPC errors."""

    async def groups(self) -> tuple[GroupFacts, ...]:
        """Fetches every expected Raft group as its leader sees it.

        A group that no node reported is returned without a leader or members.
        """
        ...

    async def spaces(self) -> Mapping[DeviceId, Space]:
        """Fetches the free, used and total space of each device."""
        ...

    async def reports(self) -> NodeReports:
        """Fetches what the survival model needs to know of each node."""
        ...

    async def troubles(self) -> tuple[str, ...]:
        """Returns the reasons why the cluster is unhealthy. The result is empty if it is healthy."""
        ...


class Survey:
    """Gives jobs read-only access to the cluster's Raft groups, devices and data layout."""

    ask_pins: AskPins | None = None
    """A callback that asks all nodes which blocks their downloads still need. It is None until the daemon sets it."""
    forecast: Forecast | None = None
    """The survival model's forecast for the plans of departures. It is None until the daemon sets it."""
    before_removal: Callable[[RunningJob, Details], Awaitable[None]] | None = None
    """A callback that a job awaits before it removes a node, whose certificate is rejected from then on."""

    def __init__(self, *, meta: MetaClient, topology: Topology, fleet: Fleet, clock: Clock) -> None:
        self.meta = meta
        self.topology = topology
        self.fleet = fleet
        self.clock = clock

    async def departure(self, node: NodeRow, *, dead: bool, successor: NodeRow | None = None) -> Departure:
        """Predicts the effects of the node leaving now. Raises Unavailable or DeadlineExceeded."""
        facts = await self.collect_facts(node.node)
        return await self.aside(
            partial(plan_departure, facts, node, dead=dead, successor=successor, forecast=self.forecast)
        )

    async def aside[T](self, work: Callable[[], T]) -> T:
        """Runs a long computation off the event loop."""
        return await asyncio.to_thread(work)

    async def read_stable_groups(self) -> tuple[GroupFacts, ...]:
        """Returns the groups, after waiting briefly for elections to finish.

        A drain itself causes leader changes, so a moment without a leader is no reason to refuse a job.
        """
        deadline = self.clock.monotonic() + ELECTION_SECONDS
        while True:
            groups = await self.fleet.groups()
            if all(group.leader for group in groups) or self.clock.monotonic() >= deadline:
                return groups
            await asyncio.sleep(ELECTION_POLL_SECONDS)

    async def collect_facts(self, node: NodeId) -> Facts:
        held = await self.remaining(node)
        groups, spaces = await asyncio.gather(self.read_stable_groups(), self.fleet.spaces())
        layout, policies = self.layout(), self.policies()
        return Facts(
            topology=self.meta.view.topology(),
            devices=tuple(self.topology.devices().values()),
            layout=layout,
            groups=groups,
            spaces=spaces,
            loads=await self._read_profile_usage(layout) if layout is not None else (),
            held_blocks=held.blocks,
            held_bytes=held.bytes,
            goals={policy: bucket for policy, bucket in policies.items() if policy.goal is not Goal.NONE},
            policies=policies,
        )

    def policies(self) -> dict[Policy, str]:
        return policies_in_use(self.meta.view)

    def list_buckets_by_policy(self) -> dict[Policy, list[str]]:
        """Returns the names of the buckets that use each redundancy policy."""
        return {policy: list(names) for policy, names in group_buckets_by_policy(self.meta.view).items()}

    def devices(self, node: NodeId) -> tuple[DeviceId, ...]:
        """Returns all of the node's devices, including lost and retired ones."""
        return tuple(row.device for row in self.meta.view.topology().devices if row.node == node)

    async def remaining(self, node: NodeId) -> Remaining:
        """Returns how much data the metadata still places on the node's devices."""
        devices = self.devices(node)
        if not devices:
            return Remaining()
        return await count_remaining_blocks(
            self.meta, self.topology, devices, deadline=self.clock.monotonic() + ASK_SECONDS
        )

    def layout(self) -> Layout | None:
        """Returns the newest layout, or None if there is none yet."""
        try:
            return self.topology.layout()
        except Unavailable:
            return None

    async def predict_loads(self, present: Layout, after: Layout) -> tuple[Load, ...]:
        """Returns how much data is stored with each redundancy profile (a replication or erasure-coding scheme).

        The result also says which data must be converted to another profile to fit the layout `after`.
        """
        return predict_drain_conversions(await self._read_profile_usage(present), after)

    async def describe_duration(
        self, movement: Movement, loads: Sequence[Load], *, lost: Collection[DeviceId] = ()
    ) -> tuple[str, ...]:
        """Returns a plan's line about the time for `movement`, if anything moves. `lost` devices cannot be read."""
        hardware = describe_hardware(self.meta.view.topology(), await self.fleet.spaces())
        dead = list_unreadable_devices(self.topology.devices().values()).union(lost)
        seconds = await self.aside(partial(estimate_move_seconds, movement, loads, hardware, dead=dead))
        return (describe_move_time(seconds),) if seconds else ()

    async def _read_profile_usage(self, layout: Layout) -> tuple[Load, ...]:
        """Reads how much data is stored with each redundancy profile. Omits profiles that store no data."""
        deadline = self.clock.monotonic() + ASK_SECONDS
        return tuple(load for load in await read_profile_usage(self.meta, layout, deadline=deadline) if load.data_bytes)


def policies_in_use(view: ControlView) -> dict[Policy, str]:
    """Maps each redundancy policy in use to the name of the first bucket that uses it."""
    return {policy: names[0] for policy, names in group_buckets_by_policy(view).items()}
