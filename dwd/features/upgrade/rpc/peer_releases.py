"""Prevents this daemon from starting while another node runs a release that is too old to work with it.

Nodes may differ by at most one release series (major.minor). To skip a series, the whole cluster must be stopped.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress

from dwd.base.errors import DwError, VersionRefused
from dwd.base.ids import NodeId
from dwd.base.releases import PREVIOUS_SERIES, THIS, Release, skips_a_series
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import Channels
from dwd.pb.admin.v1 import admin_pb2 as pb
from dwd.pb.admin.v1 import admin_pb2_grpc
from dwd.runtime.concurrency import for_each_concurrent

ASK_SECONDS = 2.0
ASKED_AT_ONCE = 64


async def require_compatible_peers(channels: Channels, peers: Iterable[NodeId], active_version: int) -> None:
    """Raises VersionRefused if a responding peer's release is too old to run alongside this one.

    `active_version` is the data format version that the cluster uses. If it is too high for such an old release to run
    at all, no peer is queried.
    """
    if active_version >= PREVIOUS_SERIES.version:
        return
    too_old: list[pb.NodeInfo] = []

    async def check_peer(peer: NodeId) -> None:
        with suppress(DwError):
            async with channels.once(channels.address(peer), peer) as channel:
                stub = admin_pb2_grpc.AdminStub(channel)
                reply = await call(stub.NodeStatus, pb.NodeStatusRequest(), seconds=ASK_SECONDS, mutation=False)
            if skips_a_series(Release.parse(reply.node.version), THIS):
                too_old.append(reply.node)

    await for_each_concurrent(list(peers), check_peer, at_once=ASKED_AT_ONCE)
    if too_old:
        name, release = min((node.name, node.version) for node in too_old)
        raise VersionRefused(
            "release.skipped",
            f"node {name} runs dwd {release}, and dwd {THIS} cannot run alongside it",
            hint=f"run dwd {release} here and upgrade one series at a time, or stop every node before you start {THIS}",
        )
