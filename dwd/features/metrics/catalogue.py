"""Holds queries against what is declared: which metrics there are, and how each can be read."""

from __future__ import annotations

from difflib import get_close_matches

from dwd.base.errors import InvalidArgument, NotFound
from dwd.runtime.observability import metrics
from dwd.runtime.observability.prometheus_names import prometheus_name
from dwd.runtime.observability.query import NODE, Query, Read

PREFIX = "dwd."
ADDED_LABELS = ("gateway_worker", "overflow")
"""Series may have these labels without their being declared."""


def declared(name: str) -> metrics.Instrument:
    """Finds a metric by its name, with or without `dwd.` in front, or by its name in Prometheus. Raises NotFound."""
    if found := metrics.named(name) or metrics.named(PREFIX + name):
        return found
    by_name = {one.name: one for one in metrics.instruments()}
    if found := next((one for one in by_name.values() if prometheus_name(one) == name), None):
        return found
    close = get_close_matches(PREFIX + name.removeprefix(PREFIX), by_name, n=1, cutoff=0.8)
    hint = f"did you mean {close[0]}? " if close else ""
    raise NotFound("metrics.unknown", f"there is no metric {name}", hint=f"{hint}`dwctl metrics list` shows them all")


def kind(instrument: metrics.Instrument) -> str:
    """Returns "counter", "gauge" or "histogram"."""
    return type(instrument).__name__.lower()


def reads(instrument: metrics.Instrument) -> tuple[Read, ...]:
    """Returns how the metric can be read, the usual way first."""
    if isinstance(instrument, metrics.Histogram):
        return Read.QUANTILE, Read.MEAN, Read.RATE, Read.INCREASE
    if isinstance(instrument, metrics.Counter):
        return Read.RATE, Read.INCREASE
    return Read.VALUE, Read.MIN, Read.MEAN, Read.MAX


def require_answerable(query: Query, instrument: metrics.Instrument) -> None:
    """Raises InvalidArgument when the metric cannot be read in that way, or lacks a label that the query names."""
    if query.read not in reads(instrument):
        raise InvalidArgument(
            "metrics.query",
            f"{instrument.name} is a {kind(instrument)}, and has no {query.read}",
            hint=f"read one of {', '.join(reads(instrument))}",
        )
    labels = (*instrument.labels, NODE)
    for label in (*query.by, *(matcher.label for matcher in query.where)):
        if label not in {*labels, *ADDED_LABELS}:
            hint = f"its labels are {', '.join(labels)}"
            raise InvalidArgument("metrics.query", f"{instrument.name} has no label {label}", hint=hint)


def unit_of(instrument: metrics.Instrument, read: Read) -> str:
    """Returns the unit of what is read, such as "By/s"."""
    counted = isinstance(instrument, metrics.Histogram) and read in {Read.RATE, Read.INCREASE}
    return ("1" if counted else instrument.unit) + ("/s" if read is Read.RATE else "")
