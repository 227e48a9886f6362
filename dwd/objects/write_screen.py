"""Checks every write for sensitive data, such as card numbers, by calling the node's `Screen`."""

from collections.abc import AsyncIterator, Sequence
from contextlib import aclosing, suppress
from functools import partial
from itertools import pairwise

from dwd.base.errors import DwError, InvalidArgument, NotFound, PermissionDenied
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.commands import AbortUpload
from dwd.meta.core.shard.queries import GetPart
from dwd.meta.core.shard.rows import PartRow, UploadRow
from dwd.objects.at_rest import Unsealer, object_encryption
from dwd.objects.context import Context
from dwd.objects.core.headers import decode_headers
from dwd.objects.core.ranges import ByteRange
from dwd.objects.encryption import EncryptionMode
from dwd.objects.read import Reader
from dwd.objects.screen_port import EDGE_BYTES
from dwd.objects.upload_port import Body
from dwd.objects.values import ObjectHeaders
from dwd.runtime.concurrency import for_each_concurrent

PARTS_AT_ONCE = 16


def screen_new_object(context: Context, bucket: str, key: str, headers: ObjectHeaders) -> bool:
    """Checks a new object's key and headers, and returns whether its data must be scanned for sensitive content.

    Raises PermissionDenied if the object may not be written.
    """
    return context.screen is not None and context.screen.admit(bucket, key, headers)


def screen_body(context: Context, bucket: str, key: str, headers: ObjectHeaders, body: Body) -> Body:
    """Wraps an object's body so that it is scanned while being stored. Raises as `screen_new_object` does."""
    return body if context.screen is None else context.screen.screened(bucket, key, headers, body)


def screen_part_body(context: Context, upload: UploadRow, body: Body) -> Body:
    """Wraps a part's body so that it is scanned for sensitive data while being stored."""
    if context.screen is None:
        return body
    headers = decode_headers(upload.headers)
    return context.screen.screened(upload.bucket, upload.key, headers, body, part=_is_readable_without_key(upload))


async def screen_part_boundaries(
    context: Context,
    bucket: BucketRow,
    upload: UploadRow,
    parts: Sequence[PartRow],
    customer_key: bytes,
    *,
    deadline: float,
) -> None:
    """Scans the boundaries between parts for sensitive data. A rejected upload is aborted, which frees its parts.

    Raises PermissionDenied; NotFound objects.no_such_upload; InvalidArgument objects.customer_key_needed.
    """
    if not screen_new_object(context, bucket.name, upload.key, decode_headers(upload.headers)):
        return
    if customer_key or _is_readable_without_key(upload):
        await _check_edges(
            context, bucket, upload, _read_edges(context, bucket, upload, parts, customer_key, deadline), deadline
        )
    elif any(left.number + 1 != right.number for left, right in pairwise(parts)):
        message = (
            "this upload skips part numbers, so its SSE-C key is required to scan it for card numbers on completion"
        )
        raise InvalidArgument("objects.customer_key_needed", message, hint="include the key in this request")


async def screen_adjacent_parts(
    context: Context,
    bucket: BucketRow,
    upload: UploadRow,
    parts: Sequence[PartRow],
    customer_key: bytes,
    *,
    deadline: float,
) -> None:
    """Scans the boundaries between consecutive SSE-C parts for sensitive data, while the client's key is available.

    Call it after a part is committed. If two adjacent parts are uploaded concurrently, at least one call then sees
    both. Raises the errors of `screen_part_boundaries`.
    """
    read = partial(read_part, context, bucket, upload, customer_key=customer_key, deadline=deadline)

    async def read_edges(left: PartRow, right: PartRow) -> AsyncIterator[bytes | None]:
        yield None
        yield await read(left.number, max(0, left.size - EDGE_BYTES), EDGE_BYTES)
        yield await read(right.number, 0, EDGE_BYTES)
        if right.size > EDGE_BYTES:  # a smaller part can only be the last
            yield None

    for left, right in pairwise(parts):
        if left.number + 1 == right.number:
            await _check_edges(context, bucket, upload, read_edges(left, right), deadline)


async def _check_edges(
    context: Context, bucket: BucketRow, upload: UploadRow, edges: AsyncIterator[bytes | None], deadline: float
) -> None:
    try:
        if context.screen is not None:
            await context.screen.admit_edges(bucket.name, edges)
    except PermissionDenied:
        with suppress(DwError):  # what is left is collected as abandoned
            abort = AbortUpload(bucket=bucket.name, key=upload.key, upload=upload.upload)
            await context.meta.keyed(abort, deadline=deadline)
        raise


async def read_part(
    context: Context,
    bucket: BucketRow,
    upload: UploadRow,
    number: int,
    offset: int,
    length: int,
    *,
    customer_key: bytes = b"",
    deadline: float,
) -> bytes:
    """Returns up to `length` bytes of a part. Raises NotFound objects.no_such_upload."""
    query = GetPart(
        bucket=bucket.name, key=upload.key, upload=upload.upload, number=number, offset=offset, length=length
    )
    answer = await context.meta.read(query, deadline=deadline)
    if answer.object is None:
        raise NotFound("objects.no_such_upload", f"the upload of {bucket.name}/{upload.key} was completed or aborted")
    if offset >= answer.object.size:
        return b""
    await context.keys.prefetch_named_key(object_encryption(upload.sealing).named_key)
    unsealer = Unsealer(context.keys, bucket, upload.key, upload.sealing, customer_key)
    span = ByteRange(start=offset, end=min(offset + length, answer.object.size))
    async with aclosing(Reader(context, answer.object, answer, span, unsealer).chunks()) as chunks:
        return b"".join([chunk async for chunk in chunks])


async def _read_edges(
    context: Context,
    bucket: BucketRow,
    upload: UploadRow,
    parts: Sequence[PartRow],
    customer_key: bytes,
    deadline: float,
) -> AsyncIterator[bytes | None]:
    edges_by_part: dict[int, tuple[bytes | None, ...]] = {}
    read_range = partial(read_part, context, bucket, upload, customer_key=customer_key, deadline=deadline)

    async def read(part: PartRow) -> None:
        whole = part.size <= 2 * EDGE_BYTES
        length = part.size if whole else EDGE_BYTES
        head = await read_range(part.number, 0, length)
        edges_by_part[part.number] = (head,)
        if not whole:
            tail = await read_range(part.number, part.size - length, length)
            edges_by_part[part.number] = (head, None, tail)

    for start in range(0, len(parts), PARTS_AT_ONCE):
        batch = parts[start : start + PARTS_AT_ONCE]
        await for_each_concurrent(batch, read, at_once=len(batch))
        for part in batch:
            for edge in edges_by_part.pop(part.number):
                yield edge


def _is_readable_without_key(upload: UploadRow) -> bool:
    """Returns whether the cluster can read the upload's parts on its own.

    It cannot for SSE-C, because the client need not send its key on completion.
    """
    return object_encryption(upload.sealing).mode is not EncryptionMode.CUSTOMER_KEY
