"""Template filters that format numbers, times and URLs. An unknown value is shown as a dash."""

import json
import re
from collections.abc import Callable, Iterator
from typing import Any
from urllib.parse import quote, urlencode

from markupsafe import Markup

from dwd.api.console.options import ROOT
from dwd.base.escaping import escape_invisible, escape_lines
from dwd.base.failovers import describe_partition
from dwd.base.manual import help_command
from dwd.base.quantities import format_exact_bytes
from dwd.base.seen import hash_seen
from dwd.base.step_titles import step_title
from dwd.base.units import (
    counted,
    floor_percent,
    format_bytes,
    format_duration,
    format_instant,
    format_period,
    format_time,
    format_time_left,
    join_first_few,
)
from dwd.meta.core.control.iam.entities import STS_USER

UNKNOWN = "\N{EN DASH}"
_TONES = {
    "good": "active attested closed current delivered done enabled enforced finished healthy kept leader met ok passed "
    "replicate resolved succeeded successful up whole",
    "warn": "at_risk behind blocked burning cancelling degraded different doubtful draining full "  # stored text
    "lagging low missed not_assessed overdue parked paused pending probe read_only retrying spared throttled unaware "
    "unsure waiting warning",
    "bad": "abandoned critical cut dead down exhausted expired exposed failed fenced firing hung lost missing not_kept "
    "quarantined refused revoked timed_out unavailable unhealthy unreachable unreadable violated",
    "info": "acknowledged advice info maintenance move planned predicting queued rebuilding running sending snapshot",
}
_TONE_OF = {word.replace("_", " "): tone for tone, words in _TONES.items() for word in words.split()}
_STRONG = re.compile(r"\*\*(.+?)\*\*")
_QUOTED = re.compile(r"(?<![^\s(])`([^`]+)`(?=[.,:;?!)]*(?:\s|$))")
"""Matches code in backquotes. Backquotes inside a word are part of a key or name, and do not match."""


def url(*segments: object, **query: object) -> str:
    """Returns the URL of a console page, such as /ui/jobs/j7?after=3. Empty query parameters are omitted."""
    path = "".join(f"/{quote(str(segment), safe='')}" for segment in segments)
    return with_query(ROOT + path, **query)


def with_query(path: str, /, **query: object) -> str:
    encoded = urlencode({name: value for name, value in query.items() if value not in {"", None}}, quote_via=quote)
    return f"{path}?{encoded}" if encoded else path


def get_state_color(state: str) -> str:
    """Returns the color class of a state: "good", "warn", "bad", "info" or "plain"."""
    return _TONE_OF.get(state.lower(), "plain")


def get_optional_field(message: Any, name: str) -> Any:
    """Returns an optional field of a protobuf message, or None where it is absent."""
    return getattr(message, name) if message.HasField(name) else None


def percent(share: float | None, digits: int = 0) -> str:
    return UNKNOWN if share is None else f"{floor_percent(share, digits):.{digits}f}\N{NO-BREAK SPACE}%"


def fill_tone(used: float) -> str:
    """Returns the color class for a fraction of used capacity."""
    return "bad" if used >= 0.95 else "warn" if used >= 0.85 else ""


def render_time(unix_ms: int) -> Markup | str:
    """Renders a time in UTC, which the browser changes to its own time zone."""
    if not unix_ms:
        return UNKNOWN
    return Markup('<time datetime="{}">{}</time>').format(format_instant(unix_ms), format_time(unix_ms))


def render_relative_time(unix_ms: int) -> Markup | str:
    """Renders a time that the browser shows as "3 min ago" or "in 2 h", so the HTML need not be resent as it ages."""
    if not unix_ms:
        return UNKNOWN
    markup = Markup('<time data-relative datetime="{0}" title="{1}">{1}</time>')
    return markup.format(format_instant(unix_ms), format_time(unix_ms))


def render_message(text: str) -> Markup:
    """Renders a message as HTML, with backquoted text as code."""
    pieces = _QUOTED.split(escape_lines(text))
    return Markup().join(
        Markup("<code>{}</code>").format(piece) if index % 2 else piece for index, piece in enumerate(pieces)
    )


def render_markdown(text: str) -> Markup:
    """Renders code spans and bold text, the only Markdown that runbooks need. Other syntax is shown as written."""
    pieces = _STRONG.split(escape_lines(text))
    return Markup().join(
        Markup("<b>{}</b>").format(piece) if index % 2 else render_message(piece) for index, piece in enumerate(pieces)
    )


def format_sentence(text: str) -> str:
    """Ends a message with a full stop, and capitalizes its first word if that word consists only of letters."""
    first = text.partition(" ")[0]
    return (text[0].upper() + text[1:] if first.isalpha() else text).removesuffix(".") + "." if text else ""


def json_rows(text: str) -> list[tuple[str, str]]:
    """Flattens a JSON object into (path, value) rows. Returns no rows for other text."""
    try:
        document = json.loads(text)
        return list(_flatten((), document)) if document and isinstance(document, dict) else []
    except ValueError, RecursionError:
        return []


def _flatten(path: tuple[str, ...], value: object) -> Iterator[tuple[str, str]]:
    if isinstance(value, list) and any(isinstance(item, dict | list) for item in value):
        value = dict(enumerate(value, 1))
    if value and isinstance(value, dict):
        for name, inner in value.items():
            yield from _flatten((*path, str(name).replace("_", " ")), inner)
    else:
        yield " / ".join(path), ", ".join(map(_format_scalar, value if value and isinstance(value, list) else [value]))


def _format_scalar(value: object) -> str:
    if isinstance(value, bool):
        return "yes" if value else "no"
    return str(value) if value or value == 0 else "none"


def _wrap_with_none_as_dash(render: Callable[[Any], str]) -> Callable[[Any], str]:
    return lambda value: UNKNOWN if value is None else render(value)


FILTERS: dict[str, Callable[..., Any]] = {
    "ago": render_relative_time,
    "bytes": _wrap_with_none_as_dash(format_bytes),
    "counted": counted,
    "day": lambda unix_ms: format_time(unix_ms).partition(" ")[0],
    "duration": _wrap_with_none_as_dash(format_duration),
    "exact_bytes": format_exact_bytes,
    "fill_tone": fill_tone,
    "first_few": join_first_few,
    "hash": hash_seen,
    "json_rows": json_rows,
    "left": _wrap_with_none_as_dash(format_time_left),
    "marked": render_markdown,
    "moment": render_time,
    "number": _wrap_with_none_as_dash("{:,.0f}".format),
    "optional": get_optional_field,
    "owner": lambda name: "(system)" if name == STS_USER else name,
    "percent": percent,
    "period": format_period,
    "prose": render_message,
    "step_title": step_title,
    "partition_in_words": describe_partition,
    "help_command": help_command,
    "sentence": format_sentence,
    "tame": escape_invisible,
    "target": lambda share: f"{share * 100:.6g}\N{NO-BREAK SPACE}%",
    "tone": get_state_color,
}
