"""Defines counters, histograms and gauges. Each metric is declared at module level, beside the code that records it.

Recording a value here costs well under a microsecond: a dict lookup and an addition, with no lock. The OpenTelemetry
SDK needs over ten microseconds, and one S3 PUT records dozens of values. This module therefore stores the values
itself, in OpenTelemetry's data model. `dwd.runtime.observability.exposition` and `dwd.runtime.observability.otlp`
export them.

Invariants:
* Counters and histograms are cumulative since the process started. Concurrent threads never lose an addition.
* A metric holds at most `LABEL_SETS_MAX` label sets. Further ones are counted under `{overflow="true"}`.

Hazard: additions take no lock, and so rely on the GIL. CPython switches threads only at a call or a backward jump. `+=`
on a number in an attribute slot or a list involves neither. An interpreter without the GIL would lose additions.
"""

import re
from bisect import bisect_left
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, field
from enum import Enum
from functools import lru_cache
from itertools import islice, pairwise
from threading import Lock
from typing import NamedTuple

import structlog

from dwd.base.errors import InvariantViolation
from dwd.base.frozen import frozen

LABEL_SETS_MAX = 1_000
READINGS_MAX = 5_000
"""The maximum number of label sets from one gauge callback. Further sets are dropped, with a warning."""
OVERFLOW: tuple[tuple[str, str], ...] = (("overflow", "true"),)

SECONDS_BOUNDS = (
    0.000_25,
    0.000_5,
    0.001,
    0.002_5,
    0.005,
    0.01,
    0.025,
    0.05,
    0.1,
    0.25,
    0.5,
    1.0,
    2.5,
    5.0,
    10.0,
    30.0,
    60.0,
)
BYTES_BOUNDS = tuple(float(4**power) for power in range(5, 17))
COUNT_BOUNDS = (1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1024.0, 4096.0, 16384.0)

Label = str | int
Key = tuple[tuple[str, Label], ...]
Reading = float | Iterable[tuple[float, Mapping[str, Label]]]
"""What a gauge's callback returns: one value, or one per label set."""

_log = structlog.get_logger("dwd.observability")
_NAME = re.compile(r"[a-z][a-z0-9_]*(\.[a-z][a-z0-9_]*)*")


class Audience(Enum):
    """Who needs a metric."""

    ON_CALL = "on call"
    """On-call engineers, who detect and locate problems."""
    PLANNERS = "planners"
    """Whoever buys disks, nodes and links."""
    OWNERS = "owners"
    """Whoever owns an application and its buckets."""
    AUDITORS = "auditors"
    """The people responsible for security and compliance."""
    DEVELOPERS = "developers"
    """Whoever changes or tunes dwd."""


@frozen
class Declaration:
    """A metric's name, description, unit, labels and audience. `unit` is a UCUM code: "s", "By", "1" or "{thing}"."""

    name: str
    description: str
    unit: str
    labels: tuple[str, ...]
    needed_by: Audience | None


class Exemplar(NamedTuple):
    """An example request for a histogram bucket. `trace_id` is empty unless the request's trace was sampled."""

    value: float
    unix_ms: int
    request_id: str
    trace_id: str


@dataclass(slots=True)
class Distribution:
    """A histogram's data for one label set. `counts` has one more element than the bounds."""

    counts: list[int]
    total: float = 0.0
    exemplars: dict[int, Exemplar] = field(default_factory=dict)
    """The newest exemplar of each bucket, keyed by the bucket's index in `counts`."""

    @property
    def count(self) -> int:
        return sum(self.counts)


@dataclass(slots=True)
class _Sum:
    total: float = 0


class Instrument:
    """A declared metric."""

    def __init__(self, declared: Declaration) -> None:
        self.declared = declared
        self.name = declared.name
        self.description = declared.description
        self.unit = declared.unit
        self.labels = declared.labels
        self._lock = Lock()


class Cumulative[Cell: (_Sum, Distribution)](Instrument):
    """The base of counters and histograms. It accumulates one value, called a cell, for each label set."""

    def __init__(self, declared: Declaration, empty: Callable[[], Cell]) -> None:
        super().__init__(declared)
        self._empty: Callable[[], Cell] = empty
        self._cells: dict[Key, Cell] = {}
        self._as_written: dict[Key, Cell] = {}
        """An index of the cells by labels in the order that callers passed them, so that recording needs no sort."""

    def remove_series(self, label: str, values: Set[str]) -> None:
        """Ends the series in which `label` has one of these values."""
        with self._lock:
            self._cells = {key: cell for key, cell in self._cells.items() if dict(key).get(label) not in values}
            self._as_written = {}

    def _get_or_create_cell(self, written: Key) -> Cell:
        key = normalize_labels(written)
        with self._lock:
            if key not in self._cells and len(self._cells) >= LABEL_SETS_MAX:
                return self._cells.setdefault(OVERFLOW, self._empty())
            self._as_written[written] = cell = self._cells.setdefault(key, self._empty())
            return cell


class Counter(Cumulative[_Sum]):
    """A sum that only grows."""

    def __init__(self, declared: Declaration) -> None:
        super().__init__(declared, _Sum)
        self._followed: Callable[[], Reading] = tuple

    def add(self, amount: float = 1, /, **labels: Label) -> None:
        """Adds to the counter.

        Use a few fixed label names with small value sets: never a key, address or request ID.
        """
        key = tuple(labels.items()) if labels else ()
        cell = self._as_written.get(key) or self._get_or_create_cell(key)
        cell.total += amount

    def include_totals(self, totals: Callable[[], Reading]) -> None:
        """Makes `values` add the totals from a callback, for counts that are kept elsewhere, such as in the kernel."""
        self._followed = totals

    def values(self) -> dict[Key, float]:
        """Returns the sums by sorted label set."""
        with self._lock:
            totals = {key: cell.total for key, cell in self._cells.items()}
        for total, key in () if self._followed is tuple else _read_callback(self.name, self._followed):
            totals[key] = totals.get(key, 0) + total
        return totals


class Histogram(Cumulative[Distribution]):
    """How a measured value is distributed over fixed buckets (upper bounds inclusive)."""

    def __init__(self, declared: Declaration, bounds: Sequence[float]) -> None:
        super().__init__(declared, lambda: Distribution([0] * (len(bounds) + 1)))
        if not bounds or any(low >= high for low, high in pairwise(bounds)):
            raise InvariantViolation(f"{self.name}: histogram bounds must increase")
        self.bounds = tuple(bounds)

    def record(self, value: float, exemplar: Exemplar | None = None, /, **labels: Label) -> None:
        """Counts one value. Labels follow the rule of `Counter.add`."""
        key = tuple(labels.items()) if labels else ()
        cell = self._as_written.get(key) or self._get_or_create_cell(key)
        bucket = bisect_left(self.bounds, value)
        cell.counts[bucket] += 1
        cell.total += value
        if exemplar is not None:
            cell.exemplars[bucket] = exemplar

    def merge(self, key: Key, more: Distribution) -> None:
        """Adds a distribution from another process to the series with the label set `key`."""
        cell = self._as_written.get(key) or self._get_or_create_cell(key)
        for bucket, count in enumerate(more.counts):
            cell.counts[bucket] += count
        cell.total += more.total
        cell.exemplars.update(more.exemplars)

    def snapshot_values(self, before: Mapping[Key, Distribution]) -> dict[Key, Distribution]:
        """Returns the distributions like `values`, but reuses those in `before` whose counts have not changed."""
        with self._lock:
            return {
                key: old
                if (old := before.get(key)) is not None and old.counts == cell.counts
                else Distribution(cell.counts.copy(), cell.total, cell.exemplars.copy())
                for key, cell in self._cells.items()
            }

    def values(self) -> dict[Key, Distribution]:
        """Returns a copy of the distributions by sorted label set."""
        return self.snapshot_values({})


class Gauge(Instrument):
    """A value that goes up and down, read from its callbacks when the metrics are exported.

    Several owners in one process (nodes of a test) may each add a callback; each removes its own when it stops.
    """

    def __init__(self, declared: Declaration) -> None:
        super().__init__(declared)
        self._callbacks: list[Callable[[], Reading]] = []

    def watch(self, callback: Callable[[], Reading]) -> Callable[[], None]:
        """Registers a callback, and returns a function that unregisters it. Callbacks may run on any thread."""
        with self._lock:
            self._callbacks.append(callback)

        def unwatch() -> None:
            with self._lock:
                if callback in self._callbacks:
                    self._callbacks.remove(callback)

        return unwatch

    def readings(self) -> Iterator[tuple[float, Key]]:
        """Yields the values by sorted label set. A callback that fails is logged and left out."""
        for callback in self.callbacks():
            yield from _read_callback(self.name, callback)

    def callbacks(self) -> tuple[Callable[[], Reading], ...]:
        with self._lock:
            return tuple(self._callbacks)


_instruments: dict[str, Instrument] = {}
_registering = Lock()


def counter(
    name: str, description: str, unit: str = "1", *, labels: tuple[str, ...] = (), needed_by: Audience | None = None
) -> Counter:
    """Declares a counter. `labels` lists the label names that callers pass to `add`."""
    declared = Declaration(name=name, description=description, unit=unit, labels=labels, needed_by=needed_by)
    return declare(Counter(declared))


def histogram(
    name: str,
    description: str,
    unit: str = "s",
    bounds: Sequence[float] | None = None,
    *,
    labels: tuple[str, ...] = (),
    needed_by: Audience | None = None,
) -> Histogram:
    """Declares a histogram. Without `bounds`, it uses the default buckets for its unit."""
    default_bounds = {"s": SECONDS_BOUNDS, "By": BYTES_BOUNDS}.get(unit, COUNT_BOUNDS)
    declared = Declaration(name=name, description=description, unit=unit, labels=labels, needed_by=needed_by)
    return declare(Histogram(declared, bounds or default_bounds))


def gauge(
    name: str,
    description: str,
    unit: str = "1",
    callback: Callable[[], Reading] | None = None,
    *,
    labels: tuple[str, ...] = (),
    needed_by: Audience | None = None,
) -> Gauge:
    """Declares a gauge, or reuses an identical earlier declaration, and adds `callback` to it if given."""
    declared = declare(
        Gauge(Declaration(name=name, description=description, unit=unit, labels=labels, needed_by=needed_by))
    )
    if callback is not None:
        declared.watch(callback)
    return declared


def instruments() -> tuple[Instrument, ...]:
    """Returns all declared metrics, sorted by name."""
    with _registering:
        return _sort_by_name(tuple(_instruments.values()))


@lru_cache(maxsize=1)
def _sort_by_name(declared: tuple[Instrument, ...]) -> tuple[Instrument, ...]:
    return tuple(sorted(declared, key=lambda instrument: instrument.name))


def get_instrument(name: str) -> Instrument | None:
    return _instruments.get(name)


@lru_cache(maxsize=16_384)
def normalize_labels(key: Key) -> Key:
    """Returns the label set sorted, with its values as strings."""
    return tuple(sorted((name, str(value)) for name, value in key))


def declare[Declared: Instrument](new: Declared) -> Declared:
    """Registers a metric, or returns the identical one declared earlier. Raises InvariantViolation on a conflict."""
    if _NAME.fullmatch(new.name) is None:
        raise InvariantViolation(f"invalid metric name: {new.name!r}")
    with _registering:
        known = _instruments.setdefault(new.name, new)
    if type(known) is not type(new) or known.declared != new.declared:
        raise InvariantViolation(f"metric {new.name} has two different declarations")
    return known


def _read_callback(name: str, callback: Callable[[], Reading]) -> list[tuple[float, Key]]:
    try:
        reading = callback()
        if isinstance(reading, int | float):
            return [(reading, ())]
        pairs = [
            (value, normalize_labels(tuple(labels.items()))) for value, labels in islice(reading, READINGS_MAX + 1)
        ]
    except Exception as error:  # noqa: BLE001 - one broken gauge must not take the others from the operator
        _log.warning("gauge failed", metric=name, error=repr(error), hint="report it if it repeats")
        return []
    if len(pairs) > READINGS_MAX:
        _log.warning("gauge has too many label sets", metric=name, kept=READINGS_MAX, hint="report it if it repeats")
    return pairs[:READINGS_MAX]
