"""Sends the sign-in requests of the OAuth device flow to a node's web console."""

import json
import ssl
from collections.abc import Mapping
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from typing import Any
from urllib.parse import urlencode, urlsplit

from dwctl.files import convert_file_errors
from dwd.base.errors import DwError, Unauthenticated, Unavailable
from dwd.base.units import KIB
from dwd.base.user_files import read_keys
from dwd.net.http.tls import client_context

CALL_SECONDS = 30.0
ANSWER_BYTES_MAX = 256 * KIB


def client_tls(ca_file: str | None) -> ssl.SSLContext:
    if ca_file is None:
        return client_context()
    with convert_file_errors(ca_file):
        return client_context(read_keys(ca_file, required=True))


def post_sign_in_form(origin: str, tls: ssl.SSLContext, form: Mapping[str, str]) -> Mapping[str, Any]:
    """Posts a form to the console's device sign-in endpoint, and returns the JSON reply.

    Raises Unavailable if the console is unreachable or busy, and Unauthenticated if it rejects the request.
    """
    parts, headers = urlsplit(origin), {"Origin": origin, "Content-Type": "application/x-www-form-urlencoded"}
    try:
        if parts.scheme == "https":
            connection: HTTPConnection = HTTPSConnection(parts.netloc, timeout=CALL_SECONDS, context=tls)
        else:
            connection = HTTPConnection(parts.netloc, timeout=CALL_SECONDS)
        with closing(connection):
            connection.request("POST", "/ui/sign-in/device", urlencode(form), {**headers, "Host": parts.netloc})
            response = connection.getresponse()
            answer = json.loads(response.read(ANSWER_BYTES_MAX))
    except (OSError, HTTPException, ValueError) as error:
        hint = "check the address; for a private CA, pass --ca-file"
        raise Unavailable("login.unreachable", f"no console responded at {origin}: {error}", hint=hint) from None
    if isinstance(answer, dict) and response.status == HTTPStatus.OK:
        return answer
    details = answer if isinstance(answer, dict) else {}
    is_outage = response.status == HTTPStatus.TOO_MANY_REQUESTS or response.status >= HTTPStatus.INTERNAL_SERVER_ERROR
    kind: type[DwError] = Unavailable if is_outage else Unauthenticated
    raise kind(str(details.get("code", "login.refused")), str(details.get("message", f"status {response.status}")))
