"""GET /bucket/key?tagging: GetObjectTagging."""

from __future__ import annotations

from dwd.api.s3.core.tagging import tags_document
from dwd.api.s3.core.versions import version_headers
from dwd.api.s3.exchange import Exchange, Reply, xml_reply
from dwd.objects.access.actions import Action


async def handle(exchange: Exchange) -> Reply:
    info = await exchange.look(Action.GET_OBJECT_TAGGING)
    return xml_reply(tags_document(info.headers.tags), version_headers(info.version))
