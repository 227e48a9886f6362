"""Reads the forms of the console, and builds its responses."""

import json
from collections.abc import Mapping
from dataclasses import asdict

from dwd.api.console.browsers import session_cookie
from dwd.api.console.formats import format_sentence
from dwd.api.console.options import ConsoleOptions
from dwd.api.console.page import Arguments, Done
from dwd.api.rest.core.problems import build_problem_document, problem_headers
from dwd.api.rest.mounts import MountRequest
from dwd.api.s3.core.head import parse_query
from dwd.api.s3.exchange import Reply
from dwd.base.errors import DwError, InvalidArgument
from dwd.base.units import KIB

FORM_BYTES_MAX = 64 * KIB
LARGE_FORM_BYTES_MAX = 384 * KIB
"""The size limit of forms on pages with `has_large_forms`.

It fits the largest selection of objects, even with the longest keys and version IDs.
"""
FIELDS_MAX = 4_096
HTML, JSON = "text/html; charset=utf-8", "application/json"


def html_reply(page: str) -> Reply:
    return Reply(headers={"Content-Type": HTML}, body=page.encode(errors="replace"))


def json_reply(document: Mapping[str, object]) -> Reply:
    return Reply(headers={"Content-Type": JSON}, body=json.dumps(document).encode())


def build_done_reply(done: Done) -> Reply:
    return json_reply(asdict(done))


def build_sign_out_reply(options: ConsoleOptions, incoming: MountRequest) -> Reply:
    return Reply(status=204, headers=session_cookie(options, "", incoming.secure))


def wants_json(incoming: MountRequest) -> bool:
    """Returns whether a page's script has sent the request. It shows an error as a message, and keeps the page."""
    return incoming.head.method not in {"GET", "HEAD"} or JSON in incoming.head.headers.get("accept", "")


def build_message_reply(incoming: MountRequest, error: DwError, shown: DwError) -> Reply:
    """Answers a script with the status of `error`, in the words of `shown`."""
    message = " ".join(filter(None, map(format_sentence, (shown.message, shown.hint))))
    return build_error_reply(incoming, error, json.dumps({"message": message, "code": shown.code}), JSON)


def build_error_reply(incoming: MountRequest, error: DwError, body: str, media_type: str = HTML) -> Reply:
    incoming.record.error = error.code
    problem = build_problem_document(error, incoming.record.request_id, for_operator=True)
    headers = {**problem_headers(problem), "Content-Type": media_type}
    return Reply(status=problem["status"], headers=headers, body=body.encode(errors="replace"))


def find_action[T](actions: Mapping[str, T], form: Arguments) -> T:
    """Returns the handler of a posted form. Raises InvalidArgument."""
    if form["action"] not in actions:
        raise InvalidArgument("console.no_action", "this page does not support that action", hint="reload the page")
    return actions[form["action"]]


async def read_form(incoming: MountRequest, bytes_max: int = FORM_BYTES_MAX) -> Arguments:
    """Reads a URL-encoded form. Raises InvalidArgument if it is too large or too slow."""
    data = bytearray()
    try:
        while len(data) <= bytes_max and (piece := await incoming.body.read()):
            data += piece
    except InvalidArgument as error:
        if error.code != "s3.request_timeout":
            raise
        raise InvalidArgument("rest.request_timeout", "timed out reading the form") from None
    if len(data) > bytes_max:
        raise InvalidArgument("rest.body_too_large", f"a form can be at most {bytes_max} bytes")
    if data.count(b"&") >= FIELDS_MAX:
        raise InvalidArgument("rest.body_too_large", f"a form can have at most {FIELDS_MAX} fields")
    fields = reversed(data.decode(errors="replace").split("&"))
    return Arguments(pair for field in fields for pair in parse_query(field))
