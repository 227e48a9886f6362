"""Reads this node's traced requests or log lines, including those of its child processes.

Invariant: no secret leaves the node, and neither does the name of an object that a compliance framework protects.
"""

import asyncio
import json
import logging
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from datetime import datetime
from functools import cache, partial
from typing import Any

from dwd.api.admin.context import AdminContext
from dwd.base.card_numbers import mask_card_numbers
from dwd.base.errors import Unavailable
from dwd.base.redaction import REDACTED, redact_text
from dwd.base.settings.frameworks import enabled_frameworks, parse_framework_key
from dwd.base.work import Work, collect
from dwd.meta.view import ControlView
from dwd.pb.admin.v1 import diagnosis_pb2 as pb
from dwd.runtime.observability import increments, recent_lines, watched_requests
from dwd.runtime.observability.watched_requests import Chunk, RequestFilter
from dwd.runtime.turns import run_in_steps

LINES_A_TURN = 50
CHILDREN_SECONDS = 2.0
_KEY_FIELDS = ("key", "object")
"""The log fields that name an object."""
HidesKeys = Callable[[str], bool]


async def read_local_feed(context: AdminContext, request: pb.ReadFeedRequest) -> pb.FeedPage:
    """Returns what follows the cursor. Without one, a trace starts now, and a log with its oldest line. Raises Busy."""
    view, cursor = context.meta.view, request.cursor
    traced = None
    if not request.filter.HasField("logs"):
        traced = watched_requests.watch(_build_filter(view, request.filter.requests), context.clock.monotonic())
    waiting = asyncio.timeout(CHILDREN_SECONDS)
    with suppress(TimeoutError):  # a hung child must not silence its node
        async with waiting:
            await increments.gather_process_metrics()  # the heartbeats also carry filters and lines
    buffer_id = (traced or recent_lines.ALL).id
    is_continued = cursor.buffer == buffer_id
    page = pb.FeedPage(
        cursor=pb.FeedCursor(buffer=buffer_id),
        was_interrupted=bool(cursor.buffer) and not is_continued,
        has_silent_process=waiting.expired(),
    )
    hides_keys, after = cache(partial(_hides_keys, view)), cursor.position if is_continued else 0
    if traced:
        chunks, dropped, page.cursor.position = traced.read(after)
        page.missed = dropped if is_continued else 0
        await run_in_steps(_add_requests(page, chunks if cursor.buffer else (), view, hides_keys))
        return page
    batch, page.cursor.position = recent_lines.ALL.read(after)
    lines = batch.lines
    if is_continued:
        page.missed = batch.dropped
    else:
        page.complete_since_unix_ms, page.has_dropped_lines = _find_horizon(
            request.filter.logs, context.clock.unix_ms()
        )
        kept = set(lines)
        lines = (*(line for line in recent_lines.WARNINGS.read(0)[0].lines if line not in kept), *lines)
    selected = await run_in_steps(collect(_select_lines(lines, request.filter.logs, hides_keys), LINES_A_TURN))
    page.lines.extend(line for line in selected if line is not None)
    return page


def _find_horizon(wanted: pb.LogFilter, now_ms: int) -> tuple[int, bool]:
    """Returns since when this node has every line of the wanted level, and whether it has dropped earlier ones."""
    buffers = (recent_lines.ALL, recent_lines.WARNINGS) if wanted.level in {"warning", "error"} else (recent_lines.ALL,)
    after_losses = [buffer.find_line_after_loss() for buffer in buffers]
    has_dropped = None not in after_losses
    starts = after_losses if has_dropped else (recent_lines.ALL.first_line,)
    return min(_read_time_ms(json.loads(line)) if line else now_ms for line in starts), has_dropped


def _build_filter(view: ControlView, wanted: pb.RequestFilter) -> RequestFilter:
    return RequestFilter(
        bucket=wanted.bucket,
        user=wanted.user,
        access_keys=frozenset(row.access_key for row in (view.user_keys(wanted.user) if wanted.user else ())),
        status_min=wanted.status_min,
        status_max=wanted.status_max,
        seconds_min=wanted.duration_us_min / 1e6,
    )


def _hides_keys(view: ControlView, bucket: str) -> bool:
    """Returns whether a framework covers the bucket. Without a bucket, returns whether one covers any."""
    if (topology := view.topology_or_none()) is None:
        return True
    scopes = filter(None, (parse_framework_key(row.name) for row in topology.settings))
    return any(enabled_frameworks(topology, name) for name in ((bucket,) if bucket else (s.bucket for s in scopes)))


def _add_requests(page: pb.FeedPage, chunks: Iterable[Chunk], view: ControlView, hides_keys: HidesKeys) -> Work[None]:
    """Decodes what `dwd.api.s3.telemetry` has recorded, and removes what the reader may not see."""
    clean_name = cache(_clean)
    for chunk in chunks:
        for access_key, user, bucket, key, reason, address, *others in json.loads(chunk.encoded):
            unix_ms, request_id, interface, method, operation, status, received, sent, took_us, steps_us, error = others
            request = page.requests.add(
                unix_ms=unix_ms,
                request_id=request_id,
                interface=interface,
                user=user or _find_owner(view, access_key),
                address=clean_name(address),
                method=method,
                operation=operation,
                bucket=clean_name(bucket),
                key=REDACTED if key and hides_keys(bucket) else _clean(key),
                status=status,
                received_bytes=received,
                sent_bytes=sent,
                duration_us=took_us,
                steps_us=steps_us,
                error=error,
            )
            if reason and not hides_keys(""):  # it can name the source of a copy, in any bucket
                request.reason = _clean(redact_text(reason)[0])  # the REST API may quote a request's fields
        yield


def _find_owner(view: ControlView, access_key: str) -> str:
    """Returns the name of the key's user, if any. The key itself is never shown, for it may be a misplaced secret."""
    with suppress(Unavailable):
        if access_key and (user := view.access_key(_to_unicode(access_key)).user):
            return user.name
    return ""


def _clean(text: str) -> str:
    return mask_card_numbers(_to_unicode(text))


def _select_lines(lines: Iterable[str], wanted: pb.LogFilter, hides_keys: HidesKeys) -> Iterator[pb.LogLine | None]:
    """Yields None for a line that the filter rejects, so that the caller can pause between any lines."""
    ranks, request_id = logging.getLevelNamesMapping(), wanted.request_id.lower()
    for line in lines:
        fields = json.loads(line)
        is_selected = (
            ranks.get(fields.get("level", "info").upper(), logging.ERROR) >= ranks.get(wanted.level.upper(), 0)
            and _read_time_ms(fields) >= wanted.since_unix_ms
            and request_id in line.lower()
        )
        shown = _to_log_line(json.loads(redact_text(line)[0]), hides_keys) if is_selected else None
        # A match in a redacted part would let the reader guess that part.
        yield shown if shown and request_id in " ".join((shown.event, *shown.fields.values())).lower() else None


def _to_log_line(fields: dict[str, Any], hides_keys: HidesKeys) -> pb.LogLine:
    texts = {name: _to_unicode(text if isinstance(text, str) else json.dumps(text)) for name, text in fields.items()}
    if (keys := [name for name in _KEY_FIELDS if texts.get(name)]) and hides_keys(texts.get("bucket", "")):
        texts |= dict.fromkeys(keys, REDACTED)
        if " " in texts.get("error", ""):  # unlike a code, a message may have the key in any spelling
            texts["error"] = REDACTED
    named = {name: texts.pop(name, "") for name in ("level", "logger", "process", "event", "hint")}
    others = {name: text for name, text in texts.items() if name not in {"timestamp", "node"}}
    return pb.LogLine(unix_ms=_read_time_ms(fields), fields=others, **named)


def _read_time_ms(fields: dict[str, Any]) -> int:
    return int(datetime.fromisoformat(fields["timestamp"]).timestamp() * 1_000) if "timestamp" in fields else 0


def _to_unicode(text: str) -> str:
    return text if text.isascii() else text.encode(errors="replace").decode()
