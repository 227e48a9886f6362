"""dwctl login: signs in through an OpenID Connect provider, with the OAuth device flow, or through LDAP.

dwctl talks only to a node of the cluster, and that node talks to the provider.
"""

import re
import sys
import tempfile
import time
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path
from typing import Annotated, Any
from urllib.parse import urlsplit

import typer

from dwctl import context as contexts
from dwctl.commands.api.console import is_origin, needs_tunnel
from dwctl.commands.context import log_in, warn_of_override
from dwctl.commands.features.ldap import read_password
from dwctl.output import Output
from dwctl.tables import format_utc
from dwd.base.errors import DeadlineExceeded, InvalidArgument, Unauthenticated, Unavailable
lazy from dwctl import console_client

EXAMPLE = "Example: dwctl login https://n1.example.com:7490"
INTERVAL_SECONDS, WAIT_SECONDS_MAX = 5, 900


def login(
    sink: Output,
    url: Annotated[str, typer.Argument(help="The address of a node's console.")],
    provider: Annotated[str, typer.Option(help="The OIDC provider, if the cluster has several.")] = "",
    ca_file: Annotated[str | None, typer.Option(help="The CA of the console's certificate, in PEM.")] = None,
    name: Annotated[str, typer.Option(help="Name for the context; default: HOST-PORT.")] = "",
    user: Annotated[str, typer.Option(help="Your name in LDAP; the password is read from standard input.")] = "",
    code: Annotated[str, typer.Option(help="With --user: your one-time code, if you have enrolled.")] = "",
) -> None:
    """Sign in through your identity provider or directory, for 8 hours."""
    if (user and provider) or (code and not user):
        raise InvalidArgument("dwctl.usage", "--code needs --user, which excludes --provider", hint="see --help")
    origin = url.removesuffix("/").removesuffix("/ui")
    if not is_origin(origin) or needs_tunnel(origin):
        raise InvalidArgument("login.url", f"invalid address: {url[:80]!r}", hint="use the form https://HOST:PORT")
    name = name or re.sub(r"[^\w.]+", "-", urlsplit(origin).netloc).strip("-")
    if Path(name).name != name or name.startswith("."):
        raise InvalidArgument("login.name", f"invalid context name: {name[:80]!r}", hint="use letters and digits")
    post = partial(console_client.post_sign_in_form, origin, console_client.client_tls(ca_file))
    if user:
        granted = _sign_in_with_password(post, user, code)
    else:
        flow = post({"provider": provider})
        page = flow.get("verification_uri_complete") or flow.get("verification_uri")
        Output().note(f"Open {page} in a browser, and confirm the code {flow.get('user_code')}")
        granted = _wait_for_sign_in(post, flow)
    folder = contexts.state_home() / "logins" / name
    with tempfile.TemporaryDirectory() as scratch:
        _ = (authority := Path(scratch, "authority.pem")).write_text(str(granted.get("authority")))
        who = log_in([str(granted.get("grpc"))], authority, str(granted["token"]), folder)
    chosen = contexts.save_current_context(name, folder / "cluster.json")
    sink.print_result(
        {"context": chosen, "name": granted.get("name"), "role": who.role, "ends_unix_ms": who.ends_unix_ms},
        f"signed in as {granted.get('name')} with role {who.role} until {format_utc(who.ends_unix_ms)}; "
        f"context {chosen}",
    )
    warn_of_override()


def _sign_in_with_password(
    post: Callable[[dict[str, str]], Mapping[str, Any]], user: str, code: str
) -> Mapping[str, Any]:
    form = {"user": user, "password": read_password("-"), "totp": code}
    try:
        granted = post(form)
    except Unauthenticated as error:
        if error.code != "totp.required":
            raise
        if not sys.stdin.isatty():
            raise Unauthenticated(error.code, error.message, hint="pass --code") from None
        granted = post(form | {"totp": typer.prompt("Code", err=True)})
    if "token" not in granted:
        raise InvalidArgument("login.no_directory", "this node's release has no LDAP", hint="omit --user")
    return granted


def _wait_for_sign_in(
    post: Callable[[dict[str, str]], Mapping[str, Any]], flow: Mapping[str, Any]
) -> Mapping[str, Any]:
    """Polls until the user has signed in, and tolerates brief outages of the node or provider."""
    interval = _clamp_seconds(flow.get("interval"), INTERVAL_SECONDS)
    deadline, last = time.monotonic() + _clamp_seconds(flow.get("expires_in"), WAIT_SECONDS_MAX), ""
    while time.monotonic() + interval < deadline:
        time.sleep(interval)
        try:
            answer, last = post({name: str(flow.get(name)) for name in ("provider", "handle")}), ""
        except Unavailable as error:
            last = f": {error.message}"
            continue
        if "token" in answer:
            return answer
        interval += INTERVAL_SECONDS if answer.get("waiting") == "slow_down" else 0
    raise DeadlineExceeded("login.expired", f"the code was not confirmed in time{last}", hint="run the command again")


def _clamp_seconds(given: object, default: int) -> int:
    return min(max(given, 1), WAIT_SECONDS_MAX) if isinstance(given, int) else default
