"""Configures logging to stderr, one event per line: colored text on a terminal, otherwise JSON.

Modules call `structlog.get_logger("dwd.<package>")` and log events with fields: `log.info("elected", group=1, term=4)`.
The field `node` always holds this node's configured name. For another node, use `peer=hex_id(node)` or a field named
after its role. Context that many lines share (request_id, group, term) is bound with
`structlog.contextvars.bound_contextvars`. Libraries that use the standard library's logging get the same format.

Invariant: if a field's name marks it as a secret, its value never reaches the output, however deeply it is nested.
Tracebacks omit local variables. Payment card numbers in any text are masked.

Output is rate limited (`LogBudget`), except for debug lines. Each (logger, event) pair has its own token bucket, so a
flood of one event does not hide the others. Event names must therefore be constant.
"""

import json
import logging
import re
import sys
import time
from collections import UserString
from collections.abc import Callable, Hashable, Mapping, MutableMapping
from dataclasses import dataclass
from enum import Enum
from functools import partial
from threading import Lock, RLock
from typing import Any, TextIO

import structlog
from structlog.tracebacks import ExceptionDictTransformer
from structlog.typing import EventDict, Processor, WrappedLogger

from dwd.base.card_numbers import mask_card_numbers
from dwd.base.clock import Clock
from dwd.base.escaping import escape_invisible, escape_lines
from dwd.base.redaction import REDACTED, SECRET_NAME
from dwd.base.units import MIB
from dwd.runtime.observability import metrics, recent_lines
from dwd.runtime.observability.metrics import Audience

BURST_BYTES = MIB
BYTES_PER_SECOND = 12
"""The refill rate of each token bucket, about 1 MiB a day."""
KINDS_MAX = 1_000
"""The maximum number of (logger, event) pairs with their own token bucket. Further pairs share one bucket."""
UNLIMITED = "_unlimited"
"""A field that exempts a line from rate limiting, for logs that an operator has requested in full."""
_UNKEPT = "_unkept"
REDACT_DEPTH_MAX = 6
"""Values nested deeper than this are redacted entirely."""

_SECRET = re.compile(rf"(^|[_\-.]){SECRET_NAME}$", re.IGNORECASE)
_STRING = re.compile(r'"(?:[^"\\]|\\.)*"')
_DROPPED = metrics.counter(
    "dwd.logs.dropped", "Log lines that could not be written", "{line}", needed_by=Audience.ON_CALL
)
_SUPPRESSED = metrics.counter(
    "dwd.logs.suppressed",
    "Log lines suppressed by rate limiting",
    "{line}",
    needed_by=Audience.ON_CALL,
)


@dataclass(slots=True, kw_only=True)
class _TokenBucket:
    level: float
    at: float
    left_out: int = 0


class LogBudget:
    """A thread-safe rate limiter for log output, measured in bytes.

    Call `admit` before rendering a line, and `charge` with its size afterward. A suppressed line is then never
    rendered.
    """

    def __init__(self, monotonic: Callable[[], float]) -> None:
        self._monotonic, self._lock = monotonic, RLock()
        self._buckets: dict[Hashable, _TokenBucket] = {}

    def admit(self, kind: Hashable) -> int | None:
        """Decides whether a line of this kind may be logged.

        Returns None if the line must be suppressed. Otherwise returns how many such lines were suppressed since the
        last one logged.
        """
        with self._lock:
            bucket, now = self._get_bucket(kind), self._monotonic()
            bucket.level, bucket.at = min(BURST_BYTES, bucket.level + (now - bucket.at) * BYTES_PER_SECOND), now
            if bucket.level <= 0:
                bucket.left_out += 1
                return None
            left_out, bucket.left_out = bucket.left_out, 0
            return left_out

    def charge(self, kind: Hashable, size: int) -> None:
        """Deducts a logged line of `size` bytes from the budget of its kind."""
        with self._lock:
            self._get_bucket(kind).level -= size

    def _get_bucket(self, kind: Hashable) -> _TokenBucket:
        if kind not in self._buckets:
            kind = kind if len(self._buckets) < KINDS_MAX else None
            self._buckets.setdefault(kind, _TokenBucket(level=BURST_BYTES, at=self._monotonic()))
        return self._buckets[kind]


class Level(Enum):
    DEBUG = "debug"
    INFO = "info"
    WARNING = "warning"
    ERROR = "error"

    @property
    def number(self) -> int:
        return logging.getLevelNamesMapping()[self.name]


def configure(
    *,
    level: Level = Level.INFO,
    node: str = "",
    stream: TextIO | None = None,
    as_json: bool | None = None,
    clock: Clock | None = None,
) -> None:
    """Sets up logging for the process. Call it once, before anything is logged.

    A non-empty `node` is added to every line. If `as_json` is None, the output is JSON unless the stream is a terminal.
    """
    target = stream if stream is not None else sys.stderr
    terminal = target.isatty()
    is_json = as_json or (as_json is None and not terminal)
    render = [_build_renderer(None if is_json else _build_console_renderer(colors=terminal))]
    shared: list[Processor] = [
        structlog.contextvars.merge_contextvars,
        structlog.processors.add_log_level,
        structlog.processors.TimeStamper(fmt="iso", utc=True),
        *([_build_node_processor(node)] if node else []),
        redact,
    ]
    budget = LogBudget(clock.monotonic if clock else time.monotonic)  # noqa: TID251 - SystemClock is a layer above
    structlog.configure(
        processors=[_build_rate_limiter(budget, [*shared[:2], _add_logger_name, *shared[2:], *render])],
        wrapper_class=structlog.make_filtering_bound_logger(level.number),
        logger_factory=lambda *arguments: _LineWriter(target, str(arguments[0]) if arguments else "dwd"),
        cache_logger_on_first_use=True,
    )
    _redirect_standard_logging(target, budget, shared, render, max(level.number, logging.WARNING))


def render_line(event: str, **fields: object) -> str:
    """Returns the line that this process would write for an event, and writes nothing."""
    line: Any = {"event": event, **fields, _UNKEPT: True}
    for processor in structlog.get_config()["processors"]:
        line = processor(None, "debug", line)
    return str(line)


def _run_processors(processors: list[Processor], logger: WrappedLogger, method: str, line: Any) -> str:
    for processor in processors:
        line = processor(logger, method, line)
    return str(line)


def _build_renderer(as_text: list[Processor] | None) -> Processor:
    """Returns the last processor. It keeps each line in memory as JSON, even if the output is text."""
    as_json = _build_json_renderer()

    def render(logger: WrappedLogger, method: str, event: EventDict) -> str:
        is_kept = not event.pop(_UNKEPT, False)
        line = _run_processors(as_json, logger, method, dict(event))
        if is_kept:
            recent_lines.ALL.add(line)
            if event["level"] not in {"debug", "info"}:
                recent_lines.WARNINGS.add(line)
        return line if as_text is None else _run_processors(as_text, logger, method, event)

    return render


def _build_rate_limiter(budget: LogBudget, processors: list[Processor]) -> Processor:
    render = partial(_run_processors, processors)

    def render_if_admitted(logger: WrappedLogger, method: str, event: EventDict) -> str:
        if event.pop(UNLIMITED, False) or method == "debug":
            return render(logger, method, event)
        kind = (logger.name, str(event.get("event")))
        if (left_out := budget.admit(kind)) is None:
            _SUPPRESSED.add()
            raise structlog.DropEvent
        line = render(logger, method, {**event, "left_out": left_out} if left_out else event)
        budget.charge(kind, len(line))
        return line

    return render_if_admitted


def redact(_logger: WrappedLogger, _method: str, event: EventDict) -> EventDict:
    """Redacts the values of log fields whose names mark them as secrets, including nested fields."""
    for key, value in event.items():
        event[key] = _redact_value(key, value, 0)
    return event


def _redact_value(key: object, value: object, depth: int) -> object:
    if isinstance(key, str) and _SECRET.search(key) is not None:
        return REDACTED
    if isinstance(value, Mapping | list | tuple) and depth >= REDACT_DEPTH_MAX:
        return REDACTED
    if isinstance(value, Mapping):
        return {name: _redact_value(name, inner, depth + 1) for name, inner in value.items()}
    if isinstance(value, list | tuple):
        return [_redact_value("", inner, depth + 1) for inner in value]
    return value


class _LineWriter:
    """Writes rendered log lines. On a full disk or closed pipe, drops and counts the lines instead of raising."""

    def __init__(self, stream: TextIO, name: str) -> None:
        self.name = name
        self._stream = stream

    def msg(self, line: str) -> None:
        try:
            with _write_lock:
                self._stream.write(line + "\n")
                self._stream.flush()
        except OSError, ValueError:
            _DROPPED.add()

    debug = info = warning = error = critical = msg


_write_lock = Lock()


class _StandardLogHandler(logging.Handler):
    """Writes records from the standard library's logging in dwd's format."""

    def __init__(self, line: _LineWriter, budget: LogBudget) -> None:
        super().__init__()
        self._line, self._budget = line, budget

    def emit(self, record: logging.LogRecord) -> None:
        """Writes the record unless its call site is over the rate limit. Counts suppressed and failed lines."""
        kind = (record.pathname, record.lineno)  # libraries put values into their messages
        if (left_out := self._budget.admit(kind)) is None:
            _SUPPRESSED.add()
            return
        if left_out:
            record.left_out = left_out
        try:
            line = self.format(record)
            self._budget.charge(kind, len(line))
            self._line.msg(line)
        except Exception:  # noqa: BLE001 - a library's malformed log call must not reach the code that made it
            _DROPPED.add()


def _redirect_standard_logging(
    target: TextIO, budget: LogBudget, shared: list[Processor], render: list[Processor], level: int
) -> None:
    handler = _StandardLogHandler(_LineWriter(target, "root"), budget)
    handler.setFormatter(
        structlog.stdlib.ProcessorFormatter(
            foreign_pre_chain=[structlog.stdlib.add_logger_name, structlog.stdlib.ExtraAdder(["left_out"]), *shared],
            processors=[structlog.stdlib.ProcessorFormatter.remove_processors_meta, *render],
        )
    )
    root = logging.getLogger()
    root.handlers[:] = [handler]
    root.setLevel(level)
    logging.captureWarnings(capture=True)


def _add_logger_name(logger: WrappedLogger, _method: str, event: EventDict) -> EventDict:
    event["logger"] = getattr(logger, "name", "dwd")
    return event


def _build_node_processor(node: str) -> Processor:
    def add_node(_logger: WrappedLogger, _method: str, event: EventDict) -> EventDict:
        event["node"] = node
        return event

    return add_node


def _build_json_renderer() -> list[Processor]:
    exceptions = structlog.processors.ExceptionRenderer(ExceptionDictTransformer(show_locals=False))
    return [exceptions, structlog.processors.JSONRenderer(serializer=_dumps), _mask_cards_in_json]


def _build_console_renderer(*, colors: bool) -> list[Processor]:
    renderer = structlog.dev.ConsoleRenderer(colors=colors, exception_formatter=structlog.dev.plain_traceback)
    return [structlog.processors.format_exc_info, _escape, renderer, _mask_cards_in_line]


def _escape(_logger: WrappedLogger, _method: str, event: EventDict) -> EventDict:
    """Escapes unprintable characters in a log event.

    The event name and tracebacks are escaped here. Other fields are only wrapped in a UserString, which the renderer
    then escapes with `repr`. That avoids escaping them twice. Payment card numbers are masked before escaping, because
    a number directly after the digits of an escape sequence would go undetected.
    """
    for name, value in event.items():
        if isinstance(value, str) and not value.isprintable():
            text = mask_card_numbers(value)
            if name in {"exception", "stack"}:
                event[name] = escape_lines(text)
            else:
                event[name] = escape_invisible(text) if name == "event" else UserString(text)
    return event


def _mask_cards_in_line(_logger: WrappedLogger, _method: str, line: Any) -> str:
    return mask_card_numbers(line)


def _mask_cards_in_json(_logger: WrappedLogger, _method: str, line: Any) -> str:
    """Masks payment card numbers in a JSON line's strings only, because a masked JSON number would be invalid."""
    masked = mask_card_numbers(line)
    return masked if masked == line else _STRING.sub(_mask_cards_in_string, line)


def _mask_cards_in_string(match: re.Match[str]) -> str:
    return json.dumps(mask_card_numbers(json.loads(match[0])))


def _dumps(event: MutableMapping[str, Any], **_options: object) -> str:
    return json.dumps(event, default=_to_text, separators=(",", ":"))


def _to_text(value: object) -> str:
    return value.hex() if isinstance(value, bytes | bytearray) else str(value)
