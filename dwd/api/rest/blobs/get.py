"""GET /api/v1/blobs/{bucket}/{key} returns a blob's content, or a range of it. HEAD returns only its headers."""

from dwd.api.rest.blobs.metadata import BLOB_PATH, BUCKET, IF_MATCH, KEY, VERSION, blob_headers
from dwd.api.rest.core.operations import BLOBS, BYTES, OCTETS, Answer, Content, Location, Operation, Parameter
from dwd.api.rest.core.routing import Template
from dwd.api.rest.exchange import Exchange
from dwd.api.s3.core.conditions import ReadResult, read_conditions
from dwd.api.s3.core.ranges import parse_range
from dwd.api.s3.exchange import Reply
from dwd.api.s3.object_read import Selection, apply_if_range, build_content_reply, not_modified_reply, open_object
from dwd.objects.access.token_scopes import Need, roles_for

HEADERS = {
    "ETag": "Changes whenever the content changes.",
    "Last-Modified": "When the blob was stored.",
    "X-Meta-NAME": "User metadata, one header per entry.",
    "X-Version": "The version id, in a versioned bucket.",
}
UNLESS_MATCH = Parameter(
    name="If-None-Match",
    place=Location.HEADER,
    description="Return 304 without a body if the blob still has this ETag.",
)
OPERATION = Operation(
    name="get_blob",
    method="GET",
    path=Template(BLOB_PATH),
    tag=BLOBS,
    summary="Get a blob",
    parameters=(
        BUCKET,
        KEY,
        VERSION,
        Parameter(
            name="Range",
            place=Location.HEADER,
            description="A single byte range. Other values are ignored, as HTTP allows.",
            example="bytes=0-1023",
        ),
        Parameter(
            name="If-Range",
            place=Location.HEADER,
            description="Return the range only if this ETag or date still matches.",
        ),
        IF_MATCH,
        UNLESS_MATCH,
    ),
    answers={
        200: Answer("The whole blob.", Content(media_type=OCTETS, schema=BYTES), HEADERS),
        206: Answer(
            "The requested range.",
            Content(media_type=OCTETS, schema=BYTES),
            {**HEADERS, "Content-Range": "The byte range and the total size."},
        ),
        304: Answer("The blob has not been modified."),
    },
    roles=roles_for(Need.READ),
)
HEAD = Operation(
    name="head_blob",
    method="HEAD",
    path=Template(BLOB_PATH),
    tag=BLOBS,
    summary="Get a blob's metadata",
    parameters=(BUCKET, KEY, VERSION, IF_MATCH, UNLESS_MATCH),
    answers={
        200: Answer("The blob exists.", headers={**HEADERS, "Content-Length": "The blob's size in bytes."}),
        304: Answer("The blob has not been modified."),
    },
    roles=roles_for(Need.LOOK),
)


async def handle(exchange: Exchange) -> Reply:
    head = exchange.head
    exchange.require(Need.READ, head.bucket, head.key)
    requested = Selection(
        wanted=parse_range(head.headers.get("range")),
        if_range=head.headers.get("if-range", ""),
        version=head.query.get("version", ""),
    )
    selection = await apply_if_range(exchange, requested)
    reader = await open_object(exchange, selection, read_conditions(head.headers))
    if isinstance(reader, Reply):
        return reader
    headers, span = blob_headers(reader.info), reader.range
    if selection.is_whole_object:
        return await build_content_reply(reader, 200, headers)
    headers["Content-Range"] = f"bytes {span.start}-{span.end - 1}/{reader.info.size}"
    return await build_content_reply(reader, 206, headers)


async def handle_head(exchange: Exchange) -> Reply:
    """Returns a blob's metadata as headers, without its content."""
    head = exchange.head
    exchange.require(Need.LOOK, head.bucket, head.key)
    info = await exchange.objects.head(
        exchange.caller, head.bucket, head.key, version=head.query.get("version", ""), deadline=exchange.deadline()
    )
    if read_conditions(head.headers).evaluate(info) is ReadResult.NOT_MODIFIED:
        return not_modified_reply(info)
    return Reply(headers=blob_headers(info), length=info.size)
