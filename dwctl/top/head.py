"""Renders the header of `dwctl top`: health, traffic, latency, data repair, and problems that need attention."""

from dwctl.tables import Line
from dwctl.top import cells
from dwctl.top.lines import justify_line, width_of_line
from dwctl.top.panels import clock_time
from dwctl.top.rates import HISTORY_MAX, Flow, Rates
from dwctl.views import heal_page, status_page
from dwd.base.escaping import escape_invisible
from dwd.base.units import counted, format_bytes
lazy from dwd.pb.admin.v1 import diagnosis_pb2

LABEL_CHARS = 9
FIGURES_CHARS = 57
"""The screen column where sparklines start. It is fixed so that they do not move when the numbers change."""
SPARKLINE_CELLS_MIN = 8


def render_header(found: diagnosis_pb2.Overview, rates: Rates, width: int, *, reasons_max: int) -> list[Line]:
    lines = [_render_title(found, width), *_render_traffic(rates, width), _render_healing(found)]
    if found.status.regions:
        lines.append([_render_label("regions"), (found.status.regions, "")])
    reasons = [*found.status.reasons, *found.heal.alarms]
    for number, reason in enumerate(reasons[:reasons_max], 1):
        more = len(reasons) - number if number == reasons_max else 0
        lines.append(justify_line([(f" ▲ {reason}", "yellow")], [(f"+{more} more " if more else "", "dim")], width))
    return lines


def format_plain_header(found: diagnosis_pb2.Overview, rates: Rates) -> list[str]:
    """Returns the header as plain, untruncated lines for piped output."""
    status = found.status
    figures = (
        " ".join("".join(text for text, _ in line).split())
        for line in (*_render_traffic(rates, 0), _render_healing(found))
    )
    texts = (status_page.title(status), status_page.usage_line(status), *figures, *status.reasons, *found.heal.alarms)
    return [escape_invisible(line) for line in texts]


def _render_title(overview: diagnosis_pb2.Overview, width: int) -> Line:
    status = overview.status
    up = sum(node.state == "up" for node in status.nodes)
    usage = status.usage
    stored = (
        f"{counted(usage.objects, 'object', commas=True)}, {format_bytes(usage.bytes)}"
        if usage.HasField("objects")
        else ""
    )
    left: Line = [
        (f" {status_page.name_store(status)} ", "bold reverse"),
        (f" ● {status_page.describe_health(status)}", status_page.choose_health_colour(status)),
        (f"   {up}/{len(status.nodes)} nodes", "" if up == len(status.nodes) else "yellow"),
    ]
    right: Line = [(f"{clock_time(status.now_unix_ms)} ", "dim")]
    if width_of_line([*left, *right]) + len(stored) + 4 <= width:
        left.append((f"   {stored}", ""))
    return justify_line(left, right, width) if width_of_line([*left, *right]) < width else left


def _render_traffic(rates: Rates, width: int) -> list[Line]:
    flow = rates.total or Flow()
    known = rates.total is not None
    requests = [
        *_render_figure("", cells.count(flow.requests if known else None), "/s"),
        *_render_figure("in", cells.size(flow.received if known else None), "/s"),
        *_render_figure("out", cells.size(flow.sent if known else None), "/s"),
        *(_render_figure("5xx", cells.count(flow.failed, alarming=True), "/s") if flow.failed else ()),
    ]
    latency = [
        piece for n in (50, 90, 99) for piece in _render_figure(f"p{n}", cells.seconds(flow.percentile(n / 100)))
    ]
    lines: list[Line] = []
    for position, (name, figures, style) in enumerate(
        (("requests", requests, "cyan"), ("latency", latency, "magenta"))
    ):
        line = [_render_label(name), *figures[:-1]]
        room = min(HISTORY_MAX, width - max(FIGURES_CHARS, width_of_line(line) + 1) - 1)
        drawn = cells.sparkline((sample[position] for sample in rates.history), room)
        lines.append(justify_line(line, [(f"{drawn} ", style)], width) if room >= SPARKLINE_CELLS_MIN else line)
    return lines


def _render_healing(overview: diagnosis_pb2.Overview) -> Line:
    heal = overview.heal
    fine = heal.HasField("degraded") and not heal.degraded and not heal.todo_bytes
    return [_render_label("heal"), (heal_page.title(heal), "red" if heal.violated else "" if fine else "yellow")]


def _render_label(name: str) -> tuple[str, str]:
    return f" {name:<{LABEL_CHARS}}", "dim"


def _render_figure(name: str, cell: cells.Cell, unit: str = "") -> Line:
    return [(f"{name} " if name else "", "dim"), (cell.text, cell.style or "bold"), (unit, "dim"), ("   ", "")]
