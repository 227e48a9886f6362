"""Puts all metrics into OpenTelemetry's data model."""

from __future__ import annotations

from typing import cast

from opentelemetry.sdk.metrics import Exemplar
from opentelemetry.sdk.metrics import export as otel

from dwd.base.frozen import frozen
from dwd.base.work import Work
from dwd.runtime.observability import metrics
from dwd.runtime.observability.otlp.spans import SCOPE, resource_of

_CUMULATIVE = otel.AggregationTemporality.CUMULATIVE
_NOT_KEPT = cast("float", None)
"""OTLP makes a histogram's least and greatest value optional, although the SDK's types do not."""


@frozen
class Period:
    """Counters hold what happened between these two Unix times."""

    began_ns: int
    now_ns: int


def collect(node: str, period: Period) -> Work[otel.MetricsData]:
    """Returns all metrics that have series. Run it on the event loop, where gauges are read."""
    found = []
    for instrument in metrics.instruments():
        data = _data(instrument, period)
        if data is not None and data.data_points:
            found.append(
                otel.Metric(name=instrument.name, description=instrument.description, unit=instrument.unit, data=data)
            )
            yield
    scope = otel.ScopeMetrics(scope=SCOPE, metrics=found, schema_url="")
    return otel.MetricsData([otel.ResourceMetrics(resource=resource_of(node), scope_metrics=[scope], schema_url="")])


def _data(instrument: metrics.Instrument, period: Period) -> otel.Sum | otel.Gauge | otel.Histogram | None:
    match instrument:
        case metrics.Counter():
            numbers = [_number(value, key, period) for key, value in instrument.values().items()]
            return otel.Sum(data_points=numbers, aggregation_temporality=_CUMULATIVE, is_monotonic=True)
        case metrics.Histogram():
            shapes = [_shape(instrument, key, value, period) for key, value in instrument.values().items()]
            return otel.Histogram(data_points=shapes, aggregation_temporality=_CUMULATIVE)
        case metrics.Gauge():
            return otel.Gauge(data_points=[_number(value, key, period) for value, key in instrument.readings()])
        case _:
            return None


def _number(value: float, key: metrics.Key, period: Period) -> otel.NumberDataPoint:
    return otel.NumberDataPoint(
        attributes=dict(key), start_time_unix_nano=period.began_ns, time_unix_nano=period.now_ns, value=float(value)
    )


def _shape(
    histogram: metrics.Histogram, key: metrics.Key, shape: metrics.Distribution, period: Period
) -> otel.HistogramDataPoint:
    return otel.HistogramDataPoint(
        attributes=dict(key),
        start_time_unix_nano=period.began_ns,
        time_unix_nano=period.now_ns,
        count=shape.count,
        sum=shape.total,
        bucket_counts=shape.counts,
        explicit_bounds=histogram.bounds,
        min=_NOT_KEPT,
        max=_NOT_KEPT,
        exemplars=[
            Exemplar({"request_id": one.request_id}, float(one.value), one.unix_ms * 1_000_000)
            for one in shape.exemplars.values()
        ],
    )
