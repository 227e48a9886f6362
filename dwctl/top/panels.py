"""Builds the panels of `dwctl top`: their columns, their rows, and the details shown when a row is opened."""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from itertools import starmap

from dwctl.tables import COLOURS, ID_CHARS, Column, Table, format_utc, table
from dwctl.top import cells
from dwctl.top.cells import UNKNOWN, Cell
from dwctl.top.rates import Flow, Rates
from dwctl.views import job_display
from dwctl.views.status_page import group_state
from dwd.base.frozen import frozen
from dwd.base.ids import group_kind
from dwd.base.units import counted, format_bytes, format_duration, natural_sort_key
lazy from dwd.pb.admin.v1 import admin_pb2, alerts_pb2, diagnosis_pb2, events_pb2, jobs_pb2, shards_pb2

HISTORY_CELLS = 24
SLOW_LOOP_SECONDS = 0.1
SLOW_SYNC_SECONDS = 0.05
CLOCK_SECONDS = 0.25
DRAWN = frozenset({"requests", "pressure", "share", "progress"})
"""The graphical columns, which repeat a numeric column as a bar or sparkline."""
_GROUP_STATES = {
    "working": Cell("working", "green"),
    "asleep": Cell("asleep", "dim"),
    "without a leader": Cell("no leader", "red"),
    "with a replica in quarantine": Cell("quarantine", "red"),
    "alarmed": Cell("alarmed", "red"),
}
_SHARD_JOBS = {"shard.split": "splitting", "shard.merge": "merging", "shard.move": "moving"}
Facts = Iterable[tuple[str, str]]


@frozen
class Row:
    """A panel row. `key` stays the same between refreshes. `details` is called only when the row is opened."""

    key: str
    cells: tuple[Cell, ...]
    details: Callable[[], Facts] = tuple


@frozen
class Panel:
    """A table on the screen. `order` is the index of the default sort column, and `headed` enables column headers."""

    name: str
    columns: tuple[Column, ...]
    rows: tuple[Row, ...]
    order: int = 0
    headed: bool = True


def as_table(panel: Panel, rows: Iterable[Row]) -> Table:
    """Converts a panel to a table for piped output, without its graphical columns."""
    positions = [position for position, column in enumerate(panel.columns) if column.name not in DRAWN]
    return table(
        panel.name, (panel.columns[i] for i in positions), ([row.cells[i].text for i in positions] for row in rows)
    )


def numeric_column(name: str, rank: int) -> Column:
    return Column(name=name, rank=rank, is_number=True)


NODE_COLUMNS = (
    *(Column(name="node"), Column(name="state"), Column(name="zone", rank=5)),
    *(numeric_column("req/s", 0), numeric_column("5xx/s", 6), numeric_column("in/s", 3), numeric_column("out/s", 3)),
    *(
        numeric_column("p50", 7),
        numeric_column("p99", 1),
        numeric_column("cpu", 2),
        numeric_column("mem", 4),
        numeric_column("loop", 4),
    ),
    *(numeric_column("sync", 6), numeric_column("behind", 7), numeric_column("clock", 8), numeric_column("leads", 6)),
    *(
        numeric_column("stored", 8),
        numeric_column("disk", 4),
        Column(name="version", rank=10),
        Column(name="requests", rank=9),
    ),
)
SHARD_COLUMNS = (
    *(Column(name="shard"), Column(name="state", rank=1), Column(name="leader", rank=1)),
    *(numeric_column("ops/s", 0), numeric_column("reads", 6), numeric_column("writes", 6), numeric_column("cpu", 5)),
    *(
        numeric_column("objects", 2),
        numeric_column("size", 4),
        numeric_column("limit", 1),
        Column(name="pressure", rank=3),
    ),
    *(numeric_column("behind", 4), numeric_column("term", 9), numeric_column("log", 9), Column(name="voters", rank=7)),
    Column(name="keys", rank=8),
)
TRAFFIC_COLUMNS = (
    *(Column(name="operation"), numeric_column("req/s", 0), numeric_column("4xx/s", 3), numeric_column("5xx/s", 2)),
    *(numeric_column("p50", 2), numeric_column("p90", 4), numeric_column("p99", 1), Column(name="share", rank=5)),
)
JOB_COLUMNS = (
    *(Column(name="job"), Column(name="kind"), Column(name="progress", rank=2), numeric_column("done", 1)),
    *(numeric_column("age", 3), Column(name="runner", rank=4), Column(name="step")),
)
ALERT_COLUMNS = (
    *(Column(name="severity"), Column(name="alert", rank=1), Column(name="state"), numeric_column("age", 2)),
    Column(name="what"),
)
EVENT_COLUMNS = (
    numeric_column("time", 0),
    Column(name="event", rank=2),
    Column(name="kind", rank=1),
    Column(name="what"),
)


def build_panels(found: diagnosis_pb2.Overview, rates: Rates) -> tuple[Panel, ...]:
    names = {node.id: node.name or node.id for node in found.status.nodes}
    loads = {shard.group: shard for shard in found.shards}
    shards = tuple(_build_shard_row(group, loads.get(group.group), names) for group in found.status.groups)
    alerts = tuple(_build_alert_row(rank, alert, found.status.now_unix_ms) for rank, alert in enumerate(found.alerts))
    return (
        Panel(name="nodes", columns=NODE_COLUMNS, rows=tuple(_build_node_rows(found.status, rates))),
        Panel(name="shards", columns=SHARD_COLUMNS, rows=shards, order=3),
        Panel(name="traffic", columns=TRAFFIC_COLUMNS, rows=tuple(_build_operation_rows(rates)), order=1),
        Panel(name="jobs", columns=JOB_COLUMNS, rows=tuple(map(_build_job_row, found.jobs)), headed=False),
        Panel(name="alerts", columns=ALERT_COLUMNS, rows=alerts, headed=False),
        Panel(
            name="events", columns=EVENT_COLUMNS, rows=tuple(starmap(event_row, enumerate(found.events))), headed=False
        ),
    )


def _build_node_rows(status: admin_pb2.ClusterStatusReply, rates: Rates) -> Iterator[Row]:
    leads = Counter(group.leader for group in status.groups)
    behind: dict[str, int] = {}
    for group in status.groups:
        for node_id, entries in _compute_member_lag(group).items():
            behind[node_id] = max(behind.get(node_id, 0), entries)
    devices: dict[str, list[admin_pb2.DeviceInfo]] = {}
    for device in status.devices:
        devices.setdefault(device.node, []).append(device)
    busiest = max((max(list(history)[-HISTORY_CELLS:]) for history in rates.node_history.values()), default=0.0)
    for node in status.nodes:
        up, disks = node.state == "up", [device for device in devices.get(node.id, []) if device.total_bytes]
        drawn = cells.sparkline(rates.node_history.get(node.id, ()), HISTORY_CELLS, top=busiest)
        row = (
            *(Cell(node.name or node.id, "bold"), _render_node_state(node), Cell(node.zone or "-")),
            *_render_traffic(rates.nodes.get(node.id)),
            cells.percentage(rates.cores.get(node.id)),
            cells.size(node.memory_bytes + node.child_memory_bytes if up else None),
            cells.seconds(node.loop_lag_seconds if up else None, slow=SLOW_LOOP_SECONDS),
            cells.seconds(node.sync_seconds or None, slow=SLOW_SYNC_SECONDS),
            cells.count(behind.get(node.id)),
            cells.seconds(node.clock_offset_seconds if up else None, slow=CLOCK_SECONDS),
            cells.count(leads[node.id]),
            cells.size(sum(device.used_bytes for device in disks) if disks else None),
            cells.percentage(max((1 - device.free_bytes / device.total_bytes for device in disks), default=None)),
            *(Cell(node.version or "-", "dim"), Cell(drawn, "cyan")),
        )
        yield Row(key=node.id, cells=row, details=partial(_describe_node, node, devices.get(node.id, [])))


def _render_node_state(node: admin_pb2.NodeInfo) -> Cell:
    if node.state != "up":
        return cells.state(node.state)
    if node.full:
        return Cell("full", "red")
    if node.standing not in {"", "active"}:
        return Cell(node.standing, "yellow")
    if node.failed_over or node.maintenance_until_unix_ms:
        return Cell("failed over" if node.failed_over else "maintenance", "yellow")
    return cells.state("up")


def _render_traffic(flow: Flow | None) -> tuple[Cell, ...]:
    if flow is None:
        return (UNKNOWN,) * 6
    return (
        *(cells.count(flow.requests), cells.count(flow.failed, alarming=True)),
        *(cells.size(flow.received), cells.size(flow.sent)),
        *(cells.seconds(flow.percentile(0.5)), cells.seconds(flow.percentile(0.99))),
    )


def _describe_node(node: admin_pb2.NodeInfo, devices: Iterable[admin_pb2.DeviceInfo]) -> Facts:
    yield from (("gRPC", node.grpc), ("S3", node.s3), ("admin", node.admin))
    if node.HasField("uptime_seconds"):
        yield "uptime", format_duration(node.uptime_seconds)
    if node.maintenance_until_unix_ms:
        yield "maintenance", f"until {format_utc(node.maintenance_until_unix_ms)} {node.maintenance_reason}"
    for device in devices:
        room = f", {format_bytes(device.used_bytes)} used, {format_bytes(device.free_bytes)} free"
        reason = f": {device.reason}" if device.reason else ""
        yield f"device {device.id[:ID_CHARS]}", f"{device.state}{room if device.total_bytes else ''}{reason}"
    yield "see", f"dwctl why {node.name or node.id}"


def _compute_member_lag(group: admin_pb2.GroupInfo) -> dict[str, int]:
    """Counts the committed log entries that each member lacks. Returns an empty dict if no leader has reported."""
    if not any(member.state == "leader" for member in group.members):
        return {}
    return {peer.node: 0 if peer.leader else max(0, group.commit_index - peer.match_index) for peer in group.members}


def _build_shard_row(group: admin_pb2.GroupInfo, shard: shards_pb2.ShardInfo | None, names: Mapping[str, str]) -> Row:
    """Builds a Raft group's row in the shards panel.

    `shard` is None for the groups that hold cluster-wide state or the audit log. Their load and size are shown as "-".
    """
    state = _GROUP_STATES.get(group_state(group), Cell("degraded", "yellow"))
    if shard is not None and shard.job and group.leader:
        state = Cell(_SHARD_JOBS.get(shard.job_kind, shard.job_kind), "cyan")
    voters = sorted(
        (names.get(member.node, member.node) for member in group.members if member.role == "voter"),
        key=natural_sort_key,
    )
    row = (
        *(
            Cell(str(group.group) if group_kind(group.group) == "shard" else group_kind(group.group), "bold"),
            state,
            Cell(names.get(group.leader, "-")),
        ),
        *_render_load(shard),
        cells.count(max(_compute_member_lag(group).values(), default=None)),
        *(cells.count(group.term), cells.size(group.log_bytes), Cell(" ".join(voters), "dim")),
        Cell("-" if shard is None else f"{shard.start or 'first'} → {shard.end or 'last'}", "dim"),
    )
    return Row(key=str(group.group), cells=row, details=partial(_describe_shard, group, names))


def _render_load(shard: shards_pb2.ShardInfo | None) -> tuple[Cell, ...]:
    if shard is None or not shard.leader:
        return (UNKNOWN,) * 8
    load = shard.load
    return (
        *(
            cells.count(load.operations),
            cells.count(load.reads),
            cells.count(load.writes),
            cells.percentage(load.processor),
        ),
        *(
            cells.count(shard.objects),
            cells.size(shard.bytes),
            cells.percentage(shard.pressure),
            cells.bar(shard.pressure),
        ),
    )


def _describe_shard(group: admin_pb2.GroupInfo, names: Mapping[str, str]) -> Facts:
    behind = _compute_member_lag(group)
    if group.alarm or group.quarantined:
        yield "trouble", group.alarm or group.quarantined
    for member in group.members:
        lag = (
            f", {counted(behind[member.node], 'entry', 'entries', commas=True)} behind"
            if behind.get(member.node)
            else ""
        )
        yield f"on {names.get(member.node, member.node)}", f"{member.role}, {member.state}{lag}"
    yield "see", f"dwctl shard show {group.group}" if group.group else "dwctl raft status 0"


def _build_operation_rows(rates: Rates) -> Iterator[Row]:
    total = rates.total.requests if rates.total else 0.0
    for name, flow in sorted(rates.operations.items()):
        row = (
            *(Cell(name, "bold" if flow.requests else "dim"), cells.count(flow.requests if rates.total else None)),
            *(cells.count(flow.refused), cells.count(flow.failed, alarming=True)),
            *(cells.seconds(flow.percentile(part)) for part in (0.5, 0.9, 0.99)),
            cells.bar(flow.requests / total if total else 0.0, high=2),
        )
        yield Row(key=name, cells=row, details=partial(_render_histogram, flow))


def _render_histogram(flow: Flow) -> Facts:
    for position, rate in enumerate(flow.durations):
        if rate:
            side, bound = ("up to", flow.bounds[position]) if position < len(flow.bounds) else ("over", flow.bounds[-1])
            part = rate / flow.requests
            yield f"{side} {cells.seconds(bound).text}", f"{cells.bar(part, 20).text} {part:.1%}"


def _build_job_row(job: jobs_pb2.JobInfo) -> Row:
    done = min(1.0, job.done / job.total) if job.total else job.step / max(1, len(job.steps))
    waits = job_display.describe_blocker(job_display.Seen(job=job))
    doing = "  ".join(filter(None, (job_display.format_job_step(job), job_display.format_job_counts(job), waits)))
    row = (
        *(Cell(job.job, "bold"), Cell(job.kind), cells.bar(done, high=2), cells.percentage(done, high=2)),
        *(cells.seconds(max(0, job.now_unix_ms - job.created_unix_ms) / 1000), Cell(job.runner_name or "-")),
        Cell(doing, "yellow" if waits or job.state == "paused" else ""),
    )
    return Row(key=job.job, cells=row, details=partial(_describe_job, job))


def _describe_job(job: jobs_pb2.JobInfo) -> Facts:
    yield from sorted(job.arguments.items())
    yield "started by", job.asked_by
    yield from (("plan", line) for line in job.lines)
    yield "see", f"dwctl job watch {job.job}"


def _build_alert_row(rank: int, alert: alerts_pb2.AlertInfo, now_unix_ms: int) -> Row:
    """Builds an alert's row.

    `rank` is the alert's position in the reply, which lists the most severe first. The severity column sorts by `rank`.
    """
    name, loud = alert.id or alert.rule, alert.state == "firing" and not alert.muted_by
    row = (
        Cell(alert.severity, COLOURS.get(alert.severity, "") if loud else "dim", rank),
        *(Cell(alert.id or "-", "bold"), cells.state("muted" if alert.muted_by else alert.state)),
        *(cells.seconds(max(0, now_unix_ms - alert.fired_unix_ms) / 1000), Cell(alert.summary)),
    )
    facts = {"observed": alert.explanation, "rule": alert.rule, "muted by": alert.muted_by, "remedy": alert.command}
    rows = (*((fact, text) for fact, text in facts.items() if text), ("see", f"dwctl why alert/{name}"))
    return Row(key=name, cells=row, details=lambda: rows)


def event_row(number: int, event: events_pb2.Event) -> Row:
    style = "yellow" if event.severity == "warning" else ""
    row = (Cell(clock_time(event.unix_ms), "dim", number), Cell(event.id, "dim"), Cell(event.kind, "cyan"))
    facts = {"at": format_utc(event.unix_ms), "about": ", ".join(event.about), "caused by": event.cause, "by": event.by}
    return Row(
        key=event.id,
        cells=(*row, Cell(event.text, style)),
        details=lambda: [*((name, text) for name, text in facts.items() if text), ("see", f"dwctl why {event.id}")],
    )


def clock_time(unix_ms: int) -> str:
    """Renders the time of day in UTC: "12:00:00Z"."""
    return format_utc(unix_ms).rpartition(" ")[2]
