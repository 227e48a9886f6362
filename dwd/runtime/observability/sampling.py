"""Decides at the end of a request whether its trace is kept, that is, exported to the OpenTelemetry collector."""

from collections.abc import Callable
from enum import Enum

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.units import MIB
from dwd.runtime.observability.metrics import Audience, counter
from dwd.runtime.observability.tracing import SPANS_MAX, Attribute, Recording
from dwd.runtime.observability.watched_requests import BUFFERS

SLOW_BYTES_PER_SECOND = 10 * MIB
"""The assumed transfer rate of a request's or response's body.

The time that the body needs at this rate is subtracted from the request's duration, so that large requests do not count
as slow.
"""
KEPT_PER_SECOND_MAX = 20
"""The maximum number of traces exported per second for each `Reason`.

During an outage, many requests fail. The limit keeps their traces from overloading the collector. Because each reason
has its own limit, those traces cannot displace the traces of slow requests either.
"""
TRACE_ID_DIGITS = 32

_DECIDED = counter(
    "dwd.traces.decided",
    "Traces by sampling decision: kept (failed, slow, sample) or dropped (ordinary, over_limit)",
    "{trace}",
    labels=("decision",),
    needed_by=Audience.DEVELOPERS,
)
EXPORTS = counter(
    "dwd.otlp.exports",
    "Successful and failed exports of traces and metrics to the collector",
    "{export}",
    labels=("signal", "outcome"),
    needed_by=Audience.ON_CALL,
)


class Reason(Enum):
    """Why a trace is kept."""

    FAILED = "failed"
    SLOW = "slow"
    SAMPLE = "sample"


@frozen
class Kept:
    """A trace on its way to the collector. `encoded` is what `Recording.encode` returns."""

    trace_id: str
    began_unix_ns: int
    encoded: bytes


class Sampler:
    """Selects the traces to export. `send` must not block, and returns whether it accepted the trace."""

    def __init__(self, send: Callable[[Kept], bool], *, slow_seconds: float, share: float) -> None:
        self._send, self._slow_seconds, self._share = send, slow_seconds, share
        self._sample_credit = 0.0
        self._second = 0
        self._kept = dict.fromkeys(Reason, 0)

    def sample_trace(self, root: Recording, request_id: str, *, body_bytes: int) -> str:
        """Decides whether to export a finished recording, and sends it if so.

        Returns the trace ID if the trace is exported, and an empty string otherwise.
        """
        now = root.trace.clock.monotonic()
        reason = self._choose_reason(root, now - root.began - body_bytes / SLOW_BYTES_PER_SECOND)
        if reason is None:
            _DECIDED.add(decision="ordinary")
            return ""
        if int(now) != self._second:
            self._second, self._kept = int(now), dict.fromkeys(Reason, 0)
        self._kept[reason] += 1
        if self._kept[reason] <= KEPT_PER_SECOND_MAX:
            root.attributes["dwd.kept"] = reason.value
            if root.trace.spans > SPANS_MAX:
                root.attributes["dwd.spans_dropped"] = root.trace.spans - SPANS_MAX
            began = root.trace.clock.unix_ms() * 1_000_000 - round((now - root.began) * 1e9)
            trace = Kept(trace_id=trace_id_of(request_id), began_unix_ns=began, encoded=root.encode())
            if self._send(trace):
                _DECIDED.add(decision=reason.value)
                return trace.trace_id
        _DECIDED.add(decision="over_limit")
        return ""

    def _choose_reason(self, root: Recording, seconds: float) -> Reason | None:
        if root.error:
            return Reason.FAILED
        if seconds >= self._slow_seconds:
            return Reason.SLOW
        self._sample_credit += self._share
        if self._sample_credit < 1:
            return None
        self._sample_credit -= 1
        return Reason.SAMPLE


class _Process:
    """Holds the sampler of this process; None while tracing is off."""

    sampler: Sampler | None = None


def install_sampler(sampler: Sampler | None) -> None:
    """Switches tracing on for this process, or off with None."""
    _Process.sampler = sampler


def begin_request(clock: Clock) -> Recording | None:
    """Starts a request's trace and returns its root span, or None if nobody exports or watches traces.

    The trace becomes the current one. The same task must pass the root span to `end_request`.
    """
    if _Process.sampler is None and not BUFFERS:
        return None
    return Recording(clock, "", is_detailed=_Process.sampler is not None).__enter__()


def end_request(
    root: Recording, name: str, attributes: dict[str, Attribute], *, request_id: str, error: str, body_bytes: int
) -> str:
    """Ends a trace, and returns its id if it is kept. `error` is empty unless the node failed the request."""
    root.__exit__(None, None, None)
    root.name, root.attributes, root.error = name, attributes, error
    sampler = _Process.sampler
    trace_id = "" if sampler is None else sampler.sample_trace(root, request_id, body_bytes=body_bytes)
    root.children = []
    return trace_id


def discard_request(root: Recording) -> None:
    """Ends a trace that cannot be exported."""
    root.__exit__(None, None, None)
    root.children = []


def trace_id_of(request_id: str) -> str:
    """Derives a trace ID from a hexadecimal request ID by lowercasing it and padding it with leading zeros."""
    return request_id.lower().zfill(TRACE_ID_DIGITS)
