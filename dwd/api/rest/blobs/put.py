"""PUT /api/v1/blobs/{bucket}/{key} streams the request body into a blob."""

from dwd.api.rest.blobs.metadata import (
    BLOB_PATH,
    BUCKET,
    CONTENT_DIGEST,
    EXAMPLE,
    IDEMPOTENCY_KEY,
    IF_MATCH,
    IF_NONE_MATCH,
    KEY,
    Blob,
    blob_of,
    stored_headers,
    version_header,
)
from dwd.api.rest.core.models import json_content, schemas_of
from dwd.api.rest.core.operations import BLOBS, BYTES, OCTETS, Answer, Content, Location, Operation, Parameter
from dwd.api.rest.core.routing import Template
from dwd.api.rest.exchange import Exchange, json_reply
from dwd.api.s3.core.conditions import parse_write_condition
from dwd.api.s3.exchange import Reply
from dwd.objects.access.token_scopes import Need, roles_for

_REPLY_HEADERS = {"ETag": "The ETag of the stored blob.", "X-Version": "The new version id, in a versioned bucket."}
OPERATION = Operation(
    name="put_blob",
    method="PUT",
    path=Template(BLOB_PATH),
    tag=BLOBS,
    summary="Store a blob",
    description=(
        "A request can upload at most 5 GiB. Content-Type, Cache-Control, Content-Disposition, Content-Encoding, "
        "Content-Language, Expires and all `X-Meta-NAME` headers (2 KiB in total) are stored, and returned when "
        "the blob is read."
    ),
    parameters=(
        BUCKET,
        KEY,
        IF_MATCH,
        IF_NONE_MATCH,
        IDEMPOTENCY_KEY,
        CONTENT_DIGEST,
        Parameter(
            name="X-Meta-Colour",
            place=Location.HEADER,
            description="User metadata, under a name that you choose.",
            example="red",
        ),
    ),
    body=Content(media_type=OCTETS, schema=BYTES),
    answers={
        200: Answer("An existing blob was replaced.", json_content(Blob, EXAMPLE), _REPLY_HEADERS),
        201: Answer("The blob was created.", json_content(Blob, EXAMPLE), _REPLY_HEADERS),
    },
    roles=roles_for(Need.WRITE),
    schemas=schemas_of(Blob),
)


async def handle(exchange: Exchange) -> Reply:
    head = exchange.head
    exchange.require(Need.WRITE, head.bucket, head.key)
    idempotency_key = exchange.idempotency_key()
    body = exchange.body()
    info = await exchange.objects.put(
        exchange.caller,
        head.bucket,
        head.key,
        body,
        headers=stored_headers(head.headers),
        precondition=parse_write_condition(head.headers),
        idempotency_key=idempotency_key,
        deadline=exchange.deadline(body.bytes_max),
    )
    exchange.request.size, exchange.request.sample = info.size, body.sample
    headers = {"ETag": f'"{info.etag}"', **version_header(info.version)}
    return json_reply(blob_of(info).model_dump(), status=200 if info.replaced else 201, headers=headers)
