"""Identifies the server of a migration. Its address does that, because a remote can be renamed or pointed elsewhere."""

from __future__ import annotations

from collections.abc import Iterable

from dwctl.session import Client
from dwd.base.frozen import frozen


@frozen
class Source:
    """`addresses` begins with the current one. `aliases` are all remotes that have one of them."""

    remote: str
    addresses: tuple[str, ...]
    aliases: frozenset[str]


def find_source(client: Client, remote: str, former_addresses: Iterable[str]) -> Source:
    remotes = client.ask(client.remotes.ListRemotes, client.remotes_pb.ListRemotesRequest()).remotes
    known = {one.name: one.endpoint.rstrip("/") or one.name for one in remotes}
    addresses = (known.get(remote, remote), *(one.rstrip("/") for one in former_addresses))
    aliases = frozenset(name for name, address in known.items() if address in addresses)
    return Source(remote=remote, addresses=addresses, aliases=aliases)
