"""Converts the names of metrics to their Prometheus form.

Source: OpenTelemetry specification, "Prometheus and OpenMetrics Compatibility", section "Metric Metadata".
"""

from dwd.runtime.observability.metrics import Counter, Instrument

UNIT_WORDS = {"s": "seconds", "By": "bytes", "By/s": "bytes_per_second"}
"""The name suffix for each unit. Other units, such as "1" and "{thing}", have no suffix."""


def prometheus_name(instrument: Instrument) -> str:
    """Returns the name to write in PromQL. The series of a histogram add `_bucket`, `_sum` and `_count` to it."""
    return family_name(instrument.name, instrument.unit) + ("_total" if isinstance(instrument, Counter) else "")


def family_name(name: str, unit: str) -> str:
    """Returns a metric's Prometheus name, without the `_total` suffix of a counter.

    For example, "dwd.geo.sent" with the unit "By" becomes `dwd_geo_sent_bytes`.
    """
    flat, word = name.replace(".", "_"), UNIT_WORDS.get(unit)
    return flat if word is None or flat.endswith(f"_{word}") else f"{flat}_{word}"
