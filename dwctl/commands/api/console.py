"""dwctl console: prints a one-time link that signs the operator in to the web console."""

import re
from contextlib import AbstractContextManager, nullcontext, suppress
from dataclasses import replace
from typing import Annotated
from urllib.parse import urlsplit

import typer

from dwctl.context import NodeEntry
from dwctl.output import Output
from dwctl.session import Client, cluster_status, connected
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.units import format_duration, join_first_few

EXAMPLE = "Example: dwctl console; dwctl console --node n1 --via http://localhost:8490"
_TUNNEL = (
    "\nThe console refuses plain HTTP at this address. Open an SSH tunnel to it, and create a link with "
    "--via http://localhost:PORT, or set up TLS."
)
_LOOPBACK = re.compile(r"localhost|127\.[\d.]+|::1")
_ORIGIN = re.compile(r"https?://[^/?#\s]+")


def console(
    client: Client,
    sink: Output,
    via: Annotated[
        str,
        typer.Option(metavar="URL", help="URL at which your browser reaches the node's admin port, such as a tunnel."),
    ] = "",
    node: Annotated[str, typer.Option(help="Node to sign in to (name or ID); default: the first that responds.")] = "",
) -> None:
    """Print a one-time sign-in link for the web console."""
    via = via.removesuffix("/")
    if via and not is_origin(via):
        raise InvalidArgument("console.via", f"invalid origin: {via[:80]!r}", hint="use the form http://localhost:8490")
    with _connect_to_node(node, client) as chosen:
        link = chosen.change(chosen.console.CreateLink, chosen.console_pb.CreateLinkRequest())
    url = (via or link.origin) + link.path
    sink.print_result(
        {"url": url, "seconds": link.seconds, "role": link.role},
        (
            f"{url}\nOpen this link within {format_duration(link.seconds)}. It works once and signs you in with "
            f"the role {link.role}.{_TUNNEL if needs_tunnel(url) else ''}"
        ),
    )


def is_origin(text: str) -> bool:
    with suppress(ValueError):
        return bool(_ORIGIN.fullmatch(text) and urlsplit(text).hostname)
    return False


def needs_tunnel(url: str) -> bool:
    parts = urlsplit(url)
    return parts.scheme == "http" and not _LOOPBACK.fullmatch(parts.hostname or "")


def _connect_to_node(node: str, client: Client) -> AbstractContextManager[Client]:
    """Connects to the chosen node, because a link is valid only on the node that issued it. Raises NotFound."""
    if not node or (cluster := client.cluster) is None:
        return nullcontext(client)
    known = cluster.nodes
    if cluster.token is None and not any(node in {entry.name, entry.id} for entry in known):
        known = tuple(
            NodeEntry(id=entry.id, name=entry.name, grpc=entry.grpc, s3="", admin="", data_dir="")
            for entry in cluster_status(client).nodes
        )
    if matches := tuple(entry for entry in known if node in {entry.name, entry.id}):
        return connected(replace(cluster, nodes=matches))
    hint = f"use one of: {join_first_few([entry.name for entry in known], 10)}"
    raise NotFound("console.node", f"this context has no node {node[:80]!r}", hint=hint)
