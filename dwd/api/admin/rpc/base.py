"""The base class of the admin API's servicers, and a helper that calls other nodes."""

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from typing import Any

import grpc

from dwd.api.admin.context import PEER_SECONDS, AdminContext
from dwd.base.ids import NodeId
from dwd.net.rpc.calls import call
from dwd.runtime.concurrency import fan_out

Context = grpc.aio.ServicerContext[Any, Any]


class Servicer:
    """The base class of admin servicers. A node builds each servicer once, when it is first called."""

    def __init__(self, context: AdminContext) -> None:
        self._context = context


async def call_nodes[R](
    context: AdminContext,
    method: Callable[[grpc.aio.Channel], Any],
    request: object,
    local: Callable[[], Awaitable[R]] | R,
    nodes: Iterable[NodeId] | None = None,
) -> dict[NodeId, R]:
    """Calls a method on `nodes`, or on all nodes if None. Returns the replies that arrived in time, in node order.

    `local` is this node's reply, or a function that builds the reply. Errors from that function propagate.
    """

    async def call_node(node: NodeId) -> R:
        reply: R = await call(method(context.channels.to(node)), request, seconds=PEER_SECONDS, mutation=False)
        return reply

    targets = [row.node for row in context.meta.view.topology().nodes] if nodes is None else list(nodes)
    others = fan_out((node for node in targets if node != context.node), call_node)
    own, replies = await asyncio.gather(local(), others) if callable(local) else (local, await others)
    replies[context.node] = own
    return {node: replies[node] for node in targets if node in replies}
