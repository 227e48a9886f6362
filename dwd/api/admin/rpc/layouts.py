"""The Layouts service, which shows, plans and applies layouts. A layout is the map that assigns blocks to devices.

The service converts gRPC messages, and delegates the work to `dwd.api.admin.layouts`.
"""

from collections.abc import Mapping

from dwd.api.admin import layouts
from dwd.api.admin.context import AdminContext
from dwd.api.admin.rpc.base import Context, Servicer
from dwd.api.admin.settings.changes import change, parse_edit
from dwd.base.errors import InvalidArgument
from dwd.base.ids import DeviceId, LayoutEpoch, NodeId, hex_id, stamp_ms
from dwd.blocks.placement.core.layout import Layout, LayoutDevice
from dwd.blocks.placement.core.members import AddedNode, WhatIf
from dwd.blocks.placement.core.movement import Losses, Survival
from dwd.blocks.placement.settings import AUTOMATIC_LAYOUT
from dwd.blocks.placement.topology import DeviceHealth, DeviceView
from dwd.meta.core.control.commands import DropStagedLayout
from dwd.meta.core.control.lookup import resolve_device, resolve_node
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import layout_pb2 as pb
from dwd.pb.admin.v1 import layout_pb2_grpc


class LayoutsServicer(Servicer, layout_pb2_grpc.LayoutsServicer):
    async def ShowLayout(self, request: pb.ShowLayoutRequest, context: Context) -> pb.LayoutView:
        return await _describe_layout(self._context, request.profile)

    async def PlanLayout(self, request: pb.PlanLayoutRequest, context: Context) -> pb.LayoutPlan:
        if request.revert:
            planned = await layouts.plan_revert(
                self._context, LayoutEpoch(request.revert_epoch), dry_run=request.dry_run
            )
        else:
            planned = await layouts.plan(self._context, _parse_what_if(self._context, request))
        return _describe_plan(self._context, planned)

    async def ApplyLayout(self, request: pb.ApplyLayoutRequest, context: Context) -> pb.LayoutPlan:
        try:
            digest = bytes.fromhex(request.hash)
        except ValueError:
            raise InvalidArgument("layout.bad_hash", "the plan hash must be hexadecimal") from None
        reply = _describe_plan(self._context, await layouts.apply(self._context, digest, force=request.force))
        reply.applied = True
        return reply

    async def DropStagedLayout(self, request: pb.DropStagedLayoutRequest, context: Context) -> pb.DropStagedLayoutReply:
        receipt = await self._context.meta.control(DropStagedLayout(), deadline=self._context.deadline())
        return pb.DropStagedLayoutReply(existed=receipt.existed)

    async def SetLayoutAutomatic(
        self, request: pb.SetLayoutAutomaticRequest, context: Context
    ) -> pb.SetLayoutAutomaticReply:
        requested = parse_edit(AUTOMATIC_LAYOUT, None if request.automatic else "off")
        await change(self._context, [requested], by=str(peer_of(context)))
        return pb.SetLayoutAutomaticReply(automatic=request.automatic)


def _parse_what_if(context: AdminContext, request: pb.PlanLayoutRequest) -> WhatIf:
    topology = context.meta.view.topology()
    return WhatIf(
        added=tuple(
            AddedNode(name=n.name, zone=n.zone, rack=n.rack, weight=n.weight, devices=n.devices or 1)
            for n in request.add_nodes
        ),
        removed_nodes=frozenset(resolve_node(topology, name).node for name in request.remove_nodes),
        removed_devices=frozenset(resolve_device(topology, text).device for text in request.remove_devices),
        weights={resolve_device(topology, w.device).device: w.weight for w in request.weights},
    )


async def _describe_layout(context: AdminContext, profile_name: str) -> pb.LayoutView:
    topology, layout = context.meta.view.topology(), layouts.get_current_layout(context)
    view = pb.LayoutView(automatic=AUTOMATIC_LAYOUT.effective_value(topology))
    if topology.staged_layout is not None:
        staged = topology.staged_layout
        view.staged.epoch, view.staged.staged_unix_ms = staged.epoch, stamp_ms(staged.staged)
        view.staged.hash = layouts.hash_layout(staged.layout).hex()
    if layout is None:
        return view
    profile = layouts.choose_display_profile(context, profile_name, layout)
    view.epoch, view.partitions, view.width = layout.epoch, layout.partitions, layout.width
    view.profile, view.fragments = profile.scheme, profile.fragments
    view.bytes = len(topology.layouts[-1].layout)
    _add_devices(view, context, layout)
    used, complete = await layouts.count_blocks_by_epoch(context)
    for row in reversed(topology.layouts):
        older = context.topology.layout_of(row.epoch)
        view.epochs.add(
            epoch=row.epoch,
            applied_unix_ms=stamp_ms(row.applied),
            blocks=used.get(row.epoch, 0),
            retired=row.retired,
            devices=len(older.devices) if older is not None else 0,
            counted=complete,
        )
    return view


def _add_devices(view: pb.LayoutView, context: AdminContext, layout: Layout) -> None:
    names = _map_node_names(context)
    placed = {device.device: device for device in layout.devices}
    slots_by_device = layout.count_slots_by_device(view.fragments)
    slots, weight = sum(slots_by_device.values()), sum(device.weight for device in layout.devices)
    known = context.topology.devices()
    shown = (device for device in known.values() if device.health is not DeviceHealth.LOST)
    all_devices = {**{device.device: device.to_layout_device() for device in shown}, **placed}
    for entry in sorted(all_devices.values(), key=lambda d: (d.zone, d.rack, names.get(d.node, ""), d.device)):
        slot_count = slots_by_device.get(entry.device, 0)
        share, target_share = (
            100 * slot_count / slots,
            100 * placed[entry.device].weight / weight if entry.device in placed else 0.0,
        )
        view.devices.add(
            device=hex_id(entry.device),
            node=hex_id(entry.node),
            node_name=names.get(entry.node, ""),
            zone=entry.zone,
            rack=entry.rack,
            weight=placed[entry.device].weight if entry.device in placed else 0,
            slots=slot_count,
            share_percent=share,
            wanted_percent=target_share,
            off_percent=100 * (share / target_share - 1) if target_share else 0.0,
            state=_classify_device(known.get(entry.device), placed=entry.device in placed),
        )


def _classify_device(device: DeviceView | None, *, placed: bool) -> str:
    if device is None or device.health is DeviceHealth.LOST:
        return "lost"
    if device.is_placeable:
        return device.health.value if placed else "waiting"
    if device.weight <= 0:
        return "empty"
    return "draining" if device.writable is False else device.health.value


def _describe_plan(context: AdminContext, planned: layouts.Planned) -> pb.LayoutPlan:
    movement = planned.movement
    reply = pb.LayoutPlan(
        epoch=planned.after.epoch,
        from_epoch=planned.before.epoch if planned.before is not None else 0,
        partitions=planned.after.partitions,
        changes=planned.changes,
        what_if=planned.what_if,
        hash="" if planned.what_if or not planned.changes else planned.digest.hex(),
        moved_bytes=movement.moved_bytes,
        least_bytes=movement.least_bytes,
        stored_bytes=movement.stored_bytes,
        moved_slots=movement.moved_slots,
        estimated_seconds=planned.estimated_seconds,
        warnings=planned.warnings,
        refusals=planned.refusals,
    )
    names = _map_node_names(context) | {node.node: node.name for node in planned.added}
    before = _index_devices(planned.before)
    after = _index_devices(planned.after)
    for moved in movement.devices:
        device = after.get(moved.device) or before[moved.device]
        reply.devices.add(
            device=hex_id(moved.device),
            node=hex_id(moved.node),
            node_name=names.get(moved.node, ""),
            zone=device.zone,
            weight_before=before[moved.device].weight if moved.device in before else 0,
            weight_after=after[moved.device].weight if moved.device in after else 0,
            slots_before=moved.slots_before,
            slots_after=moved.slots_after,
            bytes_in=moved.bytes_in,
            bytes_out=moved.bytes_out,
        )
    for survival in movement.survivals:
        change = (survival.profile, survival.converted)
        data_bytes = sum(load.data_bytes for load in planned.loads if (load.profile, load.converted) == change)
        reply.survivals.append(_describe_survival(survival, data_bytes))
    return reply


def _describe_survival(survival: Survival, data_bytes: int) -> pb.LayoutSurvival:
    return pb.LayoutSurvival(
        profile=survival.profile.name,
        promised=survival.profile.parity,
        data_bytes=data_bytes,
        before=_describe_tolerated_losses(survival.before),
        during=_describe_tolerated_losses(survival.during),
        at_worst=_describe_tolerated_losses(survival.at_worst),
        after=_describe_tolerated_losses(survival.after),
    )


def _describe_tolerated_losses(losses: Losses | None) -> pb.LayoutLosses | None:
    if losses is None:
        return None
    return pb.LayoutLosses(zones=losses.zones, racks=losses.racks, nodes=losses.nodes, devices=losses.devices)


def _index_devices(layout: Layout | None) -> Mapping[DeviceId, LayoutDevice]:
    return {device.device: device for device in layout.devices} if layout is not None else {}


def _map_node_names(context: AdminContext) -> dict[NodeId, str]:
    return {row.node: row.name for row in context.meta.view.topology().nodes}
