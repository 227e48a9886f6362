"""Decodes the facts that the survival model needs from the nodes' status replies."""

import math
from collections.abc import Collection, Iterable, Mapping, Sequence

from dwd.base.disk_sets import POOL, DiskSet
from dwd.base.ids import DeviceId, GroupId, LayoutEpoch, NodeId, ReplicaId, group_kind, parse_hex_id
from dwd.cluster.decommission.core.facts import GroupFacts, Space
from dwd.cluster.decommission.core.node_reports import NodeFacts, NodeReports, ScannedTolerance
from dwd.meta.core.shard.queries import Holding
from dwd.pb.admin.v1 import admin_pb2 as pb
from dwd.pb.admin.v1 import consensus_pb2
from dwd.raft.core.types import Configuration, Member, MemberRole

SOUND = frozenset({"leader", "replicate", "probe", "snapshot"})
"""The states in which a Raft member counts as working: its replica responds and is not broken."""
FAR_BEHIND_ENTRIES = 10_000
"""The lag from which a replica needs more than a few seconds to catch up."""
READABLE = frozenset({"active", "full", "read_only"})
"""The states in which a device serves reads."""


def decode_node_reports(replies: Mapping[NodeId, pb.NodeStatusReply], groups: Sequence[GroupId]) -> NodeReports:
    """Combines the replies. `groups` are all Raft groups that should exist."""
    shards = [group for group in groups if group_kind(group) == "shard"]
    stored = {
        GroupId(figures.group): figures.stored
        for reply in replies.values()
        for figures in reply.shards
        if figures.HasField("stored")
    }
    holdings = (
        Holding(profile=kind.profile, missing=kind.missing, lent=kind.handed_off, blocks=kind.blocks)
        for shard in shards
        if shard in stored
        for kind in stored[shard].kinds
    )
    return NodeReports(
        nodes={node: _decode_node(reply) for node, reply in replies.items()},
        spaces=decode_spaces(replies.values(), only_readable=True),
        groups=_decode_groups(replies, groups),
        holdings=tuple(holdings),
        silent_shards=tuple(shard for shard in shards if shard not in stored),
        epochs=frozenset(LayoutEpoch(epoch) for blocks in stored.values() for epoch in blocks.layout_epochs),
        scanned=_decode_scanned_tolerance(replies.values(), shards),
        suspect_devices=frozenset(
            DeviceId(parse_hex_id(device))
            for reply in replies.values()
            for device in reply.redundancy.stored.suspect_devices
        ),
        devices_known_ms=min(
            (
                reply.redundancy.stored.devices_changed_ms
                for reply in replies.values()
                if reply.redundancy.stored.HasField("devices_changed_ms")
                and any(figures.stored.kinds for figures in reply.shards)
            ),
            default=None,
        ),
    )


def identify_file_system(info: pb.DeviceInfo) -> tuple[object, ...]:
    """Returns a key that is equal for devices that share their free space, also on different nodes of one machine.

    The datasets of a ZFS pool are separate file systems, but each reports the free space of the whole pool.
    """
    disks = sorted(disk for disk_set in info.disks for disk in disk_set.disks)
    if pools := tuple(disk for disk in disks if disk.startswith(POOL)):
        return pools
    return *(disks or [info.node]), info.file_system_id or info.id


def decode_spaces(replies: Iterable[pb.NodeStatusReply], *, only_readable: bool) -> dict[DeviceId, Space]:
    """Returns the space of each device that reported it, with that of the trash as free.

    A hung device reports its last known values.
    """
    return {
        DeviceId(parse_hex_id(device.id)): decode_space(device)
        for reply in replies
        for device in reply.devices
        if device.total_bytes and (device.state in READABLE or not only_readable)
    }


def decode_space(device: pb.DeviceInfo) -> Space:
    return Space(
        free=device.free_bytes + device.trash_bytes,
        total=device.total_bytes,
        used=device.used_bytes - device.trash_bytes,
        reserve=device.reserve_bytes if device.state == "active" else device.free_bytes,
        disks=_decode_disk_sets(device.disks),
        is_rotating=device.rotating,
        file_system=identify_file_system(device),
        dataset=device.file_system_id or device.id,
        trash=device.trash_bytes,
    )


def encode_disk_sets(sets: Iterable[DiskSet]) -> list[pb.DiskSet]:
    return [pb.DiskSet(disks=sorted(disk_set.disks), spare=disk_set.spare) for disk_set in sets]


def _decode_disk_sets(messages: Iterable[pb.DiskSet]) -> tuple[DiskSet, ...]:
    return tuple(DiskSet(disks=frozenset(message.disks), spare=message.spare) for message in messages)


def _decode_node(reply: pb.NodeStatusReply) -> NodeFacts:
    storage = reply.storage
    return NodeFacts(
        machine=storage.machine,
        data_disks=_decode_disk_sets(storage.data_disks),
        identity_disks=_decode_disk_sets(storage.key_disks),
        keyring_version=storage.keyring_version,
        copy_devices=frozenset(DeviceId(parse_hex_id(device)) for device in storage.metadata_copies),
        share_devices=frozenset(DeviceId(parse_hex_id(device)) for device in storage.key_shares),
        whole_key_devices=frozenset(DeviceId(parse_hex_id(device)) for device in storage.whole_keys),
        can_lead=not reply.node.clock_off,
        is_full=bool(reply.node.full),
        audit_behind_seconds=reply.node.audit_behind_seconds or (math.inf if reply.node.audit_waiting else 0.0),
    )


def _decode_groups(replies: Mapping[NodeId, pb.NodeStatusReply], groups: Sequence[GroupId]) -> tuple[GroupFacts, ...]:
    views: dict[int, dict[str, pb.GroupInfo]] = {group: {} for group in groups}
    for reply in replies.values():
        for view in reply.groups:
            if view.group in views:
                views[view.group][reply.node.id] = view
    return tuple(_decode_group(GroupId(group), by_node) for group, by_node in views.items())


def _decode_group(group: GroupId, views: Mapping[str, pb.GroupInfo]) -> GroupFacts:
    """Describes a group as its leader sees it. A member works only if its own node agrees. `views` is by node ID."""
    if not views:
        return GroupFacts(group=group, leader=NodeId(0), configuration=Configuration(members=()), working=frozenset())
    reporter, newest = max(
        views.items(), key=lambda item: (item[1].term, item[1].leader == item[0], item[1].last_index)
    )
    is_led = newest.leader == reporter
    working = [
        (info, own.tail_doubt)
        for info in newest.members
        if (own := views.get(info.node)) and (info.state in SOUND or not is_led) and _is_sound(own, info.replica)
    ]
    configuration = decode_members(newest)
    lagging, far_behind = find_lagging(
        working, newest.commit_index, len(configuration.voters()), has_alarm=any(view.alarm for view in views.values())
    )
    return GroupFacts(
        group=group,
        leader=NodeId(parse_hex_id(reporter) if is_led else 0),
        configuration=configuration,
        working=frozenset(NodeId(parse_hex_id(info.node)) for info, _ in working),
        lagging=lagging,
        far_behind=far_behind,
    )


def decode_members(group: pb.GroupInfo) -> Configuration:
    """Returns the members that one replica reports, without their priorities."""
    members = tuple(
        Member(
            node=NodeId(parse_hex_id(info.node)),
            replica=ReplicaId(parse_hex_id(info.replica)),
            role=MemberRole[info.role.upper()],
        )
        for info in group.members
    )
    outgoing = tuple(ReplicaId(parse_hex_id(info.replica)) for info in group.members if info.outgoing)
    return Configuration(members=members, outgoing=outgoing)


def find_lagging(
    members: Iterable[tuple[pb.MemberInfo | consensus_pb2.RaftMember, bool]],
    commit_index: int,
    voters: int,
    *,
    has_alarm: bool,
) -> tuple[frozenset[NodeId], frozenset[NodeId]]:
    """Returns the members that lag, and those of them that are far behind (see `GroupFacts`).

    Each member comes as its leader reports it, and with whether the end of its log is unverified. A sole voter's
    mirror lags unless it is in sync. With an alarm, such as differing states, no follower is known to be right.
    """
    lagging, far_behind = set[NodeId](), set[NodeId]()
    for member, is_unverified in members:
        node, lacking = NodeId(parse_hex_id(member.node)), commit_index - member.match_index
        if member.state == "leader":
            continue
        if is_unverified or is_far_behind(member, commit_index):
            far_behind.add(node)
        elif has_alarm or not (member.in_sync if voters == 1 else member.caught_up or lacking <= 0):
            lagging.add(node)
    return frozenset(lagging | far_behind), frozenset(far_behind)


def is_far_behind(member: pb.MemberInfo | consensus_pb2.RaftMember, commit_index: int) -> bool:
    """Returns whether a member, as its leader reports it, needs a snapshot or many log entries."""
    lacking = commit_index - member.match_index
    return member.state == "snapshot" or (member.state != "leader" and lacking > FAR_BEHIND_ENTRIES)


def _is_sound(own: pb.GroupInfo, replica: str) -> bool:
    """Returns whether a node's own report shows that it has this replica, and that the replica is not damaged."""
    return not own.quarantined and any(m.replica == replica and m.state != "failed" for m in own.members)


def _decode_scanned_tolerance(
    replies: Collection[pb.NodeStatusReply], shards: Sequence[GroupId]
) -> ScannedTolerance | None:
    leaders = [reply for reply in replies if any(figures.leads for figures in reply.shards)]
    led = {figures.group for reply in leaders for figures in reply.shards if figures.HasField("stored")}
    reports = [reply.redundancy.stored for reply in leaders]
    is_stale = any(reply.uncounted_shards or reply.redundancy.stored.recounting for reply in leaders)
    is_incomplete = any(
        reply.redundancy.blocks and not reply.redundancy.stored.HasField("device_failures_tolerated")
        for reply in leaders
    )
    with_blocks = [report for report in reports if report.HasField("device_failures_tolerated")]
    if is_stale or is_incomplete or not with_blocks or not led.issuperset(shards):
        return None
    down = set.intersection(*(set(report.down_devices) for report in with_blocks))
    return ScannedTolerance(
        devices=min(report.device_failures_tolerated for report in with_blocks),
        nodes=min(report.node_failures_tolerated for report in with_blocks),
        down=frozenset(DeviceId(parse_hex_id(device)) for device in down),
    )
