"""Prevents this daemon from starting while another node runs a release that is too old to work with it.

A rolling upgrade starts from a cluster that is finalized at the previous series (major.minor). Any other cluster must
be stopped as a whole.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from dwd.base.errors import DwError, VersionRefused
from dwd.base.ids import NodeId
from dwd.base.releases import PREVIOUS_SERIES, THIS, Release
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import Channels
from dwd.pb.admin.v1 import admin_pb2 as pb
from dwd.pb.admin.v1 import admin_pb2_grpc
from dwd.runtime.concurrency import for_each_concurrent

ASK_SECONDS = 2.0
ASKED_AT_ONCE = 64


async def require_compatible_peers(channels: Channels, peers: Iterable[NodeId], active_version: int) -> None:
    """Raises VersionRefused if a peer runs an earlier series, and the cluster is not finalized at the previous one.

    `active_version` is the version that this node has saved. If that is high enough, no peer is queried.
    """
    if active_version >= PREVIOUS_SERIES.version:
        return
    replies: list[pb.NodeStatusReply] = []

    async def ask_peer(peer: NodeId) -> None:
        with suppress(DwError):
            async with channels.once(channels.address(peer), peer) as channel:
                stub = admin_pb2_grpc.AdminStub(channel)
                replies.append(await call(stub.NodeStatus, pb.NodeStatusRequest(), seconds=ASK_SECONDS, mutation=False))

    await for_each_concurrent(list(peers), ask_peer, at_once=ASKED_AT_ONCE)
    if any(group.version >= PREVIOUS_SERIES.version for reply in replies for group in reply.groups):
        return  # this node is new, or has lost its data directory
    first = Release(THIS.major, THIS.minor, 0)
    if earlier := [reply.node for reply in replies if Release.parse(reply.node.version) < first]:
        name, release = min((node.name, node.version) for node in earlier)
        raise VersionRefused(
            "release.skipped",
            f"node {name} runs dwd {release}, and dwd {THIS} joins only a cluster finalized at {PREVIOUS_SERIES.name}",
            hint=(
                f"run dwd {release} here, upgrade one series at a time and run `dwctl upgrade finalize` after each; "
                f"or stop every node before you start {THIS}"
            ),
        )
