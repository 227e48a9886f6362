"""dwctl login: single sign-on by the device flow. The node talks to the provider, and dwctl only to the node."""

from __future__ import annotations

import json
import ssl
import tempfile
import time
from collections.abc import Mapping
from contextlib import closing
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from pathlib import Path
from typing import Annotated, Any
from urllib.parse import urlencode, urlsplit

import typer

from dwctl import context as contexts
from dwctl.commands.api.console import is_origin, needs_tunnel
from dwctl.commands.context import log_in
from dwctl.files import blaming
from dwctl.output import Output
from dwctl.tables import when
from dwd.base.errors import DeadlineExceeded, DwError, InvalidArgument, Unauthenticated, Unavailable
from dwd.base.units import KIB
from dwd.base.user_files import read_keys

EXAMPLE = "Example: dwctl login https://n1.example.com:7490"
CALL_SECONDS = 30.0
ANSWER_BYTES_MAX = 256 * KIB
INTERVAL_SECONDS, WAIT_SECONDS_MAX = 5, 900


def login(
    sink: Output,
    url: Annotated[str, typer.Argument(help="The address of a node's console.")],
    provider: Annotated[str, typer.Option(help="The OIDC provider, if the cluster has several.")] = "",
    ca_file: Annotated[str | None, typer.Option(help="The CA of the console's certificate, in PEM.")] = None,
    name: Annotated[str, typer.Option(help="Name for the context; default: the host name.")] = "",
) -> None:
    """Sign in through your organization's identity provider, for eight hours."""
    origin = url.removesuffix("/").removesuffix("/ui")
    if not is_origin(origin) or needs_tunnel(origin):
        raise InvalidArgument("login.url", f"invalid address: {url[:80]!r}", hint="use the form https://HOST:PORT")
    name = name or (urlsplit(origin).hostname or "").replace(":", "-")
    if Path(name).name != name or name.startswith("."):
        raise InvalidArgument("login.name", f"invalid context name: {name[:80]!r}", hint="use letters and digits")
    tls = _tls(ca_file)
    begun = _post(origin, tls, {"provider": provider})
    page = begun.get("verification_uri_complete") or begun.get("verification_uri")
    Output().note(f"Open {page} in a browser, and confirm the code {begun.get('user_code')}")
    granted, folder = _wait(origin, tls, begun), contexts.state_home() / "logins" / name
    with tempfile.TemporaryDirectory() as scratch:
        _ = (authority := Path(scratch, "authority.pem")).write_text(str(granted.get("authority")))
        who = log_in([str(granted.get("grpc"))], authority, str(granted["token"]), folder)
    chosen = contexts.remember(name, folder / "cluster.json")
    sink.value(
        {"context": chosen, "name": granted.get("name"), "role": who.role, "ends_unix_ms": who.ends_unix_ms},
        f"signed in as {granted.get('name')} with role {who.role} until {when(who.ends_unix_ms)}; context {chosen}",
    )


def _wait(origin: str, tls: ssl.SSLContext, begun: Mapping[str, Any]) -> Mapping[str, Any]:
    """Polls until the person has signed in. A node or provider that is away for a moment does not end it."""
    interval = _seconds(begun.get("interval"), INTERVAL_SECONDS)
    deadline, last = time.monotonic() + _seconds(begun.get("expires_in"), WAIT_SECONDS_MAX), ""
    while time.monotonic() + interval < deadline:
        time.sleep(interval)
        try:
            answer, last = _post(origin, tls, {name: str(begun.get(name)) for name in ("provider", "handle")}), ""
        except Unavailable as error:
            last = f": {error.message}"
            continue
        if "token" in answer:
            return answer
        interval += INTERVAL_SECONDS if answer.get("waiting") == "slow_down" else 0
    raise DeadlineExceeded("login.expired", f"the code was not confirmed in time{last}", hint="run the command again")


def _seconds(given: object, default: int) -> int:
    return min(max(given, 1), WAIT_SECONDS_MAX) if isinstance(given, int) else default


def _tls(ca_file: str | None) -> ssl.SSLContext:
    if ca_file is None:
        return ssl.create_default_context()
    with blaming(ca_file):
        return ssl.create_default_context(cadata=read_keys(ca_file, required=True).decode())


def _post(origin: str, tls: ssl.SSLContext, form: Mapping[str, str]) -> Mapping[str, Any]:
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
    told = answer if isinstance(answer, dict) else {}
    kind: type[DwError] = Unavailable if response.status in {429, 503} else Unauthenticated
    raise kind(str(told.get("code", "login.refused")), str(told.get("message", f"status {response.status}")))
