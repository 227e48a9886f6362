"""Adds the failure tolerance of stored blocks, and the usable capacity, to the cluster and repair status."""

from collections import Counter
from collections.abc import Collection, Mapping, Sequence

from dwd.api.admin.context import AdminContext
from dwd.base.errors import Unavailable
from dwd.base.ids import DeviceId, hex_id
from dwd.base.policy import Policy
from dwd.blocks.placement.core.capacity import compute_usable_bytes
from dwd.blocks.placement.core.layout import Layout
from dwd.blocks.placement.goals import GOAL
from dwd.blocks.placement.policies import choose_for_layout
from dwd.blocks.placement.settings import AUTOMATIC_LAYOUT, DEFAULT_PROFILE
from dwd.blocks.placement.topology import DeviceHealth, layout_devices
from dwd.cluster.decommission.rpc.node_reports import identify_file_system
from dwd.pb.admin.v1 import admin_pb2 as pb

BUCKETS_NAMED_MAX = 20


def report_local_protection(context: AdminContext) -> pb.StoredProtection:
    """Reports the failure tolerance of the blocks in the shards that this node leads, from cached counts."""
    protection, layout = context.healing.walker.summarize_protection(), _find_layout(context)
    report = pb.StoredProtection(
        single_copy_blocks=protection.single_copy_blocks,
        underprotected_blocks=protection.underprotected_blocks,
        blocks_without_second_copy=context.healing.walker.sum_counts().without_second_copy,
        unconverted_buckets=sorted(protection.unconverted_buckets)[:BUCKETS_NAMED_MAX],
        recounting=protection.is_recounting or (layout is not None and _is_layout_change_pending(context, layout)),
        layout_epoch=0 if layout is None else layout.epoch,
        suspect_devices=sorted(map(hex_id, context.healing.walker.list_suspect_devices())),
        down_devices=[hex_id(v.device) for v in context.topology.devices().values() if v.health is not DeviceHealth.UP],
        devices_changed_ms=max((view.changed_ms for view in context.topology.devices().values()), default=0),
    )
    if protection.tolerances:
        report.device_failures_tolerated = min(devices for devices, _ in protection.tolerances)
        report.node_failures_tolerated = min(nodes for _, nodes in protection.tolerances)
    return report


def sum_protection(reports: Sequence[pb.StoredProtection]) -> pb.StoredProtection:
    """Combines the nodes' reports.

    The failure tolerances are omitted while any node is counting its blocks again, because the old counts may overstate
    the tolerances.
    """
    epochs = {report.layout_epoch for report in reports}
    buckets = {bucket for report in reports for bucket in report.unconverted_buckets}
    total = pb.StoredProtection(
        single_copy_blocks=sum(report.single_copy_blocks for report in reports),
        underprotected_blocks=sum(report.underprotected_blocks for report in reports),
        blocks_without_second_copy=sum(report.blocks_without_second_copy for report in reports),
        unconverted_buckets=sorted(buckets)[:BUCKETS_NAMED_MAX],
        recounting=len(epochs) > 1 or any(report.recounting for report in reports),
        layout_epoch=max(epochs, default=0),
    )
    with_blocks = [report for report in reports if report.HasField("device_failures_tolerated")]
    if with_blocks and not total.recounting:
        total.device_failures_tolerated = min(report.device_failures_tolerated for report in with_blocks)
        total.node_failures_tolerated = min(report.node_failures_tolerated for report in with_blocks)
    return total


def add_protection(reply: pb.ClusterStatusReply, answers: Collection[pb.NodeStatusReply]) -> None:
    """Adds the failure tolerance of stored blocks to the cluster status.

    Nothing is added until the blocks of every shard have been counted.
    """
    redundancy = reply.redundancy
    if not redundancy.HasField("blocks_degraded") or not all(
        answer.redundancy.HasField("stored") for answer in answers
    ):
        return
    redundancy.stored.CopyFrom(sum_protection([answer.redundancy.stored for answer in answers]))
    if len(reply.nodes) == 1:
        for answer in answers:
            _add_metadata_tolerance(redundancy.stored, answer)
    if redundancy.stored.single_copy_blocks:
        redundancy.fully_redundant = False
    if any(device.state == "unreachable" for device in reply.devices) and not redundancy.blocks_degraded:
        # The shard leaders may not have noticed the failure yet.
        redundancy.stored.ClearField("device_failures_tolerated")
        redundancy.stored.ClearField("node_failures_tolerated")
    if redundancy.stored.device_failures_tolerated < 0:
        reply.reasons.append(
            "some blocks cannot be read; `dwctl heal damaged` lists their objects, or what else holds them"
        )


def _add_metadata_tolerance(stored: pb.StoredProtection, answer: pb.NodeStatusReply) -> None:
    """Adds how many disks the only node can lose, its first among them, and still restore its metadata and key."""
    storage = answer.storage

    def count_other_disks(devices: Collection[str], own: Sequence[pb.DiskSet]) -> int:
        used, count = {disk for disk_set in own for disk in disk_set.disks}, 0
        for device in answer.devices:
            disks = {disk for disk_set in device.disks for disk in disk_set.disks}
            if device.id in devices and disks and disks.isdisjoint(used):
                used, count = used | disks, count + 1
        return count

    if copies := count_other_disks(storage.metadata_copies, storage.data_disks):
        whole, shares = (
            count_other_disks(held, storage.key_disks) for held in (storage.whole_keys, storage.key_shares)
        )
        stored.metadata_disk_failures_tolerated = min(copies, max(whole, shares - 1))


def add_capacity(context: AdminContext, reply: pb.ClusterStatusReply) -> None:
    """Adds the usable capacity under the default redundancy profile, unless too few devices reported their space."""
    layout, settings = _find_layout(context), context.meta.view.topology()
    if layout is None:
        return
    choice = choose_for_layout(
        Policy(profile=DEFAULT_PROFILE.effective_value(settings), goal=GOAL.effective_value(settings)), layout, settings
    )
    profile = choice.meanwhile or choice.profile
    reported = {info.id: info for info in reply.devices if info.total_bytes and info.state not in {"failed", "hung"}}
    infos = {placed.device: info for placed in layout.devices if (info := reported.get(hex_id(placed.device)))}
    free = _divide_free_space(infos)
    total = {device: max(0, free[device] + info.used_bytes) for device, info in infos.items()}
    free = {device: max(0, free[device] + info.trash_bytes) for device, info in infos.items()}
    capacity = pb.UsableCapacity(
        profile=profile.scheme,
        total_bytes=compute_usable_bytes(layout.devices, total, profile),
        free_bytes=compute_usable_bytes(layout.devices, free, profile),
        devices_excluded=len(layout.devices) - len(infos),
    )
    if capacity.total_bytes or not capacity.devices_excluded:
        reply.usable_capacity.CopyFrom(capacity)


def _divide_free_space(infos: Mapping[DeviceId, pb.DeviceInfo]) -> dict[DeviceId, int]:
    """Splits what clients can write to each file system equally among its devices. The reserve counts as negative."""
    file_systems = {device: identify_file_system(info) for device, info in infos.items()}
    sharers = Counter(file_systems.values())
    return {
        device: (info.free_bytes - info.reserve_bytes) // sharers[file_systems[device]] + info.dead_bytes
        for device, info in infos.items()
    }


def _is_layout_change_pending(context: AdminContext, layout: Layout) -> bool:
    """Returns whether the layout, which maps blocks to devices, is about to be replaced because the devices changed."""
    members = set(layout_devices(list(context.topology.devices().values())))
    return (
        bool(members)
        and members != set(layout.devices)
        and AUTOMATIC_LAYOUT.effective_value(context.meta.view.topology())
    )


def _find_layout(context: AdminContext) -> Layout | None:
    try:
        return context.topology.layout()
    except Unavailable:
        return None
