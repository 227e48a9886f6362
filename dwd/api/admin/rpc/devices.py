"""The Devices service, which lists the cluster's storage devices and controls their scrubbing.

Each node reports its own devices. For an unreachable node, the service shows what the control Raft group has stored
about the node's devices.
"""

from functools import partial

from dwd.api.admin.context import AdminContext, DeviceReport
from dwd.api.admin.rpc.base import Context, Servicer, call_nodes
from dwd.api.admin.rpc.device_state import describe_device_state, full_since_unix_ms
from dwd.api.admin.settings.changes import change, parse_edit
from dwd.base.daily_window import ALWAYS, format_daily_window
from dwd.base.ids import DeviceId, NodeId, hex_id, parse_hex_id
from dwd.base.units import DAY_SECONDS
from dwd.blocks.devices.core.scrub_schedule import PERIOD_DAYS, Schedule, ScrubState
from dwd.meta.core.control.queries import Topology
from dwd.meta.core.control.rows import DeviceRow, DeviceState
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import devices_pb2 as pb
from dwd.pb.admin.v1 import devices_pb2_grpc


class DevicesServicer(Servicer, devices_pb2_grpc.DevicesServicer):
    async def ListDevices(self, request: pb.ListDevicesRequest, context: Context) -> pb.ListDevicesReply:
        if request.local:
            return await _list_local_devices(self._context)
        return await list_devices(self._context)

    async def SetScrubPeriod(self, request: pb.SetScrubPeriodRequest, context: Context) -> pb.SetScrubPeriodReply:
        requested = parse_edit(PERIOD_DAYS, str(request.days) if request.days else None, code="scrub.bad_period")
        await change(self._context, [requested], by=str(peer_of(context)))
        return pb.SetScrubPeriodReply(days=PERIOD_DAYS.effective_value(self._context.meta.view.topology()))

    async def OrderScrub(self, request: pb.OrderScrubRequest, context: Context) -> pb.ListDevicesReply:
        """Requests or cancels a scrub of this node's devices, and lists those devices."""
        scrub = self._context.scrub
        if request.cancel:
            await scrub.drop_order(request.order)
        else:
            devices = [DeviceId(parse_hex_id(text)) for text in request.devices]
            await scrub.order(request.order, devices, full_speed=request.full_speed)
        return await _list_local_devices(self._context)


async def _list_local_devices(context: AdminContext) -> pb.ListDevicesReply:
    topology, period = context.meta.view.topology(), context.scrub.period_days
    reply = pb.ListDevicesReply(scrub_period_days=period)
    states, now_ms = context.scrub.states(), context.clock.unix_ms()
    for report in await context.blocks.devices():
        row = topology.device(report.device)
        if row is not None and row.node == context.node:
            info = _describe_device(topology, row, report, now_ms)
            if report.device in states:
                info.scrub.CopyFrom(_describe_scrub(*states[report.device], period, now_ms))
            reply.devices.append(info)
    local_node = topology.node(context.node)
    name = local_node.name if local_node is not None else hex_id(context.node)
    for path, reason in context.blocks.list_unused_directories().items():
        reply.unused.append(pb.UnusedDirectory(node_name=name, path=path, reason=reason))
    for row in topology.devices:
        status = context.latencies.standing(row.device)
        # On an idle node a breaker stays open after its trial is due, although it no longer holds anything back.
        if not context.latencies.is_usable(row.device) or status.sluggish:
            avoidance = pb.Avoidance(device=hex_id(row.device), breaker=status.breaker.value, sluggish=status.sluggish)
            avoidance.node_name = name
            reply.avoided.append(avoidance)
    return reply


async def list_devices(context: AdminContext) -> pb.ListDevicesReply:
    """Lists the cluster's devices, sorted by node name and path."""
    topology, request = context.meta.view.topology(), pb.ListDevicesRequest(local=True)
    replies: dict[NodeId, pb.ListDevicesReply] = await call_nodes(
        context, lambda to: devices_pb2_grpc.DevicesStub(to).ListDevices, request, partial(_list_local_devices, context)
    )
    reported = {device.id: device for reply in replies.values() for device in reply.devices}
    devices = [reported.get(hex_id(row.device)) or _describe_device(topology, row, None) for row in topology.devices]
    for device in devices:
        for reply in replies.values():
            device.avoided.extend(avoidance for avoidance in reply.avoided if avoidance.device == device.id)
    devices.sort(key=lambda device: (device.node_name, device.path, device.id))
    unused = [directory for reply in replies.values() for directory in reply.unused]
    return pb.ListDevicesReply(devices=devices, unused=unused, scrub_period_days=context.scrub.period_days)


def _describe_device(topology: Topology, row: DeviceRow, report: DeviceReport | None, now_ms: int = 0) -> pb.Device:
    node = topology.node(row.node)
    info = pb.Device(
        id=hex_id(row.device),
        node=hex_id(row.node),
        node_name=node.name if node is not None else "",
        state=row.state.name.lower(),
        weight=row.weight,
        zone=row.zone or (node.domain.zone if node is not None else ""),
        rack=row.rack or (node.domain.rack if node is not None else ""),
        reason=row.reason,
        draining=row.draining,
        answered=report is not None,
    )
    final = row.state in {DeviceState.LOST, DeviceState.RETIRED}
    if report is None:
        if not final and row.state is not DeviceState.FAILED:
            info.state = "unreachable"
        return info
    info.path, info.used_bytes, info.free_bytes, info.total_bytes = report.path, report.used, report.free, report.total
    info.reserve_bytes, info.fragments, info.errors = report.reserve, report.fragments, report.errors
    state, reason = describe_device_state(report)
    if not final and reason:
        info.state, info.reason, info.missing = state, reason, report.missing
        info.full_since_unix_ms = full_since_unix_ms(report, now_ms)
    return info


def _describe_scrub(state: ScrubState, rate: float, days: float, now_ms: int) -> pb.Scrub:
    current, last = state.current, state.last
    info = pb.Scrub(number=current.number, running=current.running, began_unix_ms=current.began_ms)
    info.done_bytes, info.total_bytes = current.done_bytes, current.total_bytes
    info.fragments, info.found = current.fragments, current.found
    info.order, info.full_speed, info.bytes_per_second = current.order, current.full_speed, rate
    info.last_ended_unix_ms, info.last_bytes = last.ended_ms, last.done_bytes
    info.last_fragments, info.last_found, info.last_order = last.fragments, last.found, last.order
    schedule = state.schedule or Schedule(period_days=days)
    info.period_days, info.rotating = schedule.period_days, schedule.is_rotating
    info.window = "" if schedule.window == ALWAYS else format_daily_window(schedule.window)
    left = max(0, current.total_bytes - current.done_bytes)
    if current.running and not current.order and schedule.is_rotating:
        opens_seconds = schedule.window.seconds_until_open(now_ms)
        closed_seconds = left / schedule.rate // schedule.window.seconds * (DAY_SECONDS - schedule.window.seconds)
        info.ends_unix_ms = now_ms + int(1000 * (opens_seconds + left / schedule.rate + closed_seconds))
    elif current.running and not current.order:
        info.ends_unix_ms = max(now_ms, current.began_ms + int(days * DAY_SECONDS * 1000))
    elif current.running and rate:
        info.ends_unix_ms = now_ms + int(1000 * left / rate)
    return info
