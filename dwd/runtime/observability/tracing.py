"""Records a trace, which is a tree of spans, for each request. The traces of slow and failed requests are exported.

The node that answers the client holds the whole tree until the request ends, and it alone decides whether to export it.
Other nodes send their spans back with their replies (`Recording`). A trace is therefore exported or dropped as a whole.
Returned spans carry only relative times, so the nodes' clocks are never compared.

Invariants:
* Outside a traced request, `span` costs one read of a context variable.
* A process records at most SPANS_MAX spans of one request, and none once the request has ended.
* A trace that cannot be exported records only the spans that `sum_steps` reads.
"""

import json
from collections.abc import Iterable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager, nullcontext
from contextvars import ContextVar
from functools import lru_cache
from typing import Any, NamedTuple, Self

from dwd.base.clock import Clock
from dwd.base.errors import DwError

SPANS_MAX = 128
RETURNED_BYTES_MAX = 16_384
"""The size limit for the encoded spans that another node returns. Larger results are dropped."""
_WRAPPERS = ("objects.", "gateway.")
"""The spans that say too little about what a request waited for."""

Attribute = str | int
_Step = tuple[float, float, str]
"""The start, the end and the name of a span."""

_OFF: AbstractContextManager[None] = nullcontext()
_current: ContextVar[Span | None] = ContextVar("span", default=None)


class Returned(NamedTuple):
    """Encoded spans that another process returned with its reply. They are decoded only if the trace is exported.

    `node` is the ID of the node that recorded them, or 0 for another process of this node.
    """

    node: int
    encoded: bytes


class Span:
    """One step of a request. Times are monotonic seconds. In a `with` block it is the parent of new spans."""

    __slots__ = ("_outer", "attributes", "began", "children", "ended", "error", "name", "takes_children", "trace")

    def __init__(self, trace: Trace, name: str, attributes: dict[str, Attribute]) -> None:
        self.trace, self.name, self.attributes = trace, name, attributes
        self.began = trace.clock.monotonic()
        self.ended: float | None = None
        self.error = ""
        self.children: list[Span | Returned] = []
        self.takes_children = trace.is_detailed or name.startswith(_WRAPPERS)
        self._outer: Span | None = None

    def __enter__(self) -> Self:
        self._outer = _current.get()
        _current.set(self)
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        # A coroutine that is collected unfinished is closed in somebody else's context.
        if not isinstance(error, GeneratorExit):
            _current.set(self._outer)
        self._outer = None
        self.end(error)

    def end(self, error: BaseException | None = None) -> None:
        """Records the end time and the error code. The message is omitted, because it may name an object."""
        self.ended = self.trace.clock.monotonic()
        if error is not None:
            self.error = error.code if isinstance(error, DwError) else type(error).__name__

    def start_child(self, name: str, attributes: dict[str, Attribute]) -> Span | None:
        """Starts a child span, or returns None if the trace is full or closed, or does not need it."""
        if not (self.takes_children and self.trace.admit_span()):
            return None
        self.children.append(child := Span(self.trace, name, attributes))
        return child

    def attach_remote_spans(self, encoded: bytes, *, node: int = 0) -> None:
        """Attaches spans encoded by another process's `Recording` as children of this span."""
        if encoded and len(encoded) <= RETURNED_BYTES_MAX and self.trace.admit_span():
            self.children.append(Returned(node, encoded))


class Trace:
    """The state shared by one request's spans in one process."""

    __slots__ = ("clock", "is_detailed", "is_open", "spans")

    def __init__(self, clock: Clock, *, is_detailed: bool) -> None:
        self.clock, self.is_detailed = clock, is_detailed
        self.spans = 0
        """The number of spans requested, including those dropped beyond SPANS_MAX."""
        self.is_open = True

    def admit_span(self) -> bool:
        """Counts one more span and says whether it may be recorded."""
        self.spans += self.is_open
        return self.is_open and self.spans <= SPANS_MAX


class Recording(Span):
    """The root span of one request in one process."""

    __slots__ = ()

    def __init__(self, clock: Clock, name: str, *, is_detailed: bool = True) -> None:
        super().__init__(Trace(clock, is_detailed=is_detailed), name, {})
        self.takes_children = True

    def end(self, error: BaseException | None = None) -> None:
        """Ends the root span, and closes the trace to new spans."""
        # Tasks that the request has started keep its context, and some of them live for days.
        self.trace.is_open = False
        super().end(error)

    def encode(self) -> bytes:
        """Returns the spans for `Span.attach_remote_spans`, once the recording has ended."""
        return json.dumps(_pack_span(self, self.began, self.ended or self.began), separators=(",", ":")).encode()


def span(name: str, **attributes: Attribute) -> AbstractContextManager[Span | None]:
    """Records a `with` block as a span of the current trace, if there is one.

    `name` has the form "package.step". Attributes must not contain secrets or S3 object keys.
    """
    parent = _current.get()
    return _OFF if parent is None else parent.start_child(name, attributes) or _OFF


def begin_span(name: str, **attributes: Attribute) -> Span | None:
    """Starts a span for work that does not fit a `with` block. The caller must call `end` on it."""
    parent = _current.get()
    return None if parent is None else parent.start_child(name, attributes)


def record_for_caller(clock: Clock, name: str, *, wanted: bool) -> AbstractContextManager[Recording | None]:
    """Records a `with` block for a remote caller's trace, if `wanted` is set."""
    return Recording(clock, name) if wanted else _OFF


@contextmanager
def record_shared_span(name: str, parents: Iterable[Span | None]) -> Iterator[None]:
    """Records one span for work that several requests wait for, and adds that span to each request's trace."""
    waiting = [parent for parent in parents if parent is not None and parent.trace.admit_span()]
    if not waiting:
        yield
        return
    with Recording(waiting[0].trace.clock, name, is_detailed=waiting[0].trace.is_detailed) as root:
        for parent in waiting:
            parent.children.append(root)
        yield


def encode_duration_span(name: str, microseconds: int, **attributes: Attribute) -> bytes:
    """Encodes a span for `Span.attach_remote_spans`, for a peer that reported only a duration."""
    return json.dumps([name, 0, microseconds, "", attributes, []]).encode()


def sum_steps(root: Span) -> dict[str, int]:
    """Returns the microseconds that a request spent in each kind of step. Concurrent steps of one kind count once."""
    return _sum_by_name(_list_steps(root.children, root.trace.clock.monotonic()))


def _sum_by_name(steps: list[_Step]) -> dict[str, int]:
    sums = {name: round((ended - began) * 1e6) for began, ended, name in steps}
    if len(sums) == len(steps):
        return sums
    sums = {}
    counted_until: dict[str, float] = {}
    for began, ended, name in sorted(steps):
        start = max(began, counted_until.get(name, began))
        counted_until[name] = max(start, ended)
        sums[name] = sums.get(name, 0) + round((counted_until[name] - start) * 1e6)
    return sums


def _list_steps(children: Iterable[Span | Returned], now: float, origin: float = 0.0) -> list[_Step]:
    """Lists the outermost spans. One of _WRAPPERS is replaced by the steps in it, if it has any."""
    steps: list[_Step] = []
    for child in children:
        if isinstance(child, Returned):
            sums = {} if child.node else _sum_returned_steps(child.encoded)
            steps += [(origin, origin + microseconds / 1e6, name) for name, microseconds in sums.items()]
        else:
            inner = _list_steps(child.children, now, child.began) if child.name.startswith(_WRAPPERS) else ()
            steps += inner or [(child.began, child.ended or now, child.name)]
    return steps


@lru_cache(maxsize=16)
def _sum_returned_steps(encoded: bytes) -> Mapping[str, int]:
    """Sums the steps of another process. It is cached, because all requests of a batch share them."""
    return _sum_by_name(_list_packed_steps(json.loads(encoded)[5]))


def _list_packed_steps(children: list[Any]) -> list[_Step]:
    steps: list[_Step] = []
    for name, start, end, _, _, below in (child for child in children if isinstance(child[0], str)):
        inner = _list_packed_steps(below) if name.startswith(_WRAPPERS) else ()
        steps += inner or [(start / 1e6, end / 1e6, name)]
    return steps


def _pack_span(entry: Span | Returned, origin: float, trace_end: float) -> list[object]:
    """Returns [name, start, end, error, attributes, children] in microseconds from `origin`, or [node, encoded]."""
    if isinstance(entry, Returned):
        return [entry.node, entry.encoded.decode(errors="replace")]
    start, end = round((entry.began - origin) * 1e6), round(((entry.ended or trace_end) - origin) * 1e6)
    error = entry.error if entry.ended is not None else "unfinished"
    return [
        entry.name,
        start,
        end,
        error,
        entry.attributes,
        [_pack_span(child, origin, trace_end) for child in entry.children],
    ]
