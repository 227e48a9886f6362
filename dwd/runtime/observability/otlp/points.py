"""Converts dwd's metrics to OpenTelemetry's data model."""

from typing import cast

from opentelemetry.sdk.metrics import Exemplar
from opentelemetry.sdk.metrics import export as otel

from dwd.base.frozen import frozen
from dwd.base.work import Work
from dwd.runtime.observability import metrics
from dwd.runtime.observability.otlp.spans import SCOPE, build_node_resource

_CUMULATIVE = otel.AggregationTemporality.CUMULATIVE
_NOT_KEPT = cast("float", None)
"""The placeholder for a histogram's minimum and maximum, which dwd does not record.

OTLP makes both optional, but the SDK's types do not.
"""


@frozen
class Period:
    """The interval that cumulative metrics cover, in Unix nanoseconds."""

    began_ns: int
    now_ns: int


def collect(node: str, period: Period) -> Work[otel.MetricsData]:
    """Returns all metrics that have series. Run it on the event loop, where gauges are read."""
    exported = []
    for instrument in metrics.instruments():
        data = _convert_metric(instrument, period)
        if data is not None and data.data_points:
            exported.append(
                otel.Metric(name=instrument.name, description=instrument.description, unit=instrument.unit, data=data)
            )
            yield
    scope = otel.ScopeMetrics(scope=SCOPE, metrics=exported, schema_url="")
    return otel.MetricsData(
        [otel.ResourceMetrics(resource=build_node_resource(node), scope_metrics=[scope], schema_url="")]
    )


def _convert_metric(instrument: metrics.Instrument, period: Period) -> otel.Sum | otel.Gauge | otel.Histogram | None:
    match instrument:
        case metrics.Counter():
            numbers = [_build_number_point(value, key, period) for key, value in instrument.values().items()]
            return otel.Sum(data_points=numbers, aggregation_temporality=_CUMULATIVE, is_monotonic=True)
        case metrics.Histogram():
            points = [
                _build_histogram_point(instrument, key, value, period) for key, value in instrument.values().items()
            ]
            return otel.Histogram(data_points=points, aggregation_temporality=_CUMULATIVE)
        case metrics.Gauge():
            return otel.Gauge(
                data_points=[_build_number_point(value, key, period) for value, key in instrument.readings()]
            )
        case _:
            return None


def _build_number_point(value: float, key: metrics.Key, period: Period) -> otel.NumberDataPoint:
    return otel.NumberDataPoint(
        attributes=dict(key), start_time_unix_nano=period.began_ns, time_unix_nano=period.now_ns, value=float(value)
    )


def _build_histogram_point(
    histogram: metrics.Histogram, key: metrics.Key, distribution: metrics.Distribution, period: Period
) -> otel.HistogramDataPoint:
    return otel.HistogramDataPoint(
        attributes=dict(key),
        start_time_unix_nano=period.began_ns,
        time_unix_nano=period.now_ns,
        count=distribution.count,
        sum=distribution.total,
        bucket_counts=distribution.counts,
        explicit_bounds=histogram.bounds,
        min=_NOT_KEPT,
        max=_NOT_KEPT,
        exemplars=[
            Exemplar({"request_id": exemplar.request_id}, float(exemplar.value), exemplar.unix_ms * 1_000_000)
            for exemplar in distribution.exemplars.values()
        ],
    )
