"""Implements the Sql gRPC service.

A query runs on the node that received the call. The methods that list or cancel queries also call the other nodes.
"""

from collections.abc import AsyncGenerator, Callable, Collection, Iterable, Iterator
from contextlib import aclosing
from dataclasses import asdict
from typing import Any, assert_never

import grpc

from dwd.api.admin.context import PEER_SECONDS
from dwd.api.admin.filters import parse_caller_filter
from dwd.api.admin.scopes import scope_of
from dwd.api.plugins.access import RUNNING
from dwd.base.errors import DwError, InvalidArgument, NotFound, Unavailable
from dwd.base.ids import NodeId
from dwd.base.limits import CHUNK_BYTES
from dwd.base.units import join_first_few
from dwd.features.context import FeatureContext
from dwd.features.sql.api.callers import operator_requester
from dwd.features.sql.core.answers import Batch, Column, Head, Part, Progress, Summary
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.statements import Encoding, Mode, Statement, Value
from dwd.features.sql.core.typed_values import LIST, parse_typed_value
from dwd.features.sql.service.history import Entry
from dwd.features.sql.service.queries import HISTORY_MAX, QueryService
from dwd.features.sql.service.settings import DAILY_BYTES
from dwd.meta.core.control.lookup import node_name
from dwd.meta.core.control.rows import Role
from dwd.net.pki.peers import Peer, PeerKind
from dwd.net.rpc.calls import call
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import sql_pb2 as pb
from dwd.pb.admin.v1 import sql_pb2_grpc
from dwd.runtime.concurrency import map_concurrent

Context = grpc.aio.ServicerContext[Any, Any]
LISTED_DEFAULT = 50
SEE_ALL = RUNNING | {Role.AUDITOR}

VALUES_MAX = 10_000
"""The most parameter values in a request, including list items. Parsing them blocks the event loop."""
_ENCODINGS = (Encoding.JSON, Encoding.CSV, Encoding.ARROW)


class SqlServicer(sql_pb2_grpc.SqlServicer):
    def __init__(self, context: FeatureContext, queries: QueryService) -> None:
        self._context, self._queries = context, queries

    async def RunQuery(self, request: pb.RunQueryRequest, context: Context) -> AsyncGenerator[pb.RunQueryReply]:
        requester = operator_requester(self._context, peer_of(context))
        replies = self._queries.stream_messages(
            requester, statement_of(request), lambda part: encode_result_part(part, requester.request.id)
        )
        async with aclosing(replies):
            async for reply in replies:
                yield reply

    async def ListQueries(self, request: pb.ListQueriesRequest, context: Context) -> pb.ListQueriesReply:
        peer, limit = peer_of(context), min(request.limit or LISTED_DEFAULT, HISTORY_MAX)
        own, request.user = self._get_user_restriction(peer, SEE_ALL), parse_caller_filter(request.user)
        if own and request.user not in {"", own}:
            return pb.ListQueriesReply()
        request.user = request.user or own
        entries = self._queries.history if request.ended else self._queries.list_open()
        wanted = [
            entry
            for entry in entries
            if request.user in {"", entry.user} and (entry.techniques or not request.suspicious)
        ]
        queries = [self._to_message(entry) for entry in wanted[-limit:]]
        answers, silent = await self._call_other_nodes(peer, lambda stub: stub.ListQueries, request)
        queries += [query for answer in answers for query in answer.queries]
        queries.sort(key=lambda query: query.began_unix_ms)
        return pb.ListQueriesReply(queries=queries[-limit:], silent_nodes=silent)

    async def CancelQuery(self, request: pb.CancelQueryRequest, context: Context) -> pb.QueryInfo:
        peer = peer_of(context)
        request.user = self._get_user_restriction(peer, RUNNING) or request.user
        if (entry := await self._queries.cancel(request.id, user=request.user)) is not None:
            return self._to_message(entry)
        answers, silent = await self._call_other_nodes(peer, lambda stub: stub.CancelQuery, request)
        if answers:
            info: pb.QueryInfo = answers[0]
            return info
        if silent:
            message = f"query not found, but it may be running on an unreachable node: {join_first_few(silent)}"
            raise Unavailable("sql.not_everywhere", message, hint="try again, or wait for the query to time out")
        message = f"no running query {request.id[:40]!r} that you are allowed to cancel"
        raise NotFound("sql.no_such_query", message, hint="run `dwctl sql running` to list queries")

    async def GetSqlUsage(self, request: pb.GetSqlUsageRequest, context: Context) -> pb.SqlUsage:
        own = self._get_user_restriction(peer_of(context), SEE_ALL)
        charges = [
            pb.SqlCharge(day=day, user=user, queries=charge.queries, scanned_bytes=charge.scanned_bytes)
            for (day, user), charge in (await self._queries.usage.report(request.days or 1)).items()
            if own in {"", user}
        ]
        charges.sort(key=lambda charge: (charge.day, -charge.scanned_bytes, charge.user))
        return pb.SqlUsage(charges=charges, daily_bytes=DAILY_BYTES.effective_value(self._context.meta.view.topology()))

    def _get_user_restriction(self, peer: Peer, roles: Collection[Role]) -> str:
        """Returns the account to which the caller is restricted, or "" if it may access everyone's queries.

        Nodes are not restricted, because they forward requests for their own callers.
        """
        if peer.kind is PeerKind.NODE:
            return ""
        confined = scope_of(self._context.meta.view, peer.name, peer.key)
        return "" if self._context.role_of(peer) in roles and not confined else str(peer)

    async def _call_other_nodes(
        self, peer: Peer, method: Callable[[sql_pb2_grpc.SqlStub], Any], request: object
    ) -> tuple[list[Any], list[str]]:
        """Calls all other nodes, and returns their replies and the names of those that did not respond.

        If the request itself came from a node, it is not forwarded again.
        """
        context = self._context
        answers: list[Any] = []
        silent: list[str] = []

        async def call_node(node: NodeId, name: str) -> None:
            try:
                stub = sql_pb2_grpc.SqlStub(context.channels.to(node))
                answers.append(await call(method(stub), request, seconds=PEER_SECONDS, mutation=False))
            except NotFound:  # it has no such query
                return
            except DwError:
                silent.append(name)

        if peer.kind is not PeerKind.NODE:
            nodes = context.meta.view.topology().nodes
            await map_concurrent(
                (row for row in nodes if row.node != context.node), lambda row: call_node(row.node, row.name)
            )
        return answers, sorted(silent)

    def _to_message(self, entry: Entry) -> pb.QueryInfo:
        return pb.QueryInfo(node=node_name(self._context.meta.view.topology(), self._context.node), **asdict(entry))


def statement_of(request: pb.RunQueryRequest) -> Statement:
    """Converts a request to a statement. Raises InvalidArgument."""
    mode, encoding = request.mode or Mode.RUN, request.encoding or Encoding.JSON
    if mode not in tuple(Mode) or encoding not in _ENCODINGS or not request.timeout_seconds >= 0:
        hint = f"valid modes: {', '.join(Mode)}; valid encodings: {', '.join(_ENCODINGS)}"
        raise InvalidArgument("sql.invalid_request", "invalid mode, encoding or timeout", hint=hint)
    if (
        len(request.parameters) > VALUES_MAX
        or sum(1 + len(value.items) for value in request.parameters.values()) > VALUES_MAX
    ):
        message = f"the parameters contain more than {VALUES_MAX} values"
        raise Failure.TOO_LONG.error(message, hint="store a long list as an object and join with it")
    return Statement(
        text=request.text,
        parameters={name: _parse_value(name, value) for name, value in request.parameters.items()},
        mode=Mode(mode),
        encoding=Encoding(encoding),
        timeout_seconds=request.timeout_seconds or None,
    )


def encode_result_part(part: Part, query: str) -> Iterator[pb.RunQueryReply]:
    """Converts a part of a result to replies. A large batch is split over several messages."""
    match part:
        case Head():
            yield pb.RunQueryReply(
                head=pb.QueryHead(columns=_encode_columns(part.columns), parameters=_encode_columns(part.parameters))
            )
        case Batch():
            for start in range(0, len(part.data), CHUNK_BYTES):
                yield pb.RunQueryReply(rows=pb.QueryRows(data=part.data[start : start + CHUNK_BYTES]))
        case Progress():
            yield pb.RunQueryReply(progress=pb.QueryProgress(fraction=part.fraction, scanned_bytes=part.scanned_bytes))
        case Summary():
            summary = pb.QuerySummary(
                id=query,
                rows=part.rows,
                scanned_bytes=part.scanned_bytes,
                seconds=part.seconds,
                plan=part.plan,
                notices=part.notices,
            )
            yield pb.RunQueryReply(summary=summary)
        case _:
            assert_never(part)


def _parse_value(name: str, value: pb.SqlValue) -> Value:
    if value.type == LIST:
        return tuple(parse_typed_value(name, item.type or "text", item.value) for item in value.items)
    return parse_typed_value(name, value.type or "text", value.value)


def _encode_columns(columns: Iterable[Column]) -> list[pb.SqlColumn]:
    return [pb.SqlColumn(name=column.name, type=column.type) for column in columns]
