"""Rebuilds fragments inside the process of the target device. It fetches the source fragments directly.

Invariant: a rebuild never relies on a view of the cluster from an earlier request. Each request includes the devices,
their addresses and the node's certificate. Only layouts (placement tables) are cached, and those never change.
"""

from collections.abc import Awaitable, Callable, Mapping
from socket import socket

from dwd.base.balance import Balancer
from dwd.base.clock import Clock
from dwd.base.errors import InvariantViolation, NotFound
from dwd.base.ids import DeviceId, LayoutEpoch, NodeId, hex_id
from dwd.base.json_form import from_json, to_json
from dwd.base.policy import Goal
from dwd.base.units import MIB
from dwd.blocks.devices.fragments import FragmentRouter, Fragments, NodeFragments, Purpose
from dwd.blocks.healing.rebuild import Rebuilder
from dwd.blocks.healing.rebuild_messages import RebuildOrder
from dwd.blocks.latency import UnhedgedLatencies
from dwd.blocks.placement.core.layout import Layout, decode_layout
from dwd.blocks.placement.topology import DeviceView, Topology
from dwd.blocks.reader import BlockReader
from dwd.blocks.reports import Reports
from dwd.blocks.rpc.client import RemoteFragments
from dwd.net.rpc.channels import Channels
from dwd.node.device_processes.rebuild_calls import RebuildCall, RebuildReply
from dwd.node.gateway_workers.local_socket import LocalDialer
from dwd.node.processes.calls import CALL_SECONDS, log_if_bug
from dwd.runtime.budget import ByteBudget
from dwd.runtime.clock import SystemRng
from dwd.runtime.tasks import Tasks

MEMORY_BYTES_MAX = 48 * MIB
"""The memory limit for fragments, shared by the rebuilds in one process. Urgent ones have half as much again."""
LAYOUTS_MAX = 32
REPORTS_MAX = 200
"""The most bad fragments that one reply reports. This limits the reply's size."""

FetchLayout = Callable[[LayoutEpoch], Awaitable[bytes]]
"""Returns an encoded layout, or empty bytes if the daemon does not know it."""


class RebuildSession:
    """Runs rebuilds, and keeps their connections open until `close`.

    `siblings` is the socket for reaching the node's other devices.
    """

    def __init__(
        self, first_call: bytes, device: DeviceId, local: Fragments, siblings: socket, fetch: FetchLayout, clock: Clock
    ) -> None:
        call = from_json(RebuildCall, first_call)
        options, self._clock = call.options, clock
        self._cluster, self._reports, self._silent = _ClusterView(options.node, fetch), Reports(), set[NodeId]()
        self._tasks = Tasks("rebuild", log_if_bug)
        self._channels = Channels(
            call.credential, self._cluster, on_silence=lambda node, _: self._silent.add(node), only_data=True
        )
        dialer = LocalDialer(self._channels, options.bulk, options.node, siblings)
        # Asking for the process of a device is harmless on a node that has none, and its greeting corrects this.
        dialer.has_parts.update(call.addresses)
        self._remote = RemoteFragments(self._channels, clock, dialer)
        router = _DeviceRouter(device, self._cluster, local, self._remote)
        readers = {
            purpose: BlockReader(
                topology=self._cluster,
                fragments=router,
                latencies=UnhedgedLatencies(clock),
                reports=self._reports,
                tasks=self._tasks,
                clock=clock,
                balancer=Balancer(options.read_balance, SystemRng()),
                purpose=purpose,
            )
            for purpose in (Purpose.REPAIR, Purpose.URGENT)
        }
        self._rebuilder = Rebuilder(
            topology=self._cluster,
            fragments=router,
            readers=readers,
            memory=ByteBudget(clock, MEMORY_BYTES_MAX, name="blocks being repaired"),
            clock=clock,
            at_once=options.concurrent_blocks,
        )

    async def rebuild(self, encoded_call: bytes) -> bytes:
        """Answers a `RebuildCall` with a `RebuildReply`, both as JSON. Raises as `Rebuilder.rebuild`."""
        call = from_json(RebuildCall, encoded_call)
        deadline = self._clock.monotonic() + call.seconds
        if call.credential != self._channels.credential:
            self._channels.renew(call.credential, leave_seconds=CALL_SECONDS)
        for node, _ in self._cluster.addresses.items() - call.addresses.items():
            self._channels.forget(node)
        self._cluster.update(call)
        await self._cluster.load_layouts(call.order)
        report = await self._rebuilder.rebuild(call.order, deadline=deadline)
        silent, self._silent = frozenset(self._silent), set()
        return to_json(RebuildReply(report=report, bad_fragments=self._reports.take(REPORTS_MAX), silent_nodes=silent))

    async def close(self) -> None:
        await self._tasks.close()
        await self._remote.close()
        await self._channels.close()


class _ClusterView:
    """The device process's view of the cluster. Implements `Directory` and the lookup methods of `Topology`."""

    def __init__(self, node: NodeId, fetch: FetchLayout) -> None:
        self.local_node, self._fetch = node, fetch
        self.addresses: dict[NodeId, str] = {}
        self._devices: dict[DeviceId, DeviceView] = {}
        self._layouts: dict[LayoutEpoch, Layout] = {}
        """The cached layouts, least recently used first."""

    def update(self, call: RebuildCall) -> None:
        self.addresses, self._devices = call.addresses, {view.device: view for view in call.devices}

    async def load_layouts(self, order: RebuildOrder) -> None:
        epochs = {order.layout_epoch, *(block.owned.stored.layout_epoch for block in order.blocks)}
        for epoch in epochs:
            if epoch in self._layouts:
                self._layouts[epoch] = self._layouts.pop(epoch)
            elif encoded := await self._fetch(epoch):
                self._layouts[epoch] = decode_layout(encoded)
        for epoch in set(list(self._layouts)[:-LAYOUTS_MAX]) - epochs:
            del self._layouts[epoch]

    def address(self, node_id: NodeId) -> str:
        if node_id not in self.addresses:
            raise NotFound("node.unknown", f"the address of node {hex_id(node_id)} is unknown")
        return self.addresses[node_id]

    def devices(self) -> Mapping[DeviceId, DeviceView]:
        return self._devices

    def layout_of(self, epoch: LayoutEpoch) -> Layout | None:
        return self._layouts.get(epoch)

    def layout(self) -> Layout:
        """Always raises InvariantViolation, because only a shard's leader chooses the layout."""
        raise InvariantViolation("only a shard's leader chooses the layout of a rebuild")

    def goal(self, bucket: str) -> Goal:
        """Always raises InvariantViolation, because only a shard's leader places fragments."""
        raise InvariantViolation("only a shard's leader places fragments", bucket=bucket)


class _DeviceRouter(FragmentRouter):
    """A router that treats only this process's own device as local."""

    def __init__(self, device: DeviceId, topology: Topology, local: Fragments, remote: NodeFragments) -> None:
        super().__init__(topology, local, remote)
        self._device = device

    def _node(self, device: DeviceId) -> NodeId | None:
        """Returns the node to call for the device, or None for this process's own device."""
        return None if device == self._device else super()._node(device) or self._topology.local_node
