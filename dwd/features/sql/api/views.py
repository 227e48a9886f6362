"""Implements the SqlViews gRPC service, which manages SQL views. A view is a named pattern of files in a bucket."""

from dataclasses import replace
from functools import cached_property
from typing import Any

import grpc

from dwd.base.sql_text import quote_identifier
from dwd.features.context import FeatureContext
from dwd.features.sql.api.callers import operator_requester
from dwd.features.sql.core.answers import Column, Head
from dwd.features.sql.core.catalogue import View
from dwd.features.sql.core.statements import Mode, Statement
from dwd.features.sql.core.view_options import option_text
from dwd.features.sql.files.views import KeptView, Views, new_view
from dwd.features.sql.ports import Queries, Requester
from dwd.features.sql.tables.system_tables import all_tables
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import sql_views_pb2 as pb
from dwd.pb.admin.v1 import sql_views_pb2_grpc

Context = grpc.aio.ServicerContext[Any, Any]


class SqlViewsServicer(sql_views_pb2_grpc.SqlViewsServicer):
    def __init__(self, context: FeatureContext, queries: Queries) -> None:
        self._context, self._queries = context, queries

    async def CreateView(self, request: pb.CreateViewRequest, context: Context) -> pb.SqlView:
        requester, taken = operator_requester(self._context, peer_of(context)), {table.name for table in all_tables()}
        view = new_view(
            request.name, request.pattern, request.format, request.comment, taken=taken, options=request.options
        )
        if self._views.may_show_columns(view):
            view = replace(view, columns=await self._infer_columns(requester, view))
        stored = await self._views.create(view, replacing=request.replace, by=requester.request.who)
        return _to_message(stored, stored.view.columns)

    async def ListViews(self, request: pb.ListViewsRequest, context: Context) -> pb.ListViewsReply:
        return pb.ListViewsReply(views=[_to_message(stored, ()) for stored in await self._views.list_all()])

    async def GetView(self, request: pb.GetViewRequest, context: Context) -> pb.SqlView:
        requester, stored = operator_requester(self._context, peer_of(context)), await self._views.find(request.name)
        return _to_message(stored, (await self._views.redact_columns(requester, stored.view)).columns)

    async def DropView(self, request: pb.DropViewRequest, context: Context) -> pb.DropViewReply:
        await self._views.drop(request.name, by=str(peer_of(context)))
        return pb.DropViewReply()

    async def _infer_columns(self, requester: Requester, view: View) -> tuple[Column, ...]:
        values = (view.pattern, view.format, *(value for _, value in view.options))
        parameters = {str(number): value for number, value in enumerate(values, 1)}
        options = "".join(f", {quote_identifier(name)} => ?" for name, _ in view.options)
        text = f"FROM read(?, format => ?{options})"
        statement = Statement(text=text, parameters=parameters, mode=Mode.DESCRIBE)
        async with self._queries.run(requester, statement) as parts:
            (head,) = [part async for part in parts if isinstance(part, Head)]
        return head.columns

    @cached_property
    def _views(self) -> Views:
        return Views(self._context.meta, self._context.regions.objects, self._context.clock)


def _to_message(stored: KeptView, columns: tuple[Column, ...]) -> pb.SqlView:
    return pb.SqlView(
        name=stored.view.name,
        pattern=stored.view.pattern,
        format=stored.view.format,
        options={name: option_text(value) for name, value in stored.view.options},
        comment=stored.view.comment,
        columns=[pb.SqlView.Column(name=column.name, type=column.type) for column in columns],
        created_by=stored.created_by,
        created_unix_ms=stored.created_unix_ms,
    )
