"""Writes all metrics as the text that Prometheus scrapes, a bounded piece at a time.

Source: Prometheus, "Exposition formats" (text 0.0.4), and the OpenMetrics specification 1.0.0.
"""

import math
import zlib
from collections.abc import Iterable, Iterator
from enum import Enum
from functools import lru_cache
from itertools import accumulate, chain, islice

from dwd.base.work import Work
from dwd.runtime.observability import metrics
from dwd.runtime.observability.busiest import BUCKETS
from dwd.runtime.observability.metrics import Counter, Exemplar, Gauge, Histogram, Instrument, Key
from dwd.runtime.observability.prometheus_names import UNIT_WORDS, family_name, prometheus_name

PIECE_LINES = 1_000
_GZIP_LEVEL, _GZIP_WINDOW = 1, 16 + zlib.MAX_WBITS
_ESCAPES = str.maketrans({"\\": r"\\", "\n": r"\n", '"': r"\""})


class Form(Enum):
    """An exposition format. Each value is the format's media type."""

    PROMETHEUS = "text/plain; version=0.0.4; charset=utf-8"
    OPENMETRICS = "application/openmetrics-text; version=1.0.0; charset=utf-8"


def render(
    form: Form = Form.PROMETHEUS, *, gzip: bool = False, by_bucket: bool = True, also: Iterable[Instrument] = ()
) -> Work[list[bytes]]:
    """Renders all metrics as text, and returns the text in chunks. Only the OpenMetrics format includes exemplars.

    Run it on the event loop, because gauges must be read there. If `by_bucket` is false, the metrics that are labeled
    by S3 bucket are left out. `also` lists extra, unregistered metrics to include.
    """
    private = {BUCKETS.name, "what"}  # the description of an operation can name a bucket
    shown = (metric for metric in metrics.instruments() if by_bucket or private.isdisjoint(metric.labels))
    lines = chain.from_iterable(_format_family(instrument, form) for instrument in chain(shown, also))
    if form is Form.OPENMETRICS:
        lines = chain(lines, ["# EOF\n"])
    compressor = zlib.compressobj(_GZIP_LEVEL, wbits=_GZIP_WINDOW) if gzip else None
    pieces = []
    while piece := "".join(islice(lines, PIECE_LINES)).encode(errors="replace"):
        pieces.append(compressor.compress(piece) if compressor else piece)
        yield
    return [piece for piece in (*pieces, compressor.flush() if compressor else b"") if piece]


def _format_family(instrument: Instrument, form: Form) -> Iterator[str]:
    """Yields a metric's header and sample lines, or nothing if it has no series."""
    name = prometheus_name(instrument)
    match instrument:
        case Histogram():
            kind, lines = "histogram", _format_histogram(name, instrument, exemplars=form is Form.OPENMETRICS)
        case Counter():
            kind, lines = "counter", format_samples(name, instrument.values())
        case Gauge():
            kind, lines = "gauge", format_samples(name, {key: value for value, key in instrument.readings()})
        case _:
            return
    if (first := next(lines, None)) is None:
        return
    if form is Form.OPENMETRICS:
        name = family_name(instrument.name, instrument.unit)
        yield f"# HELP {name} {instrument.description.translate(_ESCAPES)}\n# TYPE {name} {kind}\n"
        if instrument.unit in UNIT_WORDS:
            yield f"# UNIT {name} {UNIT_WORDS[instrument.unit]}\n"
    else:
        meaning = instrument.description.replace("\\", r"\\").replace("\n", r"\n")
        yield f"# HELP {name} {meaning}\n# TYPE {name} {kind}\n"
    yield first
    yield from lines


def format_samples(name: str, values: dict[Key, float]) -> Iterator[str]:
    return (f"{name}{_format_labels(key)} {_format_number(value)}\n" for key, value in values.items())


def _format_histogram(name: str, histogram: Histogram, *, exemplars: bool) -> Iterator[str]:
    bounds = [_format_number(bound) for bound in (*histogram.bounds, math.inf)]
    for key, distribution in histogram.values().items():
        labels = _format_labels(key)
        opening = f"{name}_bucket{labels[:-1]}," if labels else f"{name}_bucket{{"
        examples = (
            {bucket: _format_exemplar(exemplar) for bucket, exemplar in distribution.exemplars.items()}
            if exemplars
            else {}
        )
        for bucket, count in enumerate(accumulate(distribution.counts)):
            yield f'{opening}le="{bounds[bucket]}"}} {count}{examples.get(bucket, "")}\n'
        yield f"{name}_count{labels} {distribution.count}\n"
        yield f"{name}_sum{labels} {_format_number(distribution.total)}\n"


def _format_exemplar(exemplar: Exemplar) -> str:
    trace = f',trace_id="{exemplar.trace_id}"' if exemplar.trace_id else ""
    value = _format_number(exemplar.value)
    return f' # {{request_id="{exemplar.request_id}"{trace}}} {value} {exemplar.unix_ms / 1000:.3f}'


@lru_cache(maxsize=16_384)
def _format_labels(key: Key) -> str:
    pairs = ",".join(f'{name}="{str(value).translate(_ESCAPES)}"' for name, value in key)
    return f"{{{pairs}}}" if pairs else ""


def _format_number(value: float) -> str:
    if math.isfinite(value):
        return repr(float(value))
    return "NaN" if math.isnan(value) else "+Inf" if value > 0 else "-Inf"
