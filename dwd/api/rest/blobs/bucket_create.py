"""PUT /api/v1/blobs/{bucket}: make a bucket; again changes nothing."""

from __future__ import annotations

from dwd.api.rest.blobs.buckets import EXAMPLE, BlobBucket, bucket_of
from dwd.api.rest.blobs.metadata import BUCKET, LIST_PATH
from dwd.api.rest.core.models import json_content, schemas_of
from dwd.api.rest.core.operations import BLOBS, Answer, Operation
from dwd.api.rest.core.routing import Template
from dwd.api.rest.exchange import Exchange, json_reply
from dwd.api.s3.exchange import Reply
from dwd.base.errors import AlreadyExists
from dwd.objects.access.token_scopes import Need

OPERATION = Operation(
    name="create_blob_bucket",
    method="PUT",
    path=Template(LIST_PATH),
    tag=BLOBS,
    summary="Make a bucket",
    description="It belongs to the user as whom the token acts, and stores as the cluster does by default. Operators,"
    " who act as no user, say more with `POST /api/v1/buckets`.",
    parameters=(BUCKET,),
    answers={
        200: Answer("It was there already.", json_content(BlobBucket, EXAMPLE)),
        201: Answer("It is new.", json_content(BlobBucket, EXAMPLE)),
    },
    roles=("writer",),
    schemas=schemas_of(BlobBucket),
)


async def handle(exchange: Exchange) -> Reply:
    name = exchange.head.bucket
    exchange.require(Need.WRITE, name)
    exchange.require_user()
    try:
        info = await exchange.objects.create_bucket(exchange.caller, name, deadline=exchange.deadline())
    except AlreadyExists as error:
        if error.code != "objects.bucket_owned_by_you":
            raise
        info = await exchange.objects.bucket(exchange.caller, name, deadline=exchange.deadline())
        return json_reply(bucket_of(info).model_dump())
    return json_reply(bucket_of(info).model_dump(), status=201)
