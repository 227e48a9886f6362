"""POST /api/v1/blobs/{bucket}:get: many small blobs in one answer, a line each, in the order they were asked for."""

from __future__ import annotations

import base64
from collections.abc import AsyncGenerator
from contextlib import aclosing

from dwd.api.rest.blobs.batches import BODY_BYTES_MAX, Failure, Keys, failure, windows
from dwd.api.rest.blobs.metadata import BUCKET, LIST_PATH, Blob, blob_of
from dwd.api.rest.core.models import Document, json_content, schemas_of
from dwd.api.rest.core.operations import BLOBS, JSON_LINES, TEXT, Answer, Content, Operation
from dwd.api.rest.core.problems import encode
from dwd.api.rest.core.routing import Template
from dwd.api.rest.exchange import Exchange
from dwd.api.s3.exchange import Reply
from dwd.base.errors import DwError, InvalidArgument
from dwd.base.units import KIB
from dwd.net.middleware.request import Effect
from dwd.objects.access.token_scopes import Need, roles_for
from dwd.objects.core.names import KEY
from dwd.runtime.budget import LEND_SECONDS
from dwd.runtime.files import Buffer

AT_ONCE = 8
BLOB_BYTES_MAX = 256 * KIB
"""Larger blobs are read one by one, as streams."""
WINDOW_BYTES = AT_ONCE * BLOB_BYTES_MAX * 8 // 3
"""What a window takes: base64 makes 4 bytes of 3, and stands in the documents and in their lines."""


class WholeBlob(Document):
    """A line of the answer: a blob with its bytes."""

    key: str
    blob: Blob
    content_type: str
    metadata: dict[str, str]
    content: str
    """Its bytes in base64."""


OPERATION = Operation(
    name="get_blobs",
    method="POST",
    path=Template(f"{LIST_PATH}:get"),
    tag=BLOBS,
    summary="Read many small blobs",
    description=f"Each has at most {BLOB_BYTES_MAX // KIB} KiB. The answer is a stream of JSON documents, one a line,"
    " in the order of the keys: a `WholeBlob`, or a `Failure` for what could not be read.",
    parameters=(BUCKET,),
    body=json_content(Keys, {"keys": ["2026/cat.jpg", "2026/dog.jpg"]}),
    answers={200: Answer("A line for each key.", Content(media_type=JSON_LINES, schema=TEXT))},
    roles=roles_for(Need.READ),
    schemas=schemas_of(Keys, WholeBlob, Failure),
)


async def handle(exchange: Exchange) -> Reply:
    bucket = exchange.head.bucket
    exchange.require_reach(Need.READ, bucket)
    keys = (await exchange.document(Keys, BODY_BYTES_MAX)).keys
    # Whether the caller may read is asked for each key.
    await exchange.objects.bucket(exchange.caller, bucket, action=None, deadline=exchange.deadline())
    lines = _lines(exchange, bucket, keys)
    await anext(lines)
    return Reply(headers={"Content-Type": JSON_LINES}, stream=lines)


async def _lines(exchange: Exchange, bucket: str, keys: list[str]) -> AsyncGenerator[Buffer, None]:
    """An empty piece once the first window of blobs is at hand, then a piece for each. A window keeps its room until
    the client has taken it: where that takes long, the room is lent to others.
    """
    room = exchange.context.filling
    async with aclosing(windows(keys, AT_ONCE, lambda key: _read(exchange, bucket, key))) as reading:
        for start in range(0, len(keys), AT_ONCE):
            async with room.holding(
                WINDOW_BYTES, deadline=exchange.deadline(), line=exchange.request_id, lend_after=LEND_SECONDS
            ):
                piece = b"".join([encode(one.model_dump()) + b"\n" for one in await anext(reading)])
                if not start:
                    yield b""
                yield piece
                del piece


async def _read(exchange: Exchange, bucket: str, key: str) -> WholeBlob | Failure:
    try:
        async with exchange.part(Effect.READ, key):
            exchange.require(Need.READ, bucket, key)
            KEY.check(key)
            reader = await exchange.objects.open(exchange.caller, bucket, key, deadline=exchange.deadline())
        if reader.info.size > BLOB_BYTES_MAX:
            raise InvalidArgument(
                "rest.too_large_for_batch",
                f"the blob has {reader.info.size} bytes, a batch carries such of {BLOB_BYTES_MAX}",
                hint="read it by itself, as a stream",
            )
        content = b"".join([bytes(chunk) async for chunk in reader.chunks()])
    except DwError as error:
        return failure(exchange, key, error)
    headers = reader.info.headers
    return WholeBlob(
        key=key,
        blob=blob_of(reader.info),
        content_type=headers.content_type,
        metadata=dict(headers.user),
        content=base64.b64encode(content).decode(),
    )
