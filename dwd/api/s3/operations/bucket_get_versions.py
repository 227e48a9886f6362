"""GET /bucket?versions: ListObjectVersions, also of a bucket that never kept versions."""

from __future__ import annotations

from dwd.api.s3.core.storage_classes import wants_restore_status
from dwd.api.s3.core.versions import read_versions_query, versions_document
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.objects.access.actions import Action
from dwd.objects.values import VersionPage
from dwd.runtime.turns import in_turns

_NOTHING = VersionPage(versions=(), prefixes=(), truncated=False, next_key="", next_version="")


async def handle(exchange: Exchange) -> Reply:
    restores = wants_restore_status(exchange.head.headers)
    query = read_versions_query(exchange.head.bucket, exchange.head.query)
    info = await exchange.objects.bucket(
        exchange.caller, query.wanted.bucket, action=Action.LIST_BUCKET_VERSIONS, deadline=exchange.deadline()
    )
    page = _NOTHING
    if query.wanted.limit:
        page = await exchange.objects.list_versions(exchange.caller, query.wanted, deadline=exchange.deadline())
    return xml_reply(await in_turns(versions_document(query, page, info.owner, restores=restores)))
