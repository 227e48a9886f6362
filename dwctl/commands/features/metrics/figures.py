"""Formats metric values for display."""

import math
from collections.abc import Mapping

from dwd.base.escaping import escape_invisible
from dwd.base.units import format_duration
lazy from dwd.pb.admin.v1 import metrics_pb2

_BYTES = tuple((1024**power, f" {name}") for power, name in enumerate(("B", "KiB", "MiB", "GiB", "TiB", "PiB")))
_SECONDS = ((1e-6, " µs"), (1e-3, " ms"), (1, " s"), (60, " min"), (3_600, " h"), (86_400, " d"))
_COUNTS = ((1, ""), (1e3, "k"), (1e6, "M"), (1e9, "G"), (1e12, "T"))


def choose_display_unit(value: float, unit: str) -> tuple[float, str]:
    """Chooses the unit in which to display `value`. Returns its divisor and suffix, such as (1024, " KiB/s")."""
    per = "/s" if unit.endswith("/s") else ""
    if unit == "s" and not value:
        return 1, " s"
    scales = _BYTES if unit.startswith("By") else _SECONDS if unit == "s" else _COUNTS
    size, name = next((scale for scale in reversed(scales) if abs(value) >= scale[0]), scales[0])
    return size, name + (" s/s" if unit == "s/s" else per)


def format_metric_value(value: float, unit: str) -> str:
    """Formats a value with three significant digits and a unit, such as "12.3 MiB/s", "4.5 ms" or "1.2k"."""
    size, name = choose_display_unit(value, unit)
    scaled = value / size
    decimals = min(6, max(0, 2 - math.floor(math.log10(abs(scaled))))) if scaled else 0
    text = f"{scaled:.{decimals}f}"
    return (text.rstrip("0").rstrip(".") if decimals else text) + name


def format_exact_value(value: float) -> str:
    """Formats a value for scripts to read, without scaling it or adding a unit."""
    return f"{value:.15g}"


def series_name(labels: Mapping[str, str]) -> str:
    return escape_invisible(" ".join(labels[name] or "-" for name in sorted(labels))) or "all"


def describe_aggregation(query: metrics_pb2.MetricQuery, step_seconds: int) -> str:
    """Describes how the query aggregates the metric, such as "p99 over 1 min, by node"."""
    how = f"p{query.quantile * 100:g}" if query.read == "quantile" else query.read
    over = "" if query.read == "value" else f" over {format_duration(query.window_seconds or step_seconds)}"
    return how + over + (f", by {', '.join(query.by)}" if query.by else "")


def values_per_step(series: metrics_pb2.MetricSeries, reply: metrics_pb2.QueryMetricsReply) -> list[float | None]:
    """Returns the series' value at each step of the reply's time range, with None where no data was recorded."""
    by_time = {point.unix_ms: point.value for point in series.points}
    return [
        by_time.get(unix_ms)
        for unix_ms in range(reply.start_unix_ms, reply.end_unix_ms + 1, reply.step_seconds * 1000 or 1000)
    ]


def choose_step_seconds(seconds: int, points: int) -> int:
    """Chooses the interval between data points, in seconds, for a time range that is `seconds` long.

    The interval gives at most `points` points. It is a multiple of the resolution at which the history is stored.
    """
    wanted = max(1.0, seconds / max(1, points))
    slot = 10 if seconds <= 3 * 3_600 and wanted <= 120 else 60 if seconds <= 15 * 86_400 and wanted <= 3_600 else 3_600
    return math.ceil(wanted / slot) * slot
