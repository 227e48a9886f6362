"""GET and HEAD /api/v1/blobs/{bucket}/{key}: the bytes, a range of them, or only the headers."""

from __future__ import annotations

from dwd.api.rest.blobs.metadata import BLOB_PATH, BUCKET, IF_MATCH, KEY, VERSION, blob_headers
from dwd.api.rest.core.operations import BLOBS, BYTES, OCTETS, Answer, Content, Location, Operation, Parameter
from dwd.api.rest.core.routing import Template
from dwd.api.rest.exchange import Exchange
from dwd.api.s3.core.conditions import ReadResult, read_conditions
from dwd.api.s3.core.ranges import parse_range
from dwd.api.s3.exchange import Reply
from dwd.api.s3.object_read import Selection, apply_if_range, content_reply, not_modified, open_object
from dwd.objects.access.token_scopes import Need, roles_for

HEADERS = {
    "ETag": "Changes whenever the bytes do.",
    "Last-Modified": "When it was stored.",
    "X-Meta-NAME": "User metadata, a header each.",
    "X-Version": "The version's name, where the bucket keeps them.",
}
UNLESS_MATCH = Parameter(
    name="If-None-Match", place=Location.HEADER, description="304 without a body if the blob still has this ETag."
)
OPERATION = Operation(
    name="get_blob",
    method="GET",
    path=Template(BLOB_PATH),
    tag=BLOBS,
    summary="Read a blob",
    parameters=(
        BUCKET,
        KEY,
        VERSION,
        Parameter(
            name="Range",
            place=Location.HEADER,
            description="One range of bytes. Anything else is ignored, as HTTP has it.",
            example="bytes=0-1023",
        ),
        Parameter(
            name="If-Range", place=Location.HEADER, description="The range only if this ETag or date still holds."
        ),
        IF_MATCH,
        UNLESS_MATCH,
    ),
    answers={
        200: Answer("The whole blob.", Content(media_type=OCTETS, schema=BYTES), HEADERS),
        206: Answer(
            "The range that was asked for.",
            Content(media_type=OCTETS, schema=BYTES),
            {**HEADERS, "Content-Range": "Which bytes, and of how many."},
        ),
        304: Answer("The blob is as the caller knows it."),
    },
    roles=roles_for(Need.READ),
)
HEAD = Operation(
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
    exchange.require(Need.READ, head.bucket, head.key)
    wanted = Selection(
        wanted=parse_range(head.headers.get("range")),
        if_range=head.headers.get("if-range", ""),
        version=head.query.get("version", ""),
    )
    selection = await apply_if_range(exchange, wanted)
    reader = await open_object(exchange, selection, read_conditions(head.headers))
    if isinstance(reader, Reply):
        return reader
    headers, span = blob_headers(reader.info), reader.range
    if selection.whole:
        return await content_reply(reader, 200, headers)
    headers["Content-Range"] = f"bytes {span.start}-{span.end - 1}/{reader.info.size}"
    return await content_reply(reader, 206, headers)


async def handle_head(exchange: Exchange) -> Reply:
    """HEAD /api/v1/blobs/{bucket}/{key}: what there is to say of a blob, without its bytes."""
    head = exchange.head
    exchange.require(Need.LOOK, head.bucket, head.key)
    info = await exchange.objects.head(
        exchange.caller, head.bucket, head.key, version=head.query.get("version", ""), deadline=exchange.deadline()
    )
    if read_conditions(head.headers).judge(info) is ReadResult.NOT_MODIFIED:
        return not_modified(info)
    return Reply(headers=blob_headers(info), length=info.size)
