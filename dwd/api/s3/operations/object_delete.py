"""DELETE /bucket/key: DeleteObject; succeeds whether or not there was one. Source: AWS DeleteObject."""

from __future__ import annotations

from dwd.api.s3.core.conditions import delete_condition, write_precondition
from dwd.api.s3.core.versions import bypasses_governance, deletion_headers
from dwd.api.s3.exchange import Exchange, Reply


async def handle(exchange: Exchange) -> Reply:
    head = exchange.head
    version = head.query.get("versionId", "")
    condition = delete_condition(head.headers, version=version)
    if condition is not None:
        deletion = await exchange.objects.delete_seen(
            exchange.caller,
            head.bucket,
            head.key,
            condition,
            version=version,
            bypass=bypasses_governance(head.headers),
            deadline=exchange.deadline(),
        )
    elif version:
        deletion = await exchange.objects.delete_version(
            exchange.caller,
            head.bucket,
            head.key,
            version,
            bypass=bypasses_governance(head.headers),
            deadline=exchange.deadline(),
        )
    else:
        deletion = await exchange.objects.delete(
            exchange.caller,
            head.bucket,
            head.key,
            precondition=write_precondition(head.headers),
            deadline=exchange.deadline(),
        )
    return Reply(status=204, headers=deletion_headers(deletion.version, marker=deletion.marker))
