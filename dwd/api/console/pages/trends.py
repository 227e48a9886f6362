"""Builds a page section that graphs the history of one gauge metric, with a line for each value of a label."""

from dwd.api.console.graph import Graph, Line, Unit
from dwd.api.console.history import SPANS, parse_time_range, query_history
from dwd.api.console.page import Part, Values, View

LINES_MAX = 6


def build_trend_part(metric: str, *, by: str, combine: str, unit: Unit) -> Part:
    """Returns a page part named `trend` that graphs a metric. Each point is the maximum over its time interval.

    The page must declare the `span` query parameter, which selects the graph's time range.
    """

    async def load(view: View) -> Values:
        span = parse_time_range(view)
        past = await query_history(
            view, [{"metric": metric, "read": "max", "by": [by], "combine": combine}], SPANS[span]
        )
        highest = sorted(past.series(0).items(), key=lambda series: -max(value or 0 for value in series[1]))
        lines = [Line(label=label, values=values) for label, values in sorted(highest[:LINES_MAX])]
        return {"graph": Graph(unix_ms=past.unix_ms, lines=lines, unit=unit), "spans": SPANS, "span": span}

    return Part(name="trend", load=load, seconds=15)
