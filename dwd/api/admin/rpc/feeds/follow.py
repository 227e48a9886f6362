"""Follows a feed on all nodes, in rounds. It needs no quorum.

The nodes keep no state for a reader but a bounded buffer. The reader's cursors say where it stands in each buffer, so
it can continue through any node.
"""

import asyncio
from collections.abc import AsyncGenerator

from dwd.api.admin.context import AdminContext
from dwd.api.admin.rpc.feeds.local import read_local_feed
from dwd.base.errors import DwError, InvalidArgument
from dwd.base.ids import NodeId
from dwd.meta.core.control.lookup import resolve_node
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import ChannelKind
from dwd.pb.admin.v1 import diagnosis_pb2 as pb
from dwd.pb.admin.v1 import diagnosis_pb2_grpc
from dwd.runtime.concurrency import map_concurrent

ROUND_SECONDS = 0.5
ANSWER_SECONDS = 3.0
LEVELS = ("", "debug", "info", "warning", "error")
TEXT_CHARACTERS_MAX = 256


async def follow_feed(context: AdminContext, request: pb.FeedRequest) -> AsyncGenerator[pb.FeedPage]:
    """Yields a page for each node in each round, without end. Raises InvalidArgument, NotFound or Unavailable."""
    _check_request(request)
    cursors = dict(request.cursors)

    async def read(target: tuple[str, NodeId]) -> pb.FeedPage:
        name, node = target
        question = pb.ReadFeedRequest(filter=request.filter, cursor=cursors.get(name))
        try:
            if node == context.node:
                page = await read_local_feed(context, question)
            else:
                stub = diagnosis_pb2_grpc.DiagnosisStub(context.channels.to(node, ChannelKind.BULK))
                page = await call(stub.ReadFeed, question, seconds=ANSWER_SECONDS, mutation=False)
            cursors[name] = page.cursor
        except DwError as error:
            page = pb.FeedPage(error=f"{error.message}; {error.hint}" if error.hint else error.message)
        page.node = name
        return page

    while True:
        pages = await map_concurrent(_list_nodes(context, request.node), read)
        pages[-1].ends_round = True
        for page in pages:
            yield page
        await asyncio.sleep(ROUND_SECONDS)


def _list_nodes(context: AdminContext, name: str) -> list[tuple[str, NodeId]]:
    topology = context.meta.view.topology()
    return [(row.name, row.node) for row in ([resolve_node(topology, name)] if name else topology.nodes)]


def _check_request(request: pb.FeedRequest) -> None:
    requests, logs = request.filter.requests, request.filter.logs
    if request.filter.WhichOneof("feed") is None:
        problem, hint = "the filter is missing", "set `filter.requests` or `filter.logs`"
    elif logs.level not in LEVELS:
        problem, hint = f"unknown level {logs.level[:40]!r}", f"use one of: {', '.join(LEVELS[1:])}"
    elif max(map(len, (requests.bucket, requests.user, logs.request_id))) > TEXT_CHARACTERS_MAX:
        problem, hint = "a name in the filter is too long", f"use at most {TEXT_CHARACTERS_MAX} characters"
    else:
        return
    raise InvalidArgument("feed.filter", problem, hint=hint)
