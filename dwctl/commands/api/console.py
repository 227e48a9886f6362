"""dwctl console: a link that signs the operator in to the web console."""

from __future__ import annotations

import re
from typing import Annotated

import typer

from dwctl.output import Output
from dwctl.session import Client
from dwd.base.errors import InvalidArgument
from dwd.base.units import format_duration

EXAMPLE = "Example: dwctl console; dwctl console --via http://localhost:8490"
_ORIGIN = re.compile(r"https?://[^/?#\s]+")


def console(
    client: Client,
    sink: Output,
    via: Annotated[
        str,
        typer.Option(metavar="URL", help="URL at which your browser reaches the node's admin port, such as a tunnel."),
    ] = "",
) -> None:
    """Print a one-time sign-in link for the web console."""
    via = via.removesuffix("/")
    if via and not _ORIGIN.fullmatch(via):
        raise InvalidArgument("console.via", f"invalid origin: {via[:80]!r}", hint="use the form http://localhost:8490")
    link = client.change(client.console.CreateLink, client.console_pb.CreateLinkRequest())
    url = (via or link.origin) + link.path
    sink.value(
        {"url": url, "seconds": link.seconds, "role": link.role},
        (
            f"{url}\nOpen this link within {format_duration(link.seconds)}. It works once and signs you in with "
            f"the role {link.role}."
        ),
    )
