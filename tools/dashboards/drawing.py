"""Makes Grafana's JSON of a board, with Grafana's foundation SDK."""

import json
from itertools import count
from typing import Any

from grafana_foundation_sdk.builders import bargauge, common, dashboard, prometheus, stat, timeseries
from grafana_foundation_sdk.cog.encoder import JSONEncoder
from grafana_foundation_sdk.models import common as looks
from grafana_foundation_sdk.models import dashboard as models
from grafana_foundation_sdk.models import units

from dwd.features.metrics import catalogue
from dwd.features.metrics.promql import to_promql
from dwd.runtime.observability.query import Match, Matcher, Query, Read
from tools.dashboards.parts import SHARE, Board, Line, Look, Panel

COLUMNS = 24
TAG = "dwd"
SOURCE = looks.DataSourceRef(type_val="prometheus", uid="${datasource}")
UNITS = {
    "s": units.Seconds,
    "By": units.BytesIEC,
    "By/s": units.BytesPerSecondIEC,
    "s/s": units.PercentUnit,
    SHARE: units.PercentUnit,
    "{request}/s": units.RequestsPerSecond,
}
LABELS = {"region": "dwd_region", "cluster": "cluster", "node": "node", "bucket": "bucket"}
"""The label that each variable chooses by. On a metric, `region` is the other region."""
_CHOSEN = {name: Matcher(label, f"${name}", Match.PATTERN) for name, label in LABELS.items()}


def document(board: Board) -> str:
    """Returns the text of the board's file."""
    made = (
        dashboard.Dashboard(f"dwd: {board.title}")
        .uid(f"dwd-{board.name}")
        .description(board.meaning)
        .tags([TAG])
        .refresh("30s")
        .time("now-3h", "now")
        .timezone("utc")
        .tooltip(models.DashboardCursorSync.CROSSHAIR)
        .link(_links())
        .with_variable(dashboard.DatasourceVariable("datasource").label("Data source").type("prometheus"))
    )
    lines = [line for panels in board.rows.values() for panel in panels for line in panel.lines]
    used = {"region", "cluster"} | {name for line in lines for name in _variables(line.query, line)}
    for name in LABELS:
        if name in used:
            made.with_variable(_variable(name))
    numbers = count(1)
    for title, panels in board.rows.items():
        made.with_row(dashboard.Row(title).id(next(numbers)))
        for panel, width in zip(panels, _widths(panels), strict=True):
            made.with_panel(_panel(panel).id(next(numbers)).span(width))
    return json.dumps(json.loads(JSONEncoder().encode(made.build())), indent=1, sort_keys=True) + "\n"


def _links() -> dashboard.DashboardLink:
    link = dashboard.DashboardLink("dwd").type(models.DashboardLinkType.DASHBOARDS).tags([TAG])
    return link.as_dropdown(True).include_vars(True).keep_time(True)


def _variable(name: str) -> dashboard.QueryVariable:
    """Each variable offers what those before it leave."""
    before = list(LABELS)[: list(LABELS).index(name)]
    metric = "dwd_gateway_bucket_requests_total" if name == "bucket" else "dwd_process_uptime_seconds"
    selector = ", ".join(f'{LABELS[one]}=~"${one}"' for one in before)
    return (
        dashboard.QueryVariable(name)
        .label(name.capitalize())
        .datasource(SOURCE)
        .query(f"label_values({metric}{{{selector}}}, {LABELS[name]})")
        .refresh(models.VariableRefresh.ON_TIME_RANGE_CHANGED)
        .sort(models.VariableSort.NATURAL_ASC)
        .multi(True)
        .include_all(True)
        .all_value(".*")
        .current(models.VariableOption(text="All", value="$__all"))
    )


def _variables(query: Query, line: Line) -> list[str]:
    bucket = "bucket" in catalogue.find_metric(query.metric).labels
    return ["region", "cluster", *["node"] * (not line.of_leader), *["bucket"] * bucket]


def _widths(panels: tuple[Panel, ...]) -> list[int]:
    """Numbers share a line. Of the others, a multiple of three stand three abreast, and else two.

    A panel that is left over fills its line.
    """
    numbers = sum(panel.look is Look.NUMBER for panel in panels)
    others = len(panels) - numbers
    abreast = 3 if others % 3 == 0 else min(2, others)
    widths = [COLUMNS // (numbers if panel.look is Look.NUMBER else abreast) for panel in panels]
    widths[-1] += -sum(widths) % COLUMNS
    return widths


def _panel(panel: Panel) -> Any:
    made = _graph(panel) if panel.look in {Look.GRAPH, Look.STACKED} else _present_value(panel)
    unit = panel.unit or catalogue.unit_of(
        catalogue.find_metric(panel.lines[0].query.metric), panel.lines[0].query.read
    )
    made.title(panel.title).description(panel.meaning).datasource(SOURCE)
    made.unit(UNITS.get(unit, units.OpsPerSecond if unit.endswith("/s") else units.Short))
    steps = [models.Threshold(value=value, color=colour) for value, colour in panel.limits or ((0, "blue"),)]
    made.thresholds(dashboard.ThresholdsConfig().mode(models.ThresholdsMode.ABSOLUTE).steps(steps))
    if panel.empty:
        made.no_value(panel.empty)
    for letter, line in zip("ABCDEFGH", panel.lines, strict=False):
        made.with_target(_target(line, panel.look).ref_id(letter))
    return made


def _graph(panel: Panel) -> timeseries.Panel:
    legend = common.VizLegendOptions().show_legend(True).display_mode(looks.LegendDisplayMode.LIST)
    tooltip = common.VizTooltipOptions().mode(looks.TooltipDisplayMode.MULTI).sort(looks.SortOrder.DESCENDING)
    made = timeseries.Panel().height(8).legend(legend.placement(looks.LegendPlacement.BOTTOM)).tooltip(tooltip)
    made.axis_soft_min(0).show_points(looks.VisibilityMode.NEVER).span_nulls(False).fill_opacity(8)
    if panel.look is Look.STACKED:
        made.stacking(common.StackingConfig().mode(looks.StackingMode.NORMAL)).fill_opacity(40)
    return made


def _present_value(panel: Panel) -> stat.Panel | bargauge.Panel:
    last = common.ReduceDataOptions().calcs(["lastNotNull"])
    if panel.look is Look.NUMBER:
        return stat.Panel().height(4).reduce_options(last).graph_mode(looks.BigValueGraphMode.NONE)
    made = bargauge.Panel().height(8).reduce_options(last).orientation(looks.VizOrientation.HORIZONTAL).min(0)
    made.display_mode(looks.BarGaugeDisplayMode.BASIC).text(
        common.VizTextDisplayOptions().title_size(12).value_size(14)
    )
    return made.max(1) if panel.unit == SHARE else made


def _target(line: Line, look: Look) -> prometheus.Dataquery:
    """Clusters are drawn apart, because their nodes and groups have the same names. A number sums them up."""
    apart = () if look is Look.NUMBER else ("cluster",)

    def expression(query: Query) -> str:
        window = "$__range" if query.read is Read.INCREASE and look is not Look.GRAPH else "$__rate_interval"
        return to_promql(query, where=[_CHOSEN[name] for name in _variables(query, line)], by=apart, window=window)

    text = expression(line.query)
    if line.divisor is not None:
        whole = expression(line.divisor)
        text = f"({text} or 0 * {whole}) / {whole}" if line.query.where else f"{text} / {whole}"
    words = [*(f"{{{{{label}}}}}" for label in (*apart, *line.query.by)), line.name]
    target = prometheus.Dataquery().datasource(SOURCE).expr(text).legend_format(" ".join(words).strip() or "all")
    if look in {Look.NUMBER, Look.BARS}:
        return target.instant()
    return target.range().exemplar(line.query.read is Read.QUANTILE)
