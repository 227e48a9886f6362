"""GET /bucket/key?acl: GetObjectAcl. Source: AWS GetObjectAcl."""

from __future__ import annotations

from dwd.api.s3.core.access_lists import acl_document
from dwd.api.s3.exchange import Exchange, Reply, xml_reply


async def handle(exchange: Exchange) -> Reply:
    head = exchange.head
    found = await exchange.access.object_acl(
        exchange.caller, head.bucket, head.key, version=head.query.get("versionId", ""), deadline=exchange.deadline()
    )
    return xml_reply(acl_document(found.owner, found.acl))
