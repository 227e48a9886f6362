"""Connects a command on this machine to the cluster's nodes, with this node's key."""

from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager

from dwd.base.ids import NodeId
from dwd.net.pki.credentials import Credential
from dwd.net.rpc.channels import Channels


class _Addresses:
    def __init__(self, addresses: Mapping[NodeId, str]) -> None:
        self._addresses = addresses

    def address(self, node_id: NodeId) -> str:
        return self._addresses[node_id]


@asynccontextmanager
async def open_channels(credential: Credential, addresses: Mapping[NodeId, str]) -> AsyncIterator[Channels]:
    channels = Channels(credential, _Addresses(addresses))
    try:
        yield channels
    finally:
        await channels.close()
