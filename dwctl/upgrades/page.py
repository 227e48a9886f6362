"""Renders upgrade checks, status and history."""

from collections.abc import Iterable, Iterator

lazy from rich.console import Group, RenderableType
lazy from rich.text import Text

from dwctl.tables import Column, Table, format_utc, table, to_rich_text
from dwctl.views.job_display import Seen, format_job_line
from dwd.base.units import format_duration
lazy from dwd.pb.admin.v1 import upgrades_pb2

STAGES = ("leaving", "switching", "catching up", "healing")


def checks_table(checks: Iterable[upgrades_pb2.UpgradeCheck]) -> Table:
    columns = ("check", Column(name="state", is_state=True), "found")
    return table("checks", columns, ((check.check, check.state, check.found) for check in checks))


def format_blocker_advice(checks: Iterable[upgrades_pb2.UpgradeCheck]) -> Iterator[str]:
    """Yields a line of advice for each pre-flight check that blocks the upgrade."""
    for item in checks:
        if item.state == "blocks":
            yield f"{item.check}: {item.hint}" + (f"; or accept it with --waive {item.check}" if item.waivable else "")


def status_lines(found: upgrades_pb2.UpgradeStatus) -> Iterator[str]:
    yield found.summary
    if found.stale:
        yield "warning: the control group has no leader, so this may be out of date"
    if (info := found.upgrade).number:
        yield f"upgrade {info.number}: started by {info.by} at {format_utc(info.started_unix_ms)}, method {info.method}"
        yield f"phase: {info.phase} since {format_utc(info.phase_unix_ms)}"
    facts = {
        "reason": "" if info.reason in found.summary else info.reason,
        "canary": info.soaked or info.canary,
        "waived": ", ".join(info.waived),
        "job": format_job_line(Seen(job=found.job)) if found.HasField("job") else "",
        "finalized at": found.finalized,
        "rollback": found.way_back,
        "next": found.next,
    }
    yield from (f"{name}: {text}" for name, text in facts.items() if text)


def nodes_table(found: upgrades_pb2.UpgradeStatus) -> Table:
    """Builds a table of the nodes, with the progress of each node's latest upgrade or rollback."""
    columns: tuple[str | Column, ...] = (
        "node",
        Column(name="zone", rank=2),
        Column(name="state", is_state=True),
        "release",
        Column(name="change", is_state=True),
        *(Column(name=stage, rank=3, is_number=True) for stage in STAGES),
        Column(name="took", rank=1, is_number=True),
    )
    latest = {change.node_name: change for change in found.passages}
    rows = [
        (node.name, node.zone or "-", node.state, node.release or "-", *_format_progress(latest.get(node.name)))
        for node in found.nodes
    ]
    return table("nodes", columns, rows)


def _format_progress(passage: upgrades_pb2.UpgradePassage | None) -> tuple[str, ...]:
    if passage is None:
        return ("-",) * (len(STAGES) + 2)
    change = f"{passage.stage}, {'back ' if passage.back else ''}to {passage.release}"
    took = (format_duration(passage.seconds[stage]) if stage in passage.seconds else "-" for stage in STAGES)
    whole = format_duration(sum(passage.seconds.values())) if passage.stage == "done" else "-"
    return (f"{change}: {passage.reason}" if passage.reason else change, *took, whole)


def render_status(found: upgrades_pb2.UpgradeStatus, width: int) -> RenderableType:
    """Returns the upgrade status as a `rich` renderable for the live view of `dwctl upgrade status --watch`."""
    summary, *others = status_lines(found)
    head = Text(summary, style="bold yellow" if found.needs_operator else "bold")
    return Group(head, *map(Text, others), Text(), to_rich_text(nodes_table(found), width))


def history_table(upgrades: Iterable[upgrades_pb2.UpgradeInfo]) -> Table:
    columns = (
        "upgrade",
        "from",
        "to",
        Column(name="phase", is_state=True),
        Column(name="started", rank=1),
        Column(name="phase since", rank=4),
        Column(name="by", rank=3),
        Column(name="reason", rank=2),
    )
    rows = (
        (
            str(upgrade.number),
            upgrade.source,
            upgrade.target,
            upgrade.phase,
            format_utc(upgrade.started_unix_ms),
            format_utc(upgrade.phase_unix_ms),
            upgrade.by,
            upgrade.reason or "-",
        )
        for upgrade in upgrades
    )
    return table("upgrades", columns, rows)
