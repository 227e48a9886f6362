"""Gets or deletes many blobs in one request, a few at a time."""

import asyncio
import base64
from collections.abc import AsyncGenerator, Callable, Coroutine, Sequence
from contextlib import aclosing
from typing import Annotated, Any

from pydantic import Field

from dwd.api.rest.blobs.metadata import BUCKET, IDEMPOTENCY_KEY, LIST_PATH, Blob, blob_of
from dwd.api.rest.core.models import Document, Problem, RequestBody, json_content, schemas_of
from dwd.api.rest.core.operations import BLOBS, JSON_LINES, TEXT, Answer, Content, Operation
from dwd.api.rest.core.problems import build_problem_document, encode
from dwd.api.rest.core.routing import Template
from dwd.api.rest.exchange import Exchange, json_reply
from dwd.api.s3.exchange import Reply
from dwd.base.errors import DwError, InvalidArgument
from dwd.base.units import KIB, MIB
from dwd.net.middleware.request import Effect
from dwd.objects.access.token_scopes import Need, roles_for
from dwd.objects.core.names import KEY
from dwd.runtime.budget import LEND_SECONDS
from dwd.runtime.files import Buffer

KEYS_MAX = 1_000
BODY_BYTES_MAX = 2 * MIB
"""The size limit of a batch request's body.

It is twice the size of a thousand keys of maximum length, because some clients escape non-ASCII characters.
"""

GETS_AT_ONCE = 8
BLOB_BYTES_MAX = 256 * KIB
"""The largest blob that a batch returns. A larger blob must be streamed in a request of its own."""
WINDOW_BYTES = GETS_AT_ONCE * BLOB_BYTES_MAX * 8 // 3
"""The memory reserved for the GETS_AT_ONCE blobs that a batch reads concurrently.

Base64 adds a third to their size. The encoded content is held twice: in `WholeBlob` objects and in their JSON text.
"""
DELETES_AT_ONCE = 32
"""How many deletes of a batch run concurrently.

Each delete is a separate Raft command, and concurrent commands share log writes.
"""


class Keys(RequestBody):
    """The keys of the blobs in a batch."""

    keys: Annotated[list[str], Field(min_length=1, max_length=KEYS_MAX, examples=[["2026/cat.jpg", "2026/dog.jpg"]])]


class Failure(Document):
    """A key for which the operation failed, and the reason."""

    key: str
    problem: Problem


class WholeBlob(Document):
    """One line of the response: a blob and its content."""

    key: str
    blob: Blob
    content_type: str
    metadata: dict[str, str]
    content: str
    """The content, base64-encoded."""


class Deleted(Document):
    """The keys that were deleted or did not exist, and the keys that could not be deleted."""

    deleted: list[str]
    failed: list[Failure]


async def map_in_windows[Result](
    keys: Sequence[str], size: int, work: Callable[[str], Coroutine[Any, Any, Result]]
) -> AsyncGenerator[list[Result]]:
    """Runs `work` concurrently on `size` keys at a time, and yields the results of each such group in key order."""
    for start in range(0, len(keys), size):
        async with asyncio.TaskGroup() as group:
            tasks = [group.create_task(work(key)) for key in keys[start : start + size]]
        yield [task.result() for task in tasks]


def build_failure(exchange: Exchange, key: str, error: DwError) -> Failure:
    problem = build_problem_document(error, exchange.request_id, for_operator=exchange.bearer.is_operator)
    return Failure(key=key, problem=Problem(**problem))


GET = Operation(
    name="get_blobs",
    method="POST",
    path=Template(f"{LIST_PATH}:get"),
    tag=BLOBS,
    summary="Get multiple small blobs",
    description=(
        f"Each blob can be at most {BLOB_BYTES_MAX // KIB} KiB. The response is a stream of JSON documents, one "
        "per line, in the order of the keys: a `WholeBlob`, or a `Failure` if the blob could not be read."
    ),
    parameters=(BUCKET,),
    body=json_content(Keys, {"keys": ["2026/cat.jpg", "2026/dog.jpg"]}),
    answers={200: Answer("One line per key.", Content(media_type=JSON_LINES, schema=TEXT))},
    roles=roles_for(Need.READ),
    schemas=schemas_of(Keys, WholeBlob, Failure),
)


async def handle_get(exchange: Exchange) -> Reply:
    """Streams the requested blobs as one JSON line each, in the order of the keys."""
    bucket = exchange.head.bucket
    exchange.require_bucket_scope(Need.READ, bucket)
    keys = (await exchange.read_document(Keys, BODY_BYTES_MAX)).keys
    # Read permission is checked separately for each key.
    await exchange.objects.bucket(exchange.caller, bucket, action=None, deadline=exchange.deadline())
    lines = _stream_lines(exchange, bucket, keys)
    await anext(lines)
    return Reply(headers={"Content-Type": JSON_LINES}, stream=lines)


DELETE = Operation(
    name="delete_blobs",
    method="POST",
    path=Template(f"{LIST_PATH}:delete"),
    tag=BLOBS,
    summary="Delete multiple blobs",
    parameters=(BUCKET, IDEMPOTENCY_KEY),
    body=json_content(Keys, {"keys": ["2026/cat.jpg", "2026/dog.jpg"]}),
    answers={
        200: Answer(
            "The result for each key.",
            json_content(Deleted, {"deleted": ["2026/cat.jpg", "2026/dog.jpg"], "failed": []}),
        )
    },
    roles=roles_for(Need.WRITE),
    schemas=schemas_of(Keys, Deleted),
)


async def handle_delete(exchange: Exchange) -> Reply:
    """Deletes up to a thousand blobs. Each succeeds or fails by itself."""
    bucket, idempotency_key = exchange.head.bucket, exchange.idempotency_key()
    exchange.require_bucket_scope(Need.WRITE, bucket)
    keys = (await exchange.read_document(Keys, BODY_BYTES_MAX)).keys
    # Delete permission is checked separately for each key.
    await exchange.objects.bucket(exchange.caller, bucket, action=None, deadline=exchange.deadline())

    async def delete(key: str) -> str | Failure:
        try:
            async with exchange.authorize_batch_item(Effect.DELETE, key):
                exchange.require(Need.WRITE, bucket, key)
                KEY.check(key)
                await exchange.objects.delete(
                    exchange.caller, bucket, key, idempotency_key=idempotency_key, deadline=exchange.deadline()
                )
        except DwError as error:
            return build_failure(exchange, key, error)
        return key

    outcomes = [result async for window in map_in_windows(keys, DELETES_AT_ONCE, delete) for result in window]
    document = Deleted(
        deleted=[outcome for outcome in outcomes if isinstance(outcome, str)],
        failed=[outcome for outcome in outcomes if isinstance(outcome, Failure)],
    )
    return json_reply(document.model_dump())


async def _stream_lines(exchange: Exchange, bucket: str, keys: list[str]) -> AsyncGenerator[Buffer]:
    """Reads the blobs in groups of GETS_AT_ONCE, and yields one chunk of JSON lines per group.

    The first chunk is empty, and lets the caller wait for the first group before it sends the response headers. Each
    group reserves memory until the client has received it. If the client is slow, other requests may borrow that
    reservation.
    """
    budget = exchange.context.filling
    async with aclosing(map_in_windows(keys, GETS_AT_ONCE, lambda key: _read_blob(exchange, bucket, key))) as reading:
        for start in range(0, len(keys), GETS_AT_ONCE):
            async with budget.hold(
                WINDOW_BYTES, deadline=exchange.deadline(), line=exchange.request_id, lend_after=LEND_SECONDS
            ):
                piece = b"".join([encode(result.model_dump()) + b"\n" for result in await anext(reading)])
                if not start:
                    yield b""
                yield piece
                del piece


async def _read_blob(exchange: Exchange, bucket: str, key: str) -> WholeBlob | Failure:
    try:
        async with exchange.authorize_batch_item(Effect.READ, key):
            exchange.require(Need.READ, bucket, key)
            KEY.check(key)
            reader = await exchange.objects.open(exchange.caller, bucket, key, deadline=exchange.deadline())
        if reader.info.size > BLOB_BYTES_MAX:
            raise InvalidArgument(
                "rest.too_large_for_batch",
                f"the blob is {reader.info.size} bytes; the limit per blob in a batch is {BLOB_BYTES_MAX}",
                hint="get it in a separate request",
            )
        content = b"".join([bytes(chunk) async for chunk in reader.chunks()])
    except DwError as error:
        return build_failure(exchange, key, error)
    headers = reader.info.headers
    return WholeBlob(
        key=key,
        blob=blob_of(reader.info),
        content_type=headers.content_type,
        metadata=dict(headers.user),
        content=base64.b64encode(content).decode(),
    )
