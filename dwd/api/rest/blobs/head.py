"""HEAD /api/v1/blobs/{bucket}/{key}: what there is to say of a blob, without its bytes."""

from __future__ import annotations

from dwd.api.rest.blobs.get import HEADERS, UNLESS_MATCH
from dwd.api.rest.blobs.metadata import BLOB_PATH, BUCKET, IF_MATCH, KEY, VERSION, blob_headers
from dwd.api.rest.core.operations import BLOBS, Answer, Operation
from dwd.api.rest.core.routing import Template
from dwd.api.rest.exchange import Exchange
from dwd.api.s3.core.conditions import ReadResult, read_conditions
from dwd.api.s3.exchange import Reply
from dwd.api.s3.object_read import not_modified
from dwd.objects.access.token_scopes import Need, roles_for

OPERATION = Operation(
    name="head_blob",
    method="HEAD",
    path=Template(BLOB_PATH),
    tag=BLOBS,
    summary="Look at a blob without its bytes",
    parameters=(BUCKET, KEY, VERSION, IF_MATCH, UNLESS_MATCH),
    answers={
        200: Answer("The blob is there.", headers={**HEADERS, "Content-Length": "Its size in bytes."}),
        304: Answer("The blob is as the caller knows it."),
    },
    roles=roles_for(Need.LOOK),
)


async def handle(exchange: Exchange) -> Reply:
    head = exchange.head
    exchange.require(Need.LOOK, head.bucket, head.key)
    info = await exchange.objects.head(
        exchange.caller, head.bucket, head.key, version=head.query.get("version", ""), deadline=exchange.deadline()
    )
    if read_conditions(head.headers).judge(info) is ReadResult.NOT_MODIFIED:
        return not_modified(info)
    return Reply(headers=blob_headers(info), length=info.size)
