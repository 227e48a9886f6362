"""Gives a panel to each metric of the catalogue that no designed panel shows."""

from collections.abc import Sequence
from dataclasses import replace

from dwd.features.metrics import catalogue
from dwd.runtime.observability.metrics import Gauge, Histogram, Instrument
from dwd.runtime.observability.query import NODE, Combine
from tools.dashboards.parts import Board, Panel, line, panel

SECURITY = Board(
    name="security",
    title="Audit and security",
    meaning="The audit log, attacks, compliance, keys and sign-in.",
    rows={},
)
AREAS = {
    "overview": "alerting cluster",
    "blocks": "blocks depots trash",
    "raft": "meta raft shards",
    "s3": "connections gateway lifecycle notifying objects sql",
    "geo": "conflicts failover geo region",
    "slos": "slo",
    "jobs": "backup drills jobs runbooks runtime s3client transfer upgrade",
    "security": "advisories approvals audit compliance keys ldap operators security siem validation",
}
"""The areas of each board, where a metric is called `dwd.AREA.NAME`. All other areas go to the board `nodes`."""


def add_missing_panels(boards: Sequence[Board]) -> list[Board]:
    """Returns the boards with one more row for each area, below the designed rows."""
    lines = (one for board in boards for row in board.rows.values() for designed in row for one in designed.lines)
    shown = {one.query.metric for one in lines}
    board_of = {area: name for name, areas in AREAS.items() for area in areas.split()}
    rows = {board.name: dict(board.rows) for board in boards}
    for name, metric in catalogue.instruments().items():
        if name not in shown:
            area = name.split(".")[1]
            own, title = rows[board_of.get(area, "nodes")], f"Metrics: {area}"
            own[title] = (*own.get(title, ()), _build_panel(metric))
    return [replace(board, rows=rows[board.name]) for board in boards]


def _build_panel(metric: Instrument) -> Panel:
    if isinstance(metric, Gauge):
        # Several nodes may report the same fact, so they are drawn apart. Ages and states cannot be added up.
        combine = Combine.MAX if metric.unit in {"s", "1"} else Combine.SUM
        drawn = line(metric.name, by=" ".join((NODE, *metric.labels)), combine=combine)
    else:
        # A cluster has too many Raft groups for a line each.
        drawn = line(metric.name, by=" ".join(label for label in metric.labels if label != "group") or NODE)
    if isinstance(metric, Histogram):
        drawn = replace(drawn, query=replace(drawn.query, quantile=0.99), name="p99")
    return panel(metric.name, metric.description, drawn, empty="nothing reported")
