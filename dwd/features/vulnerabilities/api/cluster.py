"""Collects the software components and vulnerability scans of all nodes, for the admin service "Advisories".

The scan result of an unreachable node is reported as unknown.
"""

import asyncio
from collections import defaultdict
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any

import grpc

from dwd.base.clock import Clock
from dwd.base.errors import DwError
from dwd.base.frozen import frozen
from dwd.base.ids import NodeId
from dwd.base.json_form import to_json
from dwd.base.units import natural_sort_key
from dwd.features.vulnerabilities.api.messages import component_message, decode_component, decode_scans, scans_message
from dwd.features.vulnerabilities.core.values import Component, NodeScan, ScanOutcome, merge_components
from dwd.features.vulnerabilities.local_scan import LocalScan
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import Channels
from dwd.pb.admin.v1 import advisories_pb2 as pb
from dwd.pb.admin.v1 import advisories_pb2_grpc
from dwd.pb.admin.v1.advisories_pb2_grpc import AdvisoriesStub
from dwd.runtime import lazy
from dwd.runtime.concurrency import for_each_concurrent

if TYPE_CHECKING:
    from dwd.pb.admin.v1.advisories_pb2_grpc import AdvisoriesAsyncStub

ASK_SECONDS = 15.0
"""The timeout for querying all nodes together. It includes time for each to list its packages on first use."""
NODES_AT_ONCE = 64
Context = grpc.aio.ServicerContext[Any, Any]


@frozen
class Inventory:
    """The cluster's components, with node names as their `places`. `gaps` lists the nodes that did not report."""

    components: tuple[Component, ...]
    gaps: tuple[str, ...]


@frozen
class _Evidence:
    nodes: tuple[NodeScan, ...]


class ClusterScans:
    """Queries all nodes, without raising if another node fails. `others` returns the names of the other nodes."""

    def __init__(
        self, own: LocalScan, *, others: Callable[[], Mapping[NodeId, str]], channels: Channels, clock: Clock
    ) -> None:
        self.own = own
        self._others, self._channels, self._clock = others, channels, clock

    async def collect_inventory(self) -> Inventory:
        nodes_by_reply: dict[bytes, list[str]] = defaultdict(list)  # most nodes say the same, and it is kept once

        async def fetch_inventory(stub: AdvisoriesAsyncStub, name: str, seconds: float) -> None:
            reply = await call(stub.GetInventory, pb.GetInventoryRequest(local=True), seconds=seconds, mutation=False)
            nodes_by_reply[reply.SerializeToString()].append(name)

        silent = await self._query_other_nodes(fetch_inventory)
        local = [replace(component, places=(self.own.node,)) for component in await self.own.components()]
        gaps = tuple(
            f"{name} did not report its components: {silent[name]}" for name in sorted(silent, key=natural_sort_key)
        )
        return Inventory(components=await asyncio.to_thread(_merge_inventories, local, nodes_by_reply), gaps=gaps)

    async def collect_last_scans(self) -> tuple[NodeScan, ...]:
        scans = [self.own.last_scan()]

        async def fetch_scans(stub: AdvisoriesAsyncStub, _name: str, seconds: float) -> None:
            reply = await call(stub.ListScans, pb.ListScansRequest(local=True), seconds=seconds, mutation=False)
            scans.extend(decode_scans(reply))

        silent = await self._query_other_nodes(fetch_scans)
        scans += [NodeScan(node=name, verdict=ScanOutcome.UNKNOWN, doubts=(why,)) for name, why in silent.items()]
        return tuple(sorted(scans, key=lambda scan: natural_sort_key(scan.node)))

    async def collect_sbom_and_scans(self) -> dict[str, bytes]:
        """Returns the SBOM of the cluster and the last scans of its nodes, as JSON files keyed by file name."""
        inventory, scans = await asyncio.gather(self.collect_inventory(), self.collect_last_scans())
        sbom, now = await lazy.load("dwd.features.vulnerabilities.core.sbom:sbom"), self._clock.unix_ms()
        return {
            "sbom.cdx.json": await asyncio.to_thread(sbom, inventory.components, now_unix_ms=now, gaps=inventory.gaps),
            "scans.json": await asyncio.to_thread(to_json, _Evidence(nodes=scans)),
        }

    async def _query_other_nodes(
        self, ask: Callable[[AdvisoriesAsyncStub, str, float], Awaitable[None]]
    ) -> dict[str, str]:
        """Calls `ask` for every other node. Returns the reason for each node that did not answer, by node name."""
        others, silent, deadline = self._others(), {}, self._clock.monotonic() + ASK_SECONDS

        async def ask_node(node: NodeId) -> None:
            try:
                seconds = max(0.001, deadline - self._clock.monotonic())
                await ask(AdvisoriesStub(self._channels.to(node)), others[node], seconds)
            except DwError:
                silent[others[node]] = "the node is unreachable"

        await for_each_concurrent(others, ask_node, at_once=min(NODES_AT_ONCE, len(others)))
        return silent


class AdvisoriesServicer(advisories_pb2_grpc.AdvisoriesServicer):
    def __init__(self, scans: ClusterScans) -> None:
        self._scans = scans

    async def GetInventory(self, request: pb.GetInventoryRequest, context: Context) -> pb.Inventory:
        scans = self._scans
        inventory = (
            Inventory(components=await scans.own.components(), gaps=())
            if request.local
            else await scans.collect_inventory()
        )
        components = await asyncio.to_thread(
            lambda: [component_message(component) for component in inventory.components]
        )
        return pb.Inventory(components=components, gaps=inventory.gaps)

    async def ListScans(self, request: pb.ListScansRequest, context: Context) -> pb.ListScansReply:
        scans = (self._scans.own.last_scan(),) if request.local else await self._scans.collect_last_scans()
        return await asyncio.to_thread(scans_message, scans)


def _merge_inventories(local: list[Component], nodes_by_reply: Mapping[bytes, list[str]]) -> tuple[Component, ...]:
    reply = (
        (component, names)
        for encoded, names in nodes_by_reply.items()
        for component in pb.Inventory.FromString(encoded).components
    )
    components = merge_components(
        [*local, *(replace(decode_component(component), places=tuple(names)) for component, names in reply)]
    )
    return tuple(
        replace(component, places=tuple(sorted(component.places, key=natural_sort_key))) for component in components
    )
