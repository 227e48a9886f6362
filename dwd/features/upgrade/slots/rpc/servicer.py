"""Implements the gRPC service of the supervisor, the process that runs a node's daemon and switches its release."""

from collections.abc import Callable, Container
from typing import TYPE_CHECKING, Any

import grpc
import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Busy, PermissionDenied
from dwd.base.ids import NodeId
from dwd.base.releases import Release
from dwd.features.upgrade.slots.examiner import Examiner
from dwd.features.upgrade.slots.supervisor import Supervisor
from dwd.net.pki.peers import Peer, PeerKind
from dwd.net.rpc.guard import peer_of
from dwd.net.rpc.server import RpcServer
from dwd.pb.slots.v1 import slots_pb2 as pb
from dwd.pb.slots.v1 import slots_pb2_grpc as wire

if TYPE_CHECKING:
    Context = grpc.aio.ServicerContext[Any, Any]

_log = structlog.get_logger("dwd.slots")


class MembersOnly:
    """An `Admission` that accepts only nodes of this cluster.

    Operators must go through a daemon, which knows their roles and keeps the audit trail.
    """

    def __init__(self, members: Callable[[], Container[NodeId]]) -> None:
        self._members = members

    def check(self, peer: Peer, method: str) -> None:
        if peer.kind is not PeerKind.NODE or peer.node_id not in self._members():
            hint = (
                "a supervisor accepts requests only from nodes of its cluster; use `dwctl upgrade`, or `dwd slot` "
                "on the node"
            )
            raise PermissionDenied("slot.members_only", f"{peer} is not allowed to call {method}", hint=hint)


class SupervisorServicer(wire.SupervisorServicer):
    def __init__(self, supervisor: Supervisor, examiner: Examiner, clock: Clock) -> None:
        self._supervisor = supervisor
        self._examiner = examiner
        self._clock = clock

    def register(self, server: RpcServer) -> None:
        server.add(lambda grpc_server: wire.add_SupervisorServicer_to_server(self, grpc_server))

    async def Look(self, request: pb.LookRequest, context: Context) -> pb.LookReply:
        """Returns the installed releases, the state of the daemon, and this node's time."""
        installation = self._supervisor.look()
        return pb.LookReply(
            active=str(installation.active),
            installed=map(str, installation.installed),
            running=installation.running,
            ready=installation.ready,
            crashes=installation.crashes,
            went_back=installation.went_back,
            switched_unix_ms=installation.switched_unix_ms,
            now_unix_ms=self._clock.unix_ms(),
        )

    async def Examine(self, request: pb.ExamineRequest, context: Context) -> pb.ExamineReply:
        """Checks whether an installed release could run on this node."""
        fitness = await self._examiner.examine(Release.parse(request.release))
        series = fitness.series
        return pb.ExamineReply(
            series=series.name, follows=series.follows, version=series.version, faults=fitness.faults
        )

    async def Switch(self, request: pb.SwitchRequest, context: Context) -> pb.SwitchReply:
        release = Release.parse(request.release)
        _log.info("release switch requested", release=str(release), by=str(peer_of(context)))
        if 0 < request.expires_unix_ms <= self._clock.unix_ms():
            _log.warning(
                "expired switch request refused",
                release=str(release),
                hint="compare the nodes' clocks, and see `dwctl upgrade status`",
            )
            raise Busy("slot.request_expired", f"the request to switch to {release} has expired", hint="try again")
        self._supervisor.switch(release)
        return pb.SwitchReply()
