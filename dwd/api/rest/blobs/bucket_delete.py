"""DELETE /api/v1/blobs/{bucket}: delete a bucket that is empty."""

from __future__ import annotations

from dwd.api.rest.blobs.metadata import BUCKET, LIST_PATH
from dwd.api.rest.core.operations import BLOBS, Answer, Operation
from dwd.api.rest.core.routing import Template
from dwd.api.rest.exchange import Exchange
from dwd.api.s3.exchange import Reply
from dwd.objects.access.token_scopes import Need, roles_for

OPERATION = Operation(
    name="delete_blob_bucket",
    method="DELETE",
    path=Template(LIST_PATH),
    tag=BLOBS,
    summary="Delete an empty bucket",
    parameters=(BUCKET,),
    answers={204: Answer("It is gone.")},
    roles=roles_for(Need.WRITE),
)


async def handle(exchange: Exchange) -> Reply:
    exchange.require(Need.WRITE, exchange.head.bucket)
    await exchange.objects.delete_bucket(exchange.caller, exchange.head.bucket, deadline=exchange.deadline())
    return Reply(status=204)
