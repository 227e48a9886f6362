"""Lists all metrics, and the read functions (such as rate or quantile) that each one supports.

A process knows only the metrics of the modules that it has loaded. The history may contain others, which other nodes or
earlier processes recorded. `make docs` therefore writes all metric declarations to catalogue.jsonl, which this module
reads.
"""

import json
from difflib import get_close_matches
from pathlib import Path

from dwd.base.errors import InvalidArgument, NotFound
from dwd.runtime.observability import metrics
from dwd.runtime.observability.prometheus_names import prometheus_name
from dwd.runtime.observability.query import NODE, Query, Read
from dwd.runtime.pinned_package import read_package_file

PREFIX = "dwd."
ADDED_LABELS = ("gateway_worker", "device_process", "overflow")
"""The labels that any series may have, even if its metric does not declare them."""


def _parse(line: str) -> metrics.Instrument:
    name, its_kind, unit, labels, description, bounds = json.loads(line)
    meaning = metrics.Declaration(name=name, description=description, unit=unit, labels=tuple(labels), needed_by=None)
    if its_kind == "histogram":
        return metrics.Histogram(meaning, bounds)
    return metrics.Counter(meaning) if its_kind == "counter" else metrics.Gauge(meaning)


FILE = Path(__file__).with_suffix(".jsonl")
_SHIPPED = {metric.name: metric for metric in map(_parse, read_package_file(FILE).decode().splitlines())}


def instruments() -> dict[str, metrics.Instrument]:
    """Returns all metrics, sorted by name. Those that this process has not declared hold no values."""
    return dict(sorted((_SHIPPED | {metric.name: metric for metric in metrics.instruments()}).items()))


def find_metric(name: str) -> metrics.Instrument:
    """Finds a metric by its name, with or without `dwd.` in front, or by its name in Prometheus. Raises NotFound."""
    for full_name in (name, PREFIX + name):
        if match := metrics.get_instrument(full_name) or _SHIPPED.get(full_name):
            return match
    by_name = instruments()
    if match := next((metric for metric in by_name.values() if prometheus_name(metric) == name), None):
        return match
    close = get_close_matches(PREFIX + name.removeprefix(PREFIX), by_name, n=1, cutoff=0.8)
    hint = f"did you mean {close[0]}? " if close else ""
    raise NotFound("metrics.unknown", f"unknown metric {name}", hint=f"{hint}see `dwctl metrics list`")


def kind(instrument: metrics.Instrument) -> str:
    """Returns "counter", "gauge" or "histogram"."""
    return type(instrument).__name__.lower()


def supported_reads(instrument: metrics.Instrument) -> tuple[Read, ...]:
    """Returns the read functions that the metric supports, with the default first."""
    if isinstance(instrument, metrics.Histogram):
        return Read.QUANTILE, Read.MEAN, Read.RATE, Read.INCREASE
    if isinstance(instrument, metrics.Counter):
        return Read.RATE, Read.INCREASE
    return Read.VALUE, Read.MIN, Read.MEAN, Read.MAX


def require_supported_query(query: Query, instrument: metrics.Instrument) -> None:
    """Raises InvalidArgument if the metric lacks the query's read function, or a label that the query names."""
    if query.read not in supported_reads(instrument):
        raise InvalidArgument(
            "metrics.query",
            f"{instrument.name} is a {kind(instrument)} and does not support {query.read}",
            hint=f"use one of: {', '.join(supported_reads(instrument))}",
        )
    labels = (*instrument.labels, NODE)
    for label in (*query.by, *(matcher.label for matcher in query.where)):
        if label not in {*labels, *ADDED_LABELS}:
            hint = f"use one of: {', '.join(labels)}"
            raise InvalidArgument("metrics.query", f"{instrument.name} has no label {label}", hint=hint)


def unit_of(instrument: metrics.Instrument, read: Read) -> str:
    """Returns the unit of the values that the read function produces for this metric, such as "By/s"."""
    counted = isinstance(instrument, metrics.Histogram) and read in {Read.RATE, Read.INCREASE}
    return ("1" if counted else instrument.unit) + ("/s" if read is Read.RATE else "")
