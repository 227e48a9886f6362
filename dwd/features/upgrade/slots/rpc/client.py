"""Calls one node's supervisor, the process that starts and stops the node's daemon.

Each call opens a new connection, because calls are rare and an idle connection would need keepalive pings.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from dwd.base.errors import DeadlineExceeded, Unavailable
from dwd.base.ids import NodeId
from dwd.base.installation import SUPERVISOR_PORT_OFFSET, Fitness, Installation
from dwd.base.limits import CALL_SECONDS
from dwd.base.releases import Release, Series
from dwd.features.upgrade.ports import SWITCH_VALID_SECONDS, Confirm, confirm_always
from dwd.features.upgrade.slots.examiner import EXAMINE_SECONDS
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import Channels
from dwd.pb.slots.v1 import slots_pb2 as pb
from dwd.pb.slots.v1 import slots_pb2_grpc as wire


def supervisor_address(grpc_address: str) -> str:
    """Returns where the supervisor of the node at that `host:port` listens."""
    host, _, port = grpc_address.rpartition(":")
    return f"{host}:{int(port) + SUPERVISOR_PORT_OFFSET}"


class SupervisorClient:
    """A client whose calls are safe to repeat. They raise the supervisor's error, or Unavailable without a response."""

    def __init__(self, channels: Channels, node: NodeId, grpc_address: str) -> None:
        self._channels = channels
        self._node = node
        self._address = supervisor_address(grpc_address)

    async def look(self) -> Installation:
        """Returns the node's installed releases and the state of its daemon."""
        reply = await self._request_status()
        return Installation(
            active=Release.parse(reply.active),
            installed=tuple(map(Release.parse, reply.installed)),
            running=reply.running,
            ready=reply.ready,
            crashes=reply.crashes,
            went_back=reply.went_back,
            switched_unix_ms=reply.switched_unix_ms,
        )

    async def examine(self, release: Release) -> Fitness:
        """Asks the supervisor whether the release could run on its node."""
        request = pb.ExamineRequest(release=str(release))
        async with self._connect() as stub:
            reply = await call(stub.Examine, request, seconds=EXAMINE_SECONDS + CALL_SECONDS, mutation=False)
        series = Series(name=reply.series, follows=reply.follows, version=reply.version)
        return Fitness(series=series, faults=tuple(reply.faults))

    async def switch(self, release: Release, confirm: Confirm = confirm_always) -> None:
        """Requests a switch to the release. The request may have arrived even if this raises Unavailable.

        The request carries an expiry time, computed from the supervisor's own clock so that clock skew does not matter.
        A supervisor of release 1.1 ignores that field. The gRPC call therefore has a matching deadline, and is not sent
        after the deadline.
        """
        expires_ms = (await self._request_status()).now_unix_ms + int(SWITCH_VALID_SECONDS * 1000)
        request, loop = pb.SwitchRequest(release=str(release), expires_unix_ms=expires_ms), asyncio.get_running_loop()
        deadline = loop.time() + SWITCH_VALID_SECONDS
        await confirm()
        async with self._connect() as stub:
            await call(stub.Switch, request, seconds=deadline - loop.time(), mutation=False)

    async def _request_status(self) -> pb.LookReply:
        async with self._connect() as stub:
            return await call(stub.Look, pb.LookRequest(), seconds=CALL_SECONDS, mutation=False)

    @asynccontextmanager
    async def _connect(self) -> AsyncIterator[wire.SupervisorAsyncStub]:
        try:
            async with self._channels.once(self._address, self._node) as channel:
                yield wire.SupervisorStub(channel)
        except (Unavailable, DeadlineExceeded) as error:
            raise Unavailable(
                "slot.no_supervisor",
                f"no supervisor is responding at {self._address}: {error.message}",
                hint="start the node with `dwd slot run`, and allow the other nodes to reach that port",
            ) from error
