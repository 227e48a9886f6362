"""Translates queries to PromQL, so that rules and dashboards can run the same queries on Prometheus.

Prometheus gets the label `node` from its scrape configuration (`deploy/prometheus/prometheus.yml`).
"""

import json
from collections.abc import Sequence

from dwd.features.metrics.catalogue import find_metric
from dwd.runtime.observability import metrics
from dwd.runtime.observability.prometheus_names import prometheus_name
from dwd.runtime.observability.query import NOW, Combine, Matcher, Query, Read

_COMBINE = {Combine.SUM: "sum", Combine.MAX: "max", Combine.MIN: "min", Combine.MEAN: "avg"}
_OVER_WINDOW = {
    Read.MIN: "min_over_time",
    Read.MAX: "max_over_time",
    Read.MEAN: "avg_over_time",
    Read.RATE: "rate",
    Read.INCREASE: "increase",
}


def to_promql(query: Query, *, where: Sequence[Matcher] = (), by: Sequence[str] = (), window: str = "") -> str:
    """Translates the query to a PromQL expression. Raises NotFound for an unknown metric.

    `where` and `by` add to the query's matchers and grouping labels. `window` is used if the query has no window.
    """
    instrument = find_metric(query.metric)
    name, labels = prometheus_name(instrument), (*by, *query.by)
    braces = _format_matchers((*where, *query.where))
    duration = (
        format_promql_duration(query.window_seconds)
        if query.window_seconds
        else window or format_promql_duration(NOW.step)
    )
    ranged = f"{braces}[{duration}]"
    if query.read is Read.VALUE:
        return _format_aggregation(_COMBINE[query.combine], labels, name + braces)
    if isinstance(instrument, metrics.Histogram):
        if query.read is Read.QUANTILE:
            buckets = _format_aggregation("sum", (*labels, "le"), f"rate({name}_bucket{ranged})")
            return f"histogram_quantile({query.quantile:g}, {buckets})"
        if query.read is Read.MEAN:
            total, count = (
                _format_aggregation("sum", labels, f"rate({name}_{part}{ranged})") for part in ("sum", "count")
            )
            return f"({total} / {count})"
        name += "_count"
    return _format_aggregation(_COMBINE[query.combine], labels, f"{_OVER_WINDOW[query.read]}({name}{ranged})")


def selector(query: Query) -> str:
    """Returns the selector of the query's counter or gauge. Raises NotFound as `to_promql` does."""
    return prometheus_name(find_metric(query.metric)) + _format_matchers(query.where)


def format_promql_duration(seconds: int) -> str:
    """Writes seconds in the largest unit that divides them: 300 is `5m`."""
    for unit, size in (("d", 86_400), ("h", 3_600), ("m", 60)):
        if seconds and seconds % size == 0:
            return f"{seconds // size}{unit}"
    return f"{seconds}s"


def _format_matchers(matchers: Sequence[Matcher]) -> str:
    text = ", ".join(f"{matcher.label}{matcher.match}{json.dumps(matcher.value)}" for matcher in matchers)
    return f"{{{text}}}" if text else ""


def _format_aggregation(operator: str, labels: Sequence[str], inner: str) -> str:
    return f"{operator} by ({', '.join(dict.fromkeys(labels))}) ({inner})" if labels else f"{operator}({inner})"
