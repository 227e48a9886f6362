"""Renders the status of the Raft groups: a line of totals, the problems, and then the groups.

If there are few groups, each gets a detailed section with a row per member. If there are many, they share one summary
table. Only groups that have problems or were requested by number then get a section. This keeps the page readable even
with 200 groups.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence

lazy from rich.console import Group, RenderableType
lazy from rich.padding import Padding
lazy from rich.text import Text

from dwctl.tables import Column, Table, table, to_rich_text
from dwd.base.units import counted, format_bytes, natural_sort_key
lazy from dwd.pb.admin.v1 import consensus_pb2

WHOLE_GROUPS_MAX = 6
"""Up to this many groups, every group is shown in detail. With more groups, each gets one row in a table."""
TROUBLED_MAX = 8
"""The maximum number of problems listed, and of groups shown in detail below the summary table."""
HASH_CHARS = 10
BAR_CELLS = 20
FINE = frozenset({"leader", "replicate", "follower"})


def title(found: consensus_pb2.RaftStatusReply) -> str:
    """Returns the page's first line, which counts the Raft groups in total and by state."""
    groups = found.groups
    led = sum(1 for g in groups if g.leader)
    parts = [f"{counted(len(groups), 'group')}, {led} with a leader"]
    troubles = {
        "in joint consensus": sum(1 for g in groups if g.joint),
        "asleep": sum(1 for g in groups if g.hibernating),
        "pinned by an operator": sum(1 for g in groups if g.membership == "pinned"),
        "snapshots in transfer": sum(1 for g in groups for _ in list_snapshot_transfers(g)),
    }
    parts += [f"{count} {what}" for what, count in troubles.items() if count]
    if found.recovery_epoch:
        parts.append(f"recovery epoch {format_recovery_epoch(found.recovery_epoch)}")
    return ", ".join(parts)


def format_recovery_epoch(epoch: int) -> str:
    """Formats a recovery epoch as COUNT.RANDOM.

    COUNT is the number of recoveries from a lost quorum. RANDOM distinguishes two recoveries with the same count.
    """
    return f"{epoch >> 32}.{epoch & 0xFFFFFFFF:08x}" if epoch else "0"


def list_raft_problems(found: consensus_pb2.RaftStatusReply) -> list[str]:
    """Returns a line for each problem of a node, Raft group or replica.

    An unreachable node is reported once, not for each of its replicas.
    """
    names = node_names_by_id(found)
    silent = {n.id for n in found.nodes if n.state != "up"}
    lines = [f"node {n.name or n.id} is {n.state}" for n in found.nodes if n.state != "up"]
    for node in found.nodes:
        lines += [f"node {node.name or node.id}: {trouble}" for trouble in _list_node_problems(node)]
    for group in found.groups:
        if not group.leader:
            lines.append(f"group {group.group} ({group.kind}) has no leader")
        lines += [f"group {group.group}: {m.own.alarm}" for m in group.members if m.own.alarm]
        lines += [
            f"group {group.group}: the replica on {names.get(m.node, m.node)} is {_describe_problem(m)}"
            for m in group.members
            if _describe_problem(m) and not (m.state == "unreachable" and m.node in silent)
        ]
    return lines


def _list_node_problems(node: consensus_pb2.RaftNode) -> Iterator[str]:
    """Yields the problems that keep a node from leading Raft groups: a wrong clock or a slow log disk."""
    if node.clock_off:
        direction = "ahead of" if node.clock_offset_seconds > 0 else "behind"
        yield f"its clock is {abs(node.clock_offset_seconds):.1f} s {direction} the other nodes; it cannot lead a group"
    if node.disk_slow:
        yield f"its log disk is slow (p99 {node.sync_seconds * 1000:.0f} ms); it transfers leadership to other nodes"


def _describe_problem(member: consensus_pb2.RaftMember) -> str:
    """Returns the member's problem, or an empty string."""
    if member.state == "quarantined":
        return f"quarantined: {member.own.quarantined}"
    if member.state == "failed":
        return f"failed: {member.own.failed}"
    if member.state in {"missing", "unreachable"}:
        return member.state
    if member.own.tail_doubt:
        return "possibly missing the end of its log"
    return ""


def tables(found: consensus_pb2.RaftStatusReply) -> list[Table]:
    """Returns the tables of groups, members, nodes and any snapshot transfers, for piped output."""
    names = node_names_by_id(found)
    sections = [
        _build_group_table(found.groups, names),
        _build_member_table(found.groups, names, with_group=True),
        _build_node_table(found),
    ]
    rows = [row for group in found.groups for row in _build_transfer_rows(group, names)]
    if rows:
        sections.append(table("snapshots", ("group", "from", "to", "done", "total", "reused"), rows))
    return sections


def _build_node_table(status: consensus_pb2.RaftStatusReply) -> Table:
    rows = []
    for node in sorted(status.nodes, key=lambda n: natural_sort_key(n.name or n.id)):
        up = node.state == "up"
        clock = f"{node.clock_offset_seconds * 1000:+.0f} ms{' off' if node.clock_off else ''}" if up else "-"
        sync = f"{node.sync_seconds * 1000:.1f} ms{' slow' if node.disk_slow else ''}" if node.sync_seconds else "-"
        rows.append((node.name or node.id, node.state, clock, sync))
    return table("nodes", (Column(name="node"), Column(name="state", is_state=True), "clock", "log sync"), rows)


def members_table(found: consensus_pb2.RaftStatusReply) -> Table:
    """Builds a table of the members of the groups in the status reply."""
    return _build_member_table(found.groups, node_names_by_id(found), with_group=False)


def render_raft_page(
    found: consensus_pb2.RaftStatusReply, *, width: int, height: int | None = None, whole: bool = False
) -> Group:
    """Renders the Raft status page. If `whole` is set, every group is shown in detail.

    Content that does not fit in `height` lines is replaced by a notice.
    """
    names = node_names_by_id(found)
    problems = list_raft_problems(found)
    parts: list[RenderableType] = [Text(title(found), style="bold red" if _has_leaderless_group(found) else "bold")]
    parts += [Text(f"  - {reason}", style="yellow") for reason in problems[:TROUBLED_MAX]]
    if len(problems) > TROUBLED_MAX:
        parts.append(Text(f"  - and {len(problems) - TROUBLED_MAX} more: use --json to see all", style="yellow"))
    blocks: Sequence[consensus_pb2.RaftGroup] = found.groups
    used = len(parts)
    if len(found.groups) > WHOLE_GROUPS_MAX and not whole:
        blocks = [g for g in found.groups if _needs_detailed_section(g)][:TROUBLED_MAX]
        listed = _build_group_table(found.groups, names)
        room = len(listed.rows) if height is None else max(3, height - used - 4 - 6 * len(blocks))
        parts.append(to_rich_text(_truncate(listed, room), width))
        if room < len(listed.rows):
            parts.append(
                Text(f"and {counted(len(listed.rows) - room, 'more group')}: dwctl raft status GROUP", style="dim")
            )
        used += min(room, len(listed.rows)) + 4
    for index, group in enumerate(blocks):
        lines = 4 + len(group.members) + sum(1 for _ in list_snapshot_transfers(group))
        rest = 1 if index + 1 < len(blocks) else 0  # the line that says so must fit too
        if height is not None and used + lines + rest > height:
            parts.append(
                Text(f"and {counted(len(blocks) - index, 'more group')}: dwctl raft status GROUP", style="dim")
            )
            break
        parts += _render_group(group, names, width)
        used += lines
    return Group(*parts)


def node_names_by_id(found: consensus_pb2.RaftStatusReply) -> dict[str, str]:
    return {node.id: node.name or node.id for node in found.nodes}


def _has_leaderless_group(status: consensus_pb2.RaftStatusReply) -> bool:
    return any(not g.leader for g in status.groups)


def _needs_detailed_section(group: consensus_pb2.RaftGroup) -> bool:
    return (
        not group.leader
        or group.joint
        or bool(group.doing)
        or any(_describe_problem(m) for m in group.members)
        or any(list_snapshot_transfers(group))
    )


def _truncate(source: Table, rows: int) -> Table:
    return Table(title=source.title, columns=source.columns, rows=source.rows[:rows])


# -- a group as a row ----------------------------------------------------------------------------------------------


def _build_group_table(groups: Iterable[consensus_pb2.RaftGroup], names: Mapping[str, str]) -> Table:
    columns = (
        Column(name="group", is_number=True),
        Column(name="kind", rank=3),
        Column(name="leader", is_state=True),
        Column(name="term", rank=2, is_number=True),
        Column(name="commit", rank=1, is_number=True),
        Column(name="lag", is_number=True),
        Column(name="log", rank=2, is_number=True),
        Column(name="first-last", rank=4),
        Column(name="membership", rank=3),
        Column(name="version", rank=4, is_number=True),
        Column(name="hash", rank=4),
        Column(name="members"),
    )
    rows = []
    for group in groups:
        leading = _find_leader(group)
        behind = max((m.lag_entries for m in group.members), default=0)
        span = _format_log_range(leading.own) if leading else "-"
        row = (str(group.group), group.kind, names.get(group.leader, group.leader) or "none", str(group.term))
        log = format_bytes(leading.own.log_bytes) if leading else "-"
        text = ", ".join(_format_member(m, names) for m in _sort_members(group.members, names))
        remarks = "".join(f" [{word}]" for word in _list_flags(group))
        rows.append(
            (
                *row,
                str(group.commit_index),
                str(behind),
                log,
                span,
                group.membership or "auto",
                str(group.version) if group.version else "-",
                _format_hash(leading),
                text + remarks,
            )
        )
    return table("groups", columns, rows)


def _find_leader(group: consensus_pb2.RaftGroup) -> consensus_pb2.RaftMember | None:
    return next((m for m in group.members if group.leader and m.node == group.leader), None)


def _list_flags(group: consensus_pb2.RaftGroup) -> Iterator[str]:
    if group.joint:
        yield "joint"
    if group.hibernating:
        yield "asleep"
    if group.doing:
        yield group.doing


def _format_member(member: consensus_pb2.RaftMember, names: Mapping[str, str]) -> str:
    remarks = [member.role] if member.role != "voter" else []
    remarks += ["outgoing"] if member.outgoing else []
    remarks += [member.state] if member.state not in FINE else []
    name = names.get(member.node, member.node)
    return f"{name} ({', '.join(remarks)})" if remarks else name


def _sort_members(
    members: Iterable[consensus_pb2.RaftMember], names: Mapping[str, str]
) -> list[consensus_pb2.RaftMember]:
    return sorted(members, key=lambda m: (m.role == "learner", natural_sort_key(names.get(m.node, m.node))))


# -- a group as a block --------------------------------------------------------------------------------------------


def _render_group(group: consensus_pb2.RaftGroup, names: Mapping[str, str], width: int) -> list[RenderableType]:
    head = Text("")
    head.append(f"group {group.group} {group.kind}", style="bold cyan")
    leader = names.get(group.leader, group.leader)
    head.append(f"  led by {leader}" if leader else "  no leader", style="green" if leader else "bold red")
    head.append(f"  term {group.term}  commit {group.commit_index:,}  members {group.membership or 'auto'}")
    if group.version:
        head.append(f"  version {group.version}")
    for word in _list_flags(group):
        head.append(f"  {word}", style="yellow")
    parts: list[RenderableType] = [Text(""), head]
    parts.append(Padding(to_rich_text(_build_member_table([group], names, with_group=False), width - 2), (0, 0, 0, 2)))
    parts += [Text(f"  {line}", style="yellow") for line in _render_transfers(group, names)]
    return parts


def _build_member_table(
    groups: Iterable[consensus_pb2.RaftGroup], names: Mapping[str, str], *, with_group: bool
) -> Table:
    columns = (
        *((Column(name="group", is_number=True),) if with_group else ()),
        Column(name="node"),
        Column(name="role"),
        Column(name="state", is_state=True),
        Column(name="match", rank=1, is_number=True),
        Column(name="applied", is_number=True),
        Column(name="lag", is_number=True),
        Column(name="term", rank=3, is_number=True),
        Column(name="log", rank=2, is_number=True),
        Column(name="first-last", rank=2),
        Column(name="heard", rank=3, is_number=True),
        Column(name="hash", rank=3),
        Column(name="priority", rank=5, is_number=True),
        Column(name="replica", rank=5, is_id=True),
    )
    rows = []
    for group in groups:
        for m in _sort_members(group.members, names):
            row = _format_member_row(m, names)
            rows.append((str(group.group), *row) if with_group else row)
    return table("members", columns, rows)


def _format_member_row(m: consensus_pb2.RaftMember, names: Mapping[str, str]) -> tuple[str, ...]:
    has_report = m.HasField("own")
    own = m.own
    role = f"{m.role}, outgoing" if m.outgoing else f"{m.role}, relayed" if m.relayed else m.role
    return (
        names.get(m.node, m.node),
        role,
        m.state,
        str(m.match_index) if m.match_index else "-",
        str(own.applied_index) if has_report else "-",
        str(m.lag_entries) if m.match_index else "-",
        str(own.term) if has_report else "-",
        format_bytes(own.log_bytes) if has_report else "-",
        _format_log_range(own) if has_report else "-",
        f"{m.last_contact_seconds:.1f} s" if 0 < m.last_contact_seconds < 1e9 else "-",
        _format_hash(m),
        str(m.priority),
        m.replica,
    )


def _format_log_range(own: consensus_pb2.RaftReplica) -> str:
    """Renders the range of entries in the log, or only its start if it is empty."""
    last = own.last_index if own.last_index >= own.first_index else ""
    return f"{own.first_index}-{last}"


def _format_hash(member: consensus_pb2.RaftMember | None) -> str:
    return (member.own.state_hash[:HASH_CHARS] if member is not None else "") or "-"


# -- transfers -----------------------------------------------------------------------------------------------------


def list_snapshot_transfers(group: consensus_pb2.RaftGroup) -> Iterator[tuple[str, consensus_pb2.SnapshotTransfer]]:
    """Yields each snapshot transfer in the group, as a pair of receiving node and progress.

    The receiver's own report is used if there is one, and otherwise the leader's.
    """
    for member in group.members:
        if member.own.HasField("snapshot"):
            yield member.node, member.own.snapshot
        elif member.HasField("snapshot"):
            yield member.node, member.snapshot


def _build_transfer_rows(group: consensus_pb2.RaftGroup, names: Mapping[str, str]) -> Iterator[tuple[str, ...]]:
    for node, moving in list_snapshot_transfers(group):
        source = names.get(moving.source, moving.source) or "-"
        sizes = (str(moving.bytes_done), str(moving.bytes_total), str(moving.bytes_reused))
        yield (str(group.group), source, names.get(node, node), *sizes)


def _render_transfers(group: consensus_pb2.RaftGroup, names: Mapping[str, str]) -> Iterator[str]:
    for node, moving in list_snapshot_transfers(group):
        done, total = moving.bytes_done, moving.bytes_total
        filled = min(BAR_CELLS, BAR_CELLS * done // total) if total else 0
        share = f"{100 * done / total:3.0f} %" if total else "starting"
        reused = f", {format_bytes(moving.bytes_reused)} reused" if moving.bytes_reused else ""
        bar = "\u2588" * filled + "\u2591" * (BAR_CELLS - filled)
        source = names.get(moving.source, moving.source) or "leader"
        size = f" of {format_bytes(total)}" if total else ""
        yield f"snapshot {source} \u2192 {names.get(node, node)} {bar} {share}{size}{reused}"
