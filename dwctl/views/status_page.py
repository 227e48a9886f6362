"""Renders the cluster's status: a summary, the problems, and tables of nodes, Raft groups and devices."""

from collections import Counter
from collections.abc import Iterable, Mapping

lazy from rich.console import Group, RenderableType
lazy from rich.text import Text

from dwctl.tables import Column, Table, format_utc, table, to_rich_text
from dwd.base.loss_outcomes import describe_lost_domains, describe_outcome
from dwd.base.redundancy import describe_single_copies
from dwd.base.store_names import format_store_name
from dwd.base.units import counted, format_bytes, format_duration, format_period, format_time_left, natural_sort_key
lazy from dwd.pb.admin.v1 import admin_pb2

HEALTH_COLOURS = {"healthy": "bold green", "degraded": "bold yellow", "unavailable": "bold red"}
REASONS_SHOWN_MAX = 10
CATCHING_UP_SHOWN_MAX = 5
SNAPSHOTS_SHOWN_MAX = 3
GROUPS_LISTED_MAX = 12
"""The maximum number of Raft groups listed on a terminal.

With more groups, the page shows a count for each state, and lists only groups with problems.
"""
FINE = frozenset({"leader", "replicate", "unknown"})


def summary_lines(found: admin_pb2.ClusterStatusReply) -> list[str]:
    """Returns the summary lines below the headline, such as usage, redundancy, capacity and alerts."""
    regions = f"regions: {found.regions}" if found.regions else ""
    upgrade = f"upgrade: {found.upgrade} (dwctl upgrade status)" if found.upgrade else ""
    stored = (usage_line(found), blocks_line(found), render_protection(found), render_capacity(found))
    lines = (
        *stored,
        render_trash(found),
        *map(render_worst_loss, found.if_lost),
        *render_catching_up(found),
        certificates_line(found),
        regions,
        upgrade,
        alerts_line(found),
    )
    return [line for line in lines if line]


def render_catching_up(status: admin_pb2.ClusterStatusReply) -> list[str]:
    """Returns a line for each of the first few nodes that are catching up."""
    names, lines = {node.id: node.name for node in status.nodes}, []
    for node in status.catching_up[:CATCHING_UP_SHOWN_MAX]:
        parts = [f"{node.groups - node.groups_behind} of {counted(node.groups, 'group')} up to date"]
        parts += map(_describe_snapshot, node.snapshots[:SNAPSHOTS_SHOWN_MAX])
        if waiting := node.snapshots_queued + len(node.snapshots[SNAPSHOTS_SHOWN_MAX:]):
            parts.append(f"{counted(waiting, 'snapshot')} waiting")
        if node.entries_behind:
            parts.append(f"{node.entries_behind:,} log entries to apply")
        lines.append(f"catching up: {names.get(node.node) or node.node} has {'; '.join(parts)}")
    if more := len(status.catching_up[CATCHING_UP_SHOWN_MAX:]):
        lines.append(f"catching up: {counted(more, 'more node')} (dwctl raft status)")
    lines += (
        f"catching up: snapshots start again, because {names.get(leader) or leader} has no room for the log that is "
        "written meanwhile; free up space in its data_dir, or reduce writes"
        for leader in sorted({group.leader for group in status.groups if group.is_short_of_log_space})
    )
    return lines


def _describe_snapshot(snapshot: admin_pb2.IncomingSnapshot) -> str:
    if snapshot.stage == "no space":
        return f"group {snapshot.group} waits for free space in data_dir"
    if snapshot.stage == "receiving" and snapshot.bytes_total:
        share = snapshot.bytes_done / snapshot.bytes_total
        return f"group {snapshot.group} at {share:.0%} of {format_bytes(snapshot.bytes_total)}"
    return f"group {snapshot.group} {snapshot.stage}"


def alerts_line(found: admin_pb2.ClusterStatusReply) -> str:
    """Formats the alert counts. Returns an empty string if there are no alerts and no undelivered notifications."""
    alerts, headings = found.alerts, ("critical", "warning", "info", "acknowledged", "muted")
    counts = [f"{count:,} {heading}" for heading in headings if (count := getattr(alerts, heading))]
    counts += [f"{alerts.destructive:,} about destructive operations"] if alerts.destructive else []
    parts = [f"{', '.join(counts)} (dwctl alert list)"] if counts else []
    parts += ["no notification channel is configured"] if counts and not alerts.channels else []
    parts += [f"{alerts.dead_letters:,} not delivered (dwctl alert outbox list)"] if alerts.dead_letters else []
    return f"alerts: {'; '.join(parts)}" if parts else ""


def usage_line(found: admin_pb2.ClusterStatusReply) -> str:
    """Formats the numbers of objects, bytes and buckets.

    If the object count is unavailable, the line says "unknown" and adds the last known values, if there are any.
    """
    usage = found.usage
    if not usage.HasField("objects"):
        last = found.last_known.usage
        was = (
            f"{counted(last.objects, 'object', commas=True)}, {format_bytes(last.bytes)}"
            if last.HasField("objects")
            else ""
        )
        return f"objects: unknown{_format_last_known(found, was)}"
    return f"{counted(usage.objects, 'object', commas=True)}, {format_bytes(usage.bytes)} in {_format_buckets(usage)}"


def _format_buckets(usage: admin_pb2.Usage) -> str:
    if not usage.HasField("buckets"):
        return "an unknown number of buckets"
    return counted(usage.buckets, "bucket", commas=True)


def blocks_line(found: admin_pb2.ClusterStatusReply) -> str:
    """Renders the number of blocks and their redundancy."""
    blocks = found.redundancy
    if not blocks.HasField("blocks"):
        last = found.last_known.redundancy
        was = counted(last.blocks, "block", commas=True) if last.HasField("blocks") else ""
        return f"redundancy: unknown{_format_last_known(found, was)}"
    total = counted(blocks.blocks, "block", commas=True)
    if not blocks.HasField("blocks_degraded"):
        at_least = (
            f" (at least {blocks.blocks_degraded_min:,} not fully redundant)" if blocks.blocks_degraded_min else ""
        )
        return f"{total}: redundancy is being counted{at_least}, {blocks.gc_pending:,} awaiting GC"
    if single := describe_single_copies(blocks.single_copy_buckets, len(found.nodes), blocks.stored.single_copy_blocks):
        at_risk = f"{blocks.blocks_at_risk:,} one failure from unreadable, " if blocks.blocks_at_risk else ""
        counts = f"{blocks.blocks_degraded:,} degraded, {at_risk}{blocks.gc_pending:,} awaiting GC"
        return f"{total}: {counts}; {single}"
    return (
        f"{total}: {blocks.blocks_degraded:,} not fully redundant, {blocks.blocks_at_risk:,} "
        f"one failure from unreadable, {blocks.gc_pending:,} awaiting GC"
    )


def render_protection(status: admin_pb2.ClusterStatusReply) -> str:
    """Describes how many failures the least protected block survives. Returns an empty string if unknown."""
    stored, parts = status.redundancy.stored, []
    if stored.device_failures_tolerated < 0:
        parts.append("some are unreadable")
    elif stored.HasField("device_failures_tolerated"):
        devices, nodes = (
            counted(stored.device_failures_tolerated, "device"),
            counted(stored.node_failures_tolerated, "node"),
        )
        parts.append(
            f"enough fragments for the loss of {devices} or {nodes}"
            if stored.device_failures_tolerated
            else "some survive no failure"
        )
        disks = stored.metadata_disk_failures_tolerated
        if stored.HasField("metadata_disk_failures_tolerated") and disks < stored.device_failures_tolerated:
            parts.append(f"but the metadata and its key survive the loss of only {counted(disks, 'disk')}")
    if stored.blocks_without_second_copy:
        parts.append(f"{stored.blocks_without_second_copy:,} on one node or device only, until repair adds a copy")
    if stored.underprotected_blocks:
        parts.append(f"{stored.underprotected_blocks:,} awaiting a stronger profile")
    return f"stored blocks: {'; '.join(parts)}" if parts else ""


def render_worst_loss(worst: admin_pb2.WorstLoss) -> str:
    """Describes the worst outcome of losing one disk, node, rack or zone, with the command that explains it."""
    text = f"if {describe_lost_domains(worst)} is lost: {describe_outcome(worst.verdict)}"
    return text if worst.verdict.outcome == "serves" else f"{text} ({worst.command})"


def render_capacity(status: admin_pb2.ClusterStatusReply) -> str:
    """Describes the usable capacity after redundancy overhead. Returns an empty string if it is unknown."""
    if not status.HasField("usable_capacity"):
        return ""
    capacity = status.usable_capacity
    sizes = f"{format_bytes(capacity.free_bytes)} free of {format_bytes(capacity.total_bytes)}"
    excluded = f", excluding {counted(capacity.devices_excluded, 'device')}" if capacity.devices_excluded else ""
    return f"usable capacity: {sizes} with profile {capacity.profile}{excluded}"


def render_trash(status: admin_pb2.ClusterStatusReply) -> str:
    """Describes how far back the trash reaches. Returns an empty string if the cluster cannot have one yet."""
    if not status.HasField("trash"):
        return ""
    trash = status.trash
    period = f"period {format_period(trash.period_seconds)}" if trash.period_seconds else "off by default"
    if not trash.entries:
        return f"trash: {'empty' if trash.HasField('entries') else 'contents unknown'} ({period})"
    contents = f"{counted(trash.entries, 'object', commas=True)}, {format_bytes(trash.bytes)}"
    return (
        f"trash: reaches back {format_time_left(max(1, trash.reach_seconds))} ({period}); {contents}, counted as free"
    )


def _format_last_known(status: admin_pb2.ClusterStatusReply, previous: str) -> str:
    if not previous:
        return ", and no reachable node has an earlier value"
    if not status.last_known.HasField("age_seconds"):
        return f"; last known before a daemon restart: {previous}"
    return f"; last known {format_duration(status.last_known.age_seconds)} ago: {previous}"


def certificates_line(found: admin_pb2.ClusterStatusReply) -> str:
    """Formats the time until expiry of the CA, and of the node and operator certificates that expire first."""
    known = [node for node in found.nodes if node.certificate.ends_unix_ms]
    if not known or not found.authorities:
        return ""
    first = min(known, key=lambda node: node.certificate.ends_unix_ms)
    node_left = format_time_left((first.certificate.ends_unix_ms - found.now_unix_ms) / 1000)
    authority_left = format_time_left((found.authorities[0].ends_unix_ms - found.now_unix_ms) / 1000)
    text = f"certificates: {node_left} left on {first.name} (next to renew); CA: {authority_left}"
    operators = [operator for operator in found.operators if operator.ends_unix_ms > found.now_unix_ms]
    if not operators:
        return text
    soonest = min(operators, key=lambda operator: operator.ends_unix_ms)
    return f"{text}; operator {soonest.name}: {format_time_left((soonest.ends_unix_ms - found.now_unix_ms) / 1000)}"


def list_health_problems(found: admin_pb2.ClusterStatusReply) -> list[str]:
    """Returns the first few reasons why the cluster is not healthy."""
    lines = list(found.reasons[:REASONS_SHOWN_MAX])
    more = len(found.reasons) - len(lines)
    return [*lines, f"and {more} more: dwctl cluster status --json"] if more else lines


def name_store(status: admin_pb2.ClusterStatusReply) -> str:
    return format_store_name(status.cluster_name or status.cluster_id, status.region)


def title(found: admin_pb2.ClusterStatusReply) -> str:
    """Returns the headline, which states the cluster's health and any critical alerts.

    The reply's `health` field covers only nodes, Raft groups, devices and blocks. A cluster can therefore be "healthy"
    while a critical alert fires or its region is behind, so the headline must mention those too.
    """
    cluster = f"cluster {name_store(found)}"
    if not found.alerts.critical:
        return f"{cluster} is {describe_health(found)}"
    firing = f"has {counted(found.alerts.critical, 'critical alert')} firing"
    state = describe_health(found)
    return f"{cluster} {firing}" if state == "healthy" else f"{cluster} is {state} and {firing}"


def describe_health(status: admin_pb2.ClusterStatusReply) -> str:
    """Returns the cluster's health, or what takes its place while the region is behind, such as "catching up"."""
    if not status.region_behind:
        return status.health
    return status.region_behind if status.health == "healthy" else f"{status.health} and {status.region_behind}"


def choose_health_colour(status: admin_pb2.ClusterStatusReply) -> str:
    """Returns the style of `describe_health`."""
    is_behind = status.region_behind and status.health == "healthy"
    return HEALTH_COLOURS.get("degraded" if is_behind else status.health, "yellow")


def tables(found: admin_pb2.ClusterStatusReply) -> tuple[Table, Table, Table]:
    """Returns the tables of nodes, groups and devices. Nodes and devices are sorted by node name."""
    names = {node.id: node.name for node in found.nodes}
    return _build_node_table(found), _build_group_table(found.groups, names), _build_device_table(found, names)


def render_status_page(found: admin_pb2.ClusterStatusReply, *, width: int, height: int | None = None) -> Group:
    """Renders the cluster status page.

    A live view cannot scroll. If the page exceeds `height`, the device table and then the group table shrink to one
    summary line each.
    """
    colour = "bold red" if found.alerts.critical else choose_health_colour(found)
    lines = [Text(title(found), style=colour), *map(Text, summary_lines(found))]
    lines += [Text(f"  - {reason}", style="yellow") for reason in list_health_problems(found)]
    sections: list[tuple[Table, list[RenderableType]]] = [
        (section, [Text(""), to_rich_text(section, width)]) for section in tables(found)
    ]
    if len(found.groups) > GROUPS_LISTED_MAX:
        sections[1] = _summarize_groups(found, width)
    used = len(lines) + sum(_count_lines(section) for section, _ in sections)
    for position in range(len(sections) - 1, 0, -1):
        section, _ = sections[position]
        if height is not None and used > height:
            used -= _count_lines(section) - 1
            count = len(found.groups) if section.title == "groups" else len(section.rows)
            sections[position] = (section, [Text(f"{count} {section.title}: {_summarize_states(found, section)}")])
    parts: list[RenderableType] = [*lines, *(part for _, drawn in sections for part in drawn)]
    return Group(*parts)


def _count_lines(section: Table) -> int:
    """Returns the table's height on a terminal: an empty line, the header, a rule and the rows."""
    return 3 + len(section.rows)


def _summarize_groups(status: admin_pb2.ClusterStatusReply, width: int) -> tuple[Table, list[RenderableType]]:
    """Summarizes many groups: a count for each state, and a row for each group with a problem."""
    names = {node.id: node.name for node in status.nodes}
    troubled = [group for group in status.groups if group_state(group) not in {"working", "asleep"}]
    section = _build_group_table(troubled[:GROUPS_LISTED_MAX], names)
    more = len(troubled) - len(section.rows)
    text = f"; {more} more with problems: dwctl raft status" if more else ""
    line = Text(f"\n{len(status.groups)} groups: {_count_group_states(status)}{text}")
    return section, [line, to_rich_text(section, width)] if troubled else [line]


def group_state(group: admin_pb2.GroupInfo) -> str:
    """Returns a short phrase for the Raft group's worst condition, such as "without a leader" or "working"."""
    states = {member.state for member in group.members}
    if not group.leader:
        return "without a leader"
    if group.quarantined or "quarantined" in states:
        return "with a replica in quarantine"
    if group.alarm:
        return "alarmed"
    if states - FINE:
        return "with a lagging or missing replica"
    return "asleep" if group.hibernating else "working"


def _count_group_states(status: admin_pb2.ClusterStatusReply) -> str:
    counts = Counter(group_state(group) for group in status.groups)
    return ", ".join(f"{count} {state}" for state, count in counts.most_common())


def _summarize_states(status: admin_pb2.ClusterStatusReply, section: Table) -> str:
    if section.title == "devices":
        states = [device.state for device in status.devices]
        counts = ", ".join(f"{states.count(state)} {state}" for state in sorted(set(states)))
        return f"{counts}, {format_bytes(sum(d.used_bytes for d in status.devices))} used"
    return _count_group_states(status)


def _build_node_table(status: admin_pb2.ClusterStatusReply) -> Table:
    columns = (
        Column(name="node"),
        Column(name="state", is_state=True),
        Column(name="zone", rank=2),
        Column(name="s3", rank=1),
        Column(name="grpc", rank=3),
        Column(name="memory", rank=1, is_number=True),
        Column(name="loop lag", rank=2, is_number=True),
        Column(name="clock", rank=3, is_number=True),
        Column(name="log sync", rank=2, is_number=True),
        Column(name="id", rank=4, is_id=True),
    )
    rows = []
    for node in sorted(status.nodes, key=lambda n: natural_sort_key(n.name)):
        is_up = node.state == "up"
        memory = format_bytes(node.memory_bytes + node.child_memory_bytes) if is_up else "-"
        lag = f"{node.loop_lag_seconds * 1000:.0f} ms" if is_up else "-"
        clock = f"{node.clock_offset_seconds * 1000:+.0f} ms{' off' if node.clock_off else ''}" if is_up else "-"
        sync = f"{node.sync_seconds * 1000:.1f} ms{' slow' if node.disk_slow else ''}" if node.sync_seconds else "-"
        membership = node.standing if node.standing not in {"", "active"} else ""
        state = ", ".join(
            filter(None, (node.state, "full" if node.full else "", membership, "arbiter" if node.arbiter else ""))
        )
        rows.append((node.name, state, node.zone or "-", node.s3, node.grpc, memory, lag, clock, sync, node.id))
    return table("nodes", columns, rows)


def _build_group_table(groups: Iterable[admin_pb2.GroupInfo], names: Mapping[str, str]) -> Table:
    columns = (
        Column(name="group"),
        Column(name="leader", is_state=True),
        Column(name="term", is_number=True),
        Column(name="applied", rank=1, is_number=True),
        Column(name="log", rank=2, is_number=True),
        Column(name="members"),
    )
    rows = []
    for group in groups:
        members = sorted(group.members, key=lambda m: (m.role != "voter", natural_sort_key(names.get(m.node, m.node))))
        text = ", ".join(_format_member(member, names) for member in members)
        leader = names.get(group.leader, group.leader) or "none"
        text += " [asleep]" if group.hibernating else ""
        row = (f"{group.group} {group.kind}", leader, str(group.term), str(group.applied_index))
        rows.append((*row, format_bytes(group.log_bytes), text))
    return table("groups", columns, rows)


def _format_member(member: admin_pb2.MemberInfo, names: Mapping[str, str]) -> str:
    remarks = [member.role] if member.role != "voter" else []
    if not (member.leader or member.state in {"leader", "replicate"}):
        remarks.append(member.state)
    name = names.get(member.node, member.node)
    return f"{name} ({', '.join(remarks)})" if remarks else name


def _build_device_table(status: admin_pb2.ClusterStatusReply, names: Mapping[str, str]) -> Table:
    columns = (
        Column(name="node"),
        Column(name="device", rank=1, is_id=True),
        Column(name="state", is_state=True),
        Column(name="used", is_number=True),
        Column(name="free", rank=1, is_number=True),
        Column(name="fragments", rank=2, is_number=True),
        Column(name="why"),
    )
    rows = []
    for device in sorted(status.devices, key=lambda d: (natural_sort_key(names.get(d.node, d.node)), d.id)):
        known = bool(device.total_bytes)
        sizes = (format_bytes(device.used_bytes), format_bytes(device.free_bytes), f"{device.fragments:,}")
        shown = sizes if known else ("-", "-", "-")
        rows.append((names.get(device.node, device.node), device.id, device.state, *shown, _format_reason(device)))
    return table("devices", columns, rows)


def _format_reason(device: admin_pb2.DeviceInfo) -> str:
    since = f"since {format_utc(device.full_since_unix_ms)}: " if device.full_since_unix_ms else ""
    return f"{since}{device.reason}" if device.reason else "-"
