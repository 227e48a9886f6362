"""Identifies the source server of a migration by its address.

The cluster stores each external S3 server under a name, as a "remote". That name cannot identify the server, because a
remote can be renamed or pointed at another server.
"""

from collections.abc import Iterable

from dwctl.session import Client
from dwd.base.frozen import frozen


@frozen
class Source:
    """The MinIO server being migrated.

    `addresses` lists its current address, then its former addresses. `aliases` holds the names of all remotes that
    point to any of these addresses.
    """

    remote: str
    addresses: tuple[str, ...]
    aliases: frozenset[str]


def find_source(client: Client, remote: str, former_addresses: Iterable[str]) -> Source:
    remotes = client.ask(client.remotes.ListRemotes, client.remotes_pb.ListRemotesRequest()).remotes
    known = {info.name: info.endpoint.rstrip("/") or info.name for info in remotes}
    addresses = (known.get(remote, remote), *(address.rstrip("/") for address in former_addresses))
    aliases = frozenset(name for name, address in known.items() if address in addresses)
    return Source(remote=remote, addresses=addresses, aliases=aliases)
