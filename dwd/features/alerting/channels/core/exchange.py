"""A request to a vendor, and what its answer means.

Source: RFC 9110, 10.2.3 (Retry-After) and 15 (status codes).
"""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Mapping
from dataclasses import field
from datetime import UTC
from email.utils import parsedate_to_datetime

from dwd.base.frozen import frozen
from dwd.base.redaction import REDACTED
from dwd.features.alerting.channels.core.channel import Secrets
from dwd.features.alerting.channels.core.message_text import fitted, one_line
from dwd.features.alerting.channels.core.notification import Delivered, Outcome, Refused, Retry

ANSWER_BYTES_MAX = 32 * 1024
"""No more of an answer is read."""
WAIT_SECONDS_MAX = 3_600.0
"""A vendor that asks for a longer wait gets this one."""
QUOTE_BYTES_MAX = 160
NEW_SECRET = "set a valid key or URL with `dwctl alert channels add --replace`"  # noqa: S105
_PASSING = frozenset({408, 409, 423, 425, 429})
"""The statuses of 4xx that may pass without anybody's doing."""
_TOKEN = re.compile(r"[\w+/=%-]{24,}")


@frozen
class Answer:
    """What a vendor said. `body` is the beginning of it at most."""

    status: int
    retry_after: str = ""
    body: bytes = field(default=b"", repr=False)

    def member(self, name: str) -> object:
        """Returns a member of the JSON object in the body, or None."""
        try:
            document = json.loads(self.body)
        except (ValueError, RecursionError):
            return None
        return document.get(name) if isinstance(document, dict) else None


@frozen
class Request:
    """A POST of JSON. `confirms` tells the vendor's own yes from any other 2xx, such as a proxy's page."""

    url: str = field(repr=False)
    body: bytes = field(repr=False)
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)
    confirms: Callable[[Answer], bool]


def encoded(document: object) -> bytes:
    return json.dumps(document, ensure_ascii=False, separators=(",", ":")).encode(errors="replace")


def outcome_of(request: Request, answer: Answer, secrets: Secrets, now_unix_ms: int) -> Outcome:
    status = answer.status
    if status // 100 == 2:
        return (
            Delivered()
            if request.confirms(answer)
            else Retry(reason=f"the server returned {status}, but did not confirm delivery")
        )
    if status // 100 == 3:
        hint = "redirects are not followed; add the channel with its final address"
        return Refused(reason=f"the server returned a redirect ({status})", hint=hint)
    if status // 100 != 4 or status in _PASSING:
        return Retry(reason=f"the server returned {status}", after_seconds=_wait(answer, now_unix_ms))
    said = quoted(_complaint(answer), secrets)
    return Refused(reason=f"the server returned {status}" + (f": {said}" if said else ""), hint=NEW_SECRET)


def quoted(text: str, secrets: Secrets) -> str:
    """Returns a short line of what a server said, without the secrets that it may have repeated."""
    path = secrets.url.partition("://")[2].partition("/")[2]
    pieces = {secrets.key, secrets.url, path, *(one for one in re.split(r"[/?&=]", path) if len(one) >= 6)}
    for piece in sorted(pieces - {""}, key=len, reverse=True):
        text = text.replace(piece, "\0")
    return fitted(one_line(_TOKEN.sub("\0", text).replace("\0", REDACTED)), QUOTE_BYTES_MAX)


def _complaint(answer: Answer) -> str:
    """Returns the vendor's own words for a refusal. A page of HTML has none."""
    error = answer.member("error")
    errors = answer.member("errors")
    candidates = (
        errors[0] if isinstance(errors, list) and errors else None,
        error.get("message") if isinstance(error, dict) else error,
        answer.member("message"),
        None if answer.body.lstrip()[:1] in b"<{[" else answer.body.decode(errors="replace"),
    )
    return next((one for one in candidates if isinstance(one, str)), "")


def _wait(answer: Answer, now_unix_ms: int) -> float:
    """Reads Retry-After as seconds or as a date. Discord says it in the body."""
    text = answer.retry_after or str(answer.member("retry_after"))
    try:
        seconds = float(text)
    except ValueError:
        try:
            date = parsedate_to_datetime(text)
        except (ValueError, OverflowError):
            return 0.0
        seconds = date.replace(tzinfo=date.tzinfo or UTC).timestamp() - now_unix_ms / 1000
    return min(seconds, WAIT_SECONDS_MAX) if seconds > 0 else 0.0
