"""Lists, adds and scrubs the devices of all nodes over gRPC."""

from collections.abc import Collection, Mapping

from dwd.base.ids import DeviceId, NodeId, hex_id, parse_hex_id
from dwd.cluster.decommission.device_facts import NewDevice, ScrubProgress
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import Channels
from dwd.pb.admin.v1 import devices_pb2 as pb
from dwd.pb.admin.v1 import devices_pb2_grpc

LIST_SECONDS = 10.0
ORDER_SECONDS = 10.0
ADD_SECONDS = 20.0
SERVING = frozenset({"active", "draining", "read_only"})


class GrpcDeviceFleet:
    """The gRPC `DeviceFleet`, which sends scrub requests to nodes and reads progress through this node's own API."""

    def __init__(self, node: NodeId, channels: Channels) -> None:
        self._node = node
        self._channels = channels

    async def devices(self, order: str) -> Mapping[DeviceId, ScrubProgress]:
        """Fetches every device's progress on the scrub request with the ID `order`."""
        stub = devices_pb2_grpc.DevicesStub(self._channels.to(self._node))
        reply = await call(stub.ListDevices, pb.ListDevicesRequest(), seconds=LIST_SECONDS, mutation=False)
        return {DeviceId(parse_hex_id(device.id)): _decode_progress(device, order) for device in reply.devices}

    async def add_device(
        self, node: NodeId, path: str, *, replaces: DeviceId | None = None, dry_run: bool = False
    ) -> NewDevice:
        """Asks the node to check or add a directory."""
        stub = devices_pb2_grpc.DevicesStub(self._channels.to(node))
        request = pb.AddDeviceRequest(path=path, replaces=hex_id(replaces) if replaces else "", dry_run=dry_run)
        reply = await call(stub.AddDevice, request, seconds=ADD_SECONDS, mutation=False)
        device = DeviceId(parse_hex_id(reply.device)) if reply.device else None
        return NewDevice(path=reply.path, device=device, neighbors=tuple(reply.neighbors))

    async def order_scrub(
        self, node: NodeId, order: str, devices: Collection[DeviceId], *, full_speed: bool, cancel: bool = False
    ) -> None:
        """Asks the node to start or cancel a scrub of the devices."""
        stub = devices_pb2_grpc.DevicesStub(self._channels.to(node))
        request = pb.OrderScrubRequest(
            order=order, devices=[hex_id(device) for device in devices], full_speed=full_speed, cancel=cancel
        )
        await call(stub.OrderScrub, request, seconds=ORDER_SECONDS, mutation=True)


def _decode_progress(device: pb.Device, order: str) -> ScrubProgress:
    scrub = device.scrub
    finished = bool(order) and scrub.last_order == order
    return ScrubProgress(
        device=DeviceId(parse_hex_id(device.id)),
        node=NodeId(parse_hex_id(device.node)),
        answered=device.answered and device.state in SERVING,
        used_bytes=device.used_bytes,
        order=order if finished or scrub.order == order else "",
        done=finished,
        done_bytes=scrub.last_bytes if finished else scrub.done_bytes,
        total_bytes=scrub.last_bytes if finished else scrub.total_bytes,
        fragments=scrub.last_fragments if finished else scrub.fragments,
        found=scrub.last_found if finished else scrub.found,
    )
