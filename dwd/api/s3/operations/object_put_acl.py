"""PUT /bucket/key?acl: PutObjectAcl. Source: AWS PutObjectAcl."""

from __future__ import annotations

from dwd.api.s3.exchange import Exchange, Reply
from dwd.api.s3.operations.acl_request import requested_acl


async def handle(exchange: Exchange) -> Reply:
    head = exchange.head
    wish = await requested_acl(exchange)
    await exchange.access.set_object_acl(
        exchange.caller,
        head.bucket,
        head.key,
        wish,
        version=head.query.get("versionId", ""),
        deadline=exchange.deadline(),
    )
    return Reply()
