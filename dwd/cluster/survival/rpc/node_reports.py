"""Decodes the facts that the survival model needs from the nodes' status replies."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping, Sequence

from dwd.base.disk_sets import DiskSet
from dwd.base.ids import DeviceId, GroupId, LayoutEpoch, NodeId, ReplicaId, group_kind, parse_hex_id
from dwd.cluster.decommission.core.facts import GroupFacts, Space
from dwd.cluster.survival.core.snapshot import NodeFacts, NodeReports, ScannedTolerance, sum_block_counts
from dwd.meta.core.shard.queries import Holding
from dwd.pb.admin.v1 import admin_pb2 as pb
from dwd.pb.admin.v1 import consensus_pb2
from dwd.raft.core.types import Configuration, Member, MemberRole

SOUND = frozenset({"leader", "replicate", "probe", "snapshot"})
"""The states in which a Raft member counts as working: its replica responds and is not broken."""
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
        stock=sum_block_counts(holdings, (shard for shard in shards if shard not in stored)),
        epochs=frozenset(LayoutEpoch(epoch) for blocks in stored.values() for epoch in blocks.layout_epochs),
        scanned=_decode_scanned_tolerance(replies.values(), shards),
    )


def decode_spaces(replies: Iterable[pb.NodeStatusReply], *, only_readable: bool) -> dict[DeviceId, Space]:
    """Returns the space of each device that reported it. A hung device reports its last known values."""
    return {
        DeviceId(parse_hex_id(device.id)): Space(
            free=device.free_bytes,
            total=device.total_bytes,
            used=device.used_bytes,
            reserve=device.reserve_bytes if device.state == "active" else device.free_bytes,
            disks=_decode_disk_sets(device.disks),
        )
        for reply in replies
        for device in reply.devices
        if device.total_bytes and (device.state in READABLE or not only_readable)
    }


def encode_disk_sets(sets: Iterable[DiskSet]) -> list[pb.DiskSet]:
    return [pb.DiskSet(disks=sorted(disk_set.disks), spare=disk_set.spare) for disk_set in sets]


def _decode_disk_sets(messages: Iterable[pb.DiskSet]) -> tuple[DiskSet, ...]:
    return tuple(DiskSet(disks=frozenset(message.disks), spare=message.spare) for message in messages)


def _decode_node(reply: pb.NodeStatusReply) -> NodeFacts:
    storage = reply.storage
    return NodeFacts(
        machine=storage.machine,
        data_disks=_decode_disk_sets(storage.data_disks),
        identity_disks=_decode_disk_sets(storage.identity_disks),
        keyring_version=storage.keyring_version,
        copy_devices=frozenset(DeviceId(parse_hex_id(device)) for device in storage.metadata_copies),
        can_lead=not reply.node.clock_off,
        is_full=bool(reply.node.full),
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
    members, outgoing, working, lagging = list[Member](), list[ReplicaId](), set[NodeId](), set[NodeId]()
    for info in newest.members:
        node, replica = NodeId(parse_hex_id(info.node)), ReplicaId(parse_hex_id(info.replica))
        members.append(Member(node=node, replica=replica, role=MemberRole[info.role.upper()]))
        if info.outgoing:
            outgoing.append(replica)
        own = views.get(info.node)
        if own is not None and info.state in SOUND and _is_sound(own, info.replica):
            working.add(node)
            if own.tail_doubt or not is_caught_up(info, newest.commit_index):
                lagging.add(node)
    return GroupFacts(
        group=group,
        leader=NodeId(parse_hex_id(reporter) if newest.leader == reporter else 0),
        configuration=Configuration(members=tuple(members), outgoing=tuple(outgoing)),
        working=frozenset(working),
        lagging=frozenset(lagging),
    )


def is_caught_up(member: pb.MemberInfo | consensus_pb2.RaftMember, commit_index: int) -> bool:
    """Returns whether a member has the log, by its leader's report."""
    has_all = member.state != "snapshot" and member.match_index >= commit_index > 0
    return member.state == "leader" or member.caught_up or has_all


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
