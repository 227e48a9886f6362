"""GET /bucket: ListObjects and ListObjectsV2. Source: AWS ListObjects, ListObjectsV2."""

from __future__ import annotations

from dwd.api.s3.core.listing import ListQuery, list_document, read_list_query
from dwd.api.s3.core.routing import Operation
from dwd.api.s3.core.storage_classes import wants_restore_status
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.objects.values import ListPage
from dwd.runtime.turns import in_turns


async def handle(exchange: Exchange) -> Reply:
    version = 2 if exchange.operation is Operation.LIST_OBJECTS_V2 else 1
    restores = wants_restore_status(exchange.head.headers)
    query = read_list_query(exchange.head.bucket, exchange.head.query, version=version)
    user = exchange.caller.user
    if query.with_owner or not query.wanted.limit:
        user = (await exchange.objects.bucket(exchange.caller, query.wanted.bucket, deadline=exchange.deadline())).owner
    page = await _page(exchange, query)
    return xml_reply(await in_turns(list_document(query, page, user, restores=restores)))


async def _page(exchange: Exchange, query: ListQuery) -> ListPage:
    if not query.wanted.limit:
        return ListPage(objects=(), prefixes=(), truncated=False, next_after="")
    return await exchange.objects.list(exchange.caller, query.wanted, deadline=exchange.deadline())
