"""Prevents this daemon from starting while another node runs a release that is too old to work with it.

A rolling upgrade starts from a cluster that is finalized at the previous series (major.minor). Any other cluster must
be stopped as a whole.
"""

from collections.abc import Iterable
from contextlib import suppress
from functools import partial

from dwd.base.errors import DwError, VersionRefused
from dwd.base.ids import NodeId
from dwd.base.releases import PREVIOUS_SERIES, THIS, Release
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import Channels
from dwd.pb.admin.v1 import admin_pb2 as pb
from dwd.pb.admin.v1.admin_pb2_grpc import AdminStub
from dwd.pb.upgrade.v1.migrating_pb2 import TellVersionsRequest
from dwd.pb.upgrade.v1.migrating_pb2_grpc import MigratingStub
from dwd.runtime.concurrency import for_each_concurrent

ASK_SECONDS = 2.0
ASKED_AT_ONCE = 64


async def require_compatible_peers(channels: Channels, peers: Iterable[NodeId], active_version: int) -> None:
    """Raises VersionRefused if a peer runs an earlier series, and the cluster is not finalized at the previous one.

    `active_version` is the version that this node has saved. If that is high enough, no peer is queried.
    """
    if active_version >= PREVIOUS_SERIES.version:
        return
    nodes, versions = list[pb.NodeInfo](), {0}

    async def ask_peer(peer: NodeId) -> None:
        with suppress(DwError):
            async with channels.once(channels.address(peer), peer) as channel:
                ask = partial(call, seconds=ASK_SECONDS, mutation=False)
                nodes.append((await ask(AdminStub(channel).NodeStatus, pb.NodeStatusRequest())).node)
                held = await ask(MigratingStub(channel).TellVersions, TellVersionsRequest())
                versions.update(group.version for group in held.groups)

    await for_each_concurrent(list(peers), ask_peer, at_once=ASKED_AT_ONCE)
    if max(versions) >= PREVIOUS_SERIES.version:
        return  # this node is new, or has lost its data directory
    first = Release(THIS.major, THIS.minor, 0)
    if earlier := [node for node in nodes if Release.parse(node.version) < first]:
        name, release = min((node.name, node.version) for node in earlier)
        raise VersionRefused(
            "release.skipped",
            f"node {name} runs dwd {release}, and dwd {THIS} joins only a cluster finalized at {PREVIOUS_SERIES.name}",
            hint=(
                f"run dwd {release} here, upgrade one series at a time and run `dwctl upgrade finalize` after each; "
                f"or stop every node before you start {THIS}"
            ),
        )
