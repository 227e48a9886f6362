"""Defines HTTP requests to vendors, and classifies their responses.

Source: RFC 9110, 10.2.3 (Retry-After) and 15 (status codes).
"""

import json
import re
from collections.abc import Callable, Mapping
from dataclasses import field
from datetime import UTC
from email.utils import parsedate_to_datetime

from dwd.base.frozen import frozen
from dwd.base.redaction import REDACTED
from dwd.features.alerting.channels.core.channel import Secrets
from dwd.features.alerting.channels.core.message_text import collapse_whitespace, fit_text
from dwd.features.alerting.channels.core.notification import Delivered, Outcome, Refused, Retry

ANSWER_BYTES_MAX = 32 * 1024
"""Only this much of a response body is read."""
WAIT_SECONDS_MAX = 3_600.0
"""The cap on the wait that a vendor can request."""
QUOTE_BYTES_MAX = 160
NEW_SECRET = "set a valid key or URL with `dwctl alert channels add --replace`"  # noqa: S105
_TRANSIENT_STATUSES = frozenset({408, 409, 423, 425, 429})
"""The 4xx statuses that are worth retrying."""
_TOKEN = re.compile(r"[\w+/=%-]{24,}")


@frozen
class Answer:
    """A vendor's HTTP response. `body` may be truncated."""

    status: int
    retry_after: str = ""
    body: bytes = field(default=b"", repr=False)

    def json_field(self, name: str) -> object:
        """Returns a member of the JSON object in the body, or None."""
        try:
            document = json.loads(self.body)
        except ValueError, RecursionError:
            return None
        return document.get(name) if isinstance(document, dict) else None


@frozen
class Request:
    """A JSON POST request.

    `confirms` checks that a 2xx response is the vendor's confirmation, and not something like a proxy's page.
    """

    url: str = field(repr=False)
    body: bytes = field(repr=False)
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)
    confirms: Callable[[Answer], bool]


def encode_json(document: object) -> bytes:
    return json.dumps(document, ensure_ascii=False, separators=(",", ":")).encode(errors="replace")


def classify_response(request: Request, answer: Answer, secrets: Secrets, now_unix_ms: int) -> Outcome:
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
    if status // 100 != 4 or status in _TRANSIENT_STATUSES:
        return Retry(reason=f"the server returned {status}", after_seconds=_parse_retry_after(answer, now_unix_ms))
    detail = redact_reply(_extract_error_message(answer), secrets)
    return Refused(reason=f"the server returned {status}" + (f": {detail}" if detail else ""), hint=NEW_SECRET)


def redact_reply(text: str, secrets: Secrets) -> str:
    """Returns a server's message as one short line, with any echoed secrets redacted."""
    path = secrets.url.partition("://")[2].partition("/")[2]
    pieces = {secrets.key, secrets.url, path, *(segment for segment in re.split(r"[/?&=]", path) if len(segment) >= 6)}
    for piece in sorted(pieces - {""}, key=len, reverse=True):
        text = text.replace(piece, "\0")
    return fit_text(collapse_whitespace(_TOKEN.sub("\0", text).replace("\0", REDACTED)), QUOTE_BYTES_MAX)


def _extract_error_message(answer: Answer) -> str:
    """Returns the error message in the response, or an empty string for an HTML page."""
    error = answer.json_field("error")
    errors = answer.json_field("errors")
    candidates = (
        errors[0] if isinstance(errors, list) and errors else None,
        error.get("message") if isinstance(error, dict) else error,
        answer.json_field("message"),
        None if answer.body.lstrip()[:1] in b"<{[" else answer.body.decode(errors="replace"),
    )
    return next((candidate for candidate in candidates if isinstance(candidate, str)), "")


def _parse_retry_after(answer: Answer, now_unix_ms: int) -> float:
    """Returns the seconds to wait before a retry.

    The Retry-After header holds a number or a date. Discord sends the delay in the body instead.
    """
    text = answer.retry_after or str(answer.json_field("retry_after"))
    try:
        seconds = float(text)
    except ValueError:
        try:
            date = parsedate_to_datetime(text)
        except ValueError, OverflowError:
            return 0.0
        seconds = date.replace(tzinfo=date.tzinfo or UTC).timestamp() - now_unix_ms / 1000
    return min(seconds, WAIT_SECONDS_MAX) if seconds > 0 else 0.0
