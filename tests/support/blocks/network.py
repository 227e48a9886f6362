"""What two nodes need to exchange fragments under mutual TLS."""

from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

from dwd.base.blocks import Owner
from dwd.base.checksum import crc32c
from dwd.base.ids import BLOCK_ID_BYTES, BlockId, LayoutEpoch, NodeId
from dwd.blocks.devices.device import Device
from dwd.blocks.devices.fragments import Purpose, PutFragment
from dwd.blocks.devices.volumes.fragment import FragmentKey, encode_head, page_checksums
from dwd.blocks.placement.core.profiles import parse_scheme
from dwd.blocks.rpc.client import RemoteFragments
from dwd.blocks.rpc.server import FragmentServer
from dwd.net.pki.authority import Authority, create_authority
from dwd.net.pki.credentials import Credential, generate_key_and_csr
from dwd.net.rpc.bulk import dialer
from dwd.net.rpc.bulk.listener import BulkListener
from dwd.net.rpc.bulk.tickets import BulkMode
from dwd.net.rpc.channels import Channels
from dwd.net.rpc.server import RpcServer
from dwd.runtime.clock import SystemClock
from tests.support.fakes.memory_blocks import CLUSTER, MemoryCluster

OWNER = Owner(bucket="b", key="k")


class Everyone:
    def check(self, peer: object, method: str) -> None:
        pass


class Addresses:
    def __init__(self) -> None:
        self.known: dict[NodeId, str] = {}

    def address(self, node_id: NodeId) -> str:
        return self.known[node_id]


def credential_of(authority: Authority, node: NodeId) -> Credential:
    made = generate_key_and_csr()
    certificate = authority.sign_node(made.request, node, clock=SystemClock())
    return Credential(cluster_id=CLUSTER, authority=authority.certificate, certificate=certificate, key=made.key)


@asynccontextmanager
async def wired(
    path: Path,
) -> AsyncIterator[tuple[MemoryCluster, RemoteFragments, list[RpcServer], Callable[[], None]]]:
    """A cluster of three whose node 1 reaches node 2 by lanes and 3 by gRPC; the last renews its certificate."""
    clock = SystemClock()
    authority = create_authority(CLUSTER, clock=clock)
    addresses = Addresses()
    async with MemoryCluster(path, nodes=3) as cluster, AsyncExitStack() as ending:
        servers = []
        for node in cluster.node_ids[1:]:
            server = RpcServer("127.0.0.1:0", credential_of(authority, node), Everyone(), clock=clock)
            bulk = BulkListener("127.0.0.1")
            ending.push_async_callback(bulk.close)
            FragmentServer(cluster.wire.services[node], clock).add_to(server, bulk if node == 2 else None)
            addresses.known[node] = f"127.0.0.1:{await server.start()}"
            servers.append(server)
        channels = Channels(credential_of(authority, NodeId(1)), addresses)
        remote = RemoteFragments(channels, clock, dialer.BulkDialer(channels, BulkMode.CLEAR))
        try:
            yield (
                cluster,
                remote,
                servers,
                lambda: channels.renew(credential_of(authority, NodeId(1)), leave_seconds=60.0),
            )
        finally:
            await remote.close()
            await channels.close()
            for server in servers:
                await server.stop(0)


@asynccontextmanager
async def one_device(path: Path) -> AsyncIterator[tuple[MemoryCluster, RemoteFragments, Device]]:
    """The only device of node 2, fenced so that layout 1 is over, asked from node 1."""
    async with wired(path) as (cluster, remote, _, _):
        device = cluster.device(cluster.devices_of(NodeId(2))[0])
        device.fence.raise_to(LayoutEpoch(2))
        yield cluster, remote, device


def fragment(number: int, device: Device, *, epoch: int = 2, purpose: Purpose = Purpose.CLIENT) -> PutFragment:
    block, content = BlockId(number.to_bytes(BLOCK_ID_BYTES)), b"%d" % number * 100
    head = encode_head(
        key=FragmentKey(block, 0),
        profile=parse_scheme("none"),
        block_length=len(content),
        block_crc32c=crc32c(content),
        length=len(content),
        partition=0,
        layout_epoch=LayoutEpoch(epoch),
        owner=OWNER,
        pages=page_checksums(content),
    )
    return PutFragment(
        device=device.id,
        key=FragmentKey(block, 0),
        layout_epoch=LayoutEpoch(epoch),
        head=head,
        content=content,
        purpose=purpose,
    )
