"""Passes what is written through the node's screen, whichever way it takes into a bucket."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import aclosing, suppress

from dwd.base.errors import DwError, NotFound, PermissionDenied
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
from dwd.runtime.abreast import abreast

PARTS_AT_ONCE = 16


def is_screened(context: Context, bucket: str, key: str, headers: ObjectHeaders) -> bool:
    """Returns whether the bytes of such an object must be seen. Raises PermissionDenied where it may not be written."""
    return context.screen is not None and context.screen.admit(bucket, key, headers)


def screened(context: Context, bucket: str, key: str, headers: ObjectHeaders, body: Body) -> Body:
    """Returns the body of a whole object, as it is to be stored. Raises as `is_screened` does."""
    return body if context.screen is None else context.screen.screened(bucket, key, headers, body)


def screened_part(context: Context, upload: UploadRow, body: Body) -> Body:
    """Does as `screened`, for a part."""
    if context.screen is None:
        return body
    headers = decode_headers(upload.headers)
    return context.screen.screened(upload.bucket, upload.key, headers, body, part=_can_be_read(upload))


async def screen_edges(
    context: Context, bucket: BucketRow, upload: UploadRow, parts: Sequence[PartRow], *, deadline: float
) -> None:
    """Judges the places where the parts meet. An upload that is refused for them is aborted, so that nothing stays.

    Raises PermissionDenied; NotFound objects.no_such_upload.
    """
    screen = context.screen
    if not (screen and screen.admit(bucket.name, upload.key, decode_headers(upload.headers)) and _can_be_read(upload)):
        return
    try:
        await screen.admit_edges(bucket.name, _edges(context, bucket, upload, parts, deadline))
    except PermissionDenied:
        with suppress(DwError):  # what is left is collected as abandoned
            abort = AbortUpload(bucket=bucket.name, key=upload.key, upload=upload.upload)
            await context.meta.keyed(abort, deadline=deadline)
        raise


async def read_part(
    context: Context, bucket: BucketRow, upload: UploadRow, number: int, offset: int, length: int, *, deadline: float
) -> bytes:
    """Returns up to `length` bytes of a part. Raises NotFound objects.no_such_upload."""
    query = GetPart(
        bucket=bucket.name, key=upload.key, upload=upload.upload, number=number, offset=offset, length=length
    )
    answer = await context.meta.read(query, deadline=deadline)
    if answer.object is None:
        raise NotFound("objects.no_such_upload", f"the upload of {bucket.name}/{upload.key} is over")
    unsealer = Unsealer(context.keys, bucket, upload.key, upload.sealing, b"")
    span = ByteRange(start=offset, end=min(offset + length, answer.object.size))
    async with aclosing(Reader(context, answer.object, answer, span, unsealer).chunks()) as chunks:
        return b"".join([chunk async for chunk in chunks])


async def _edges(
    context: Context, bucket: BucketRow, upload: UploadRow, parts: Sequence[PartRow], deadline: float
) -> AsyncIterator[bytes | None]:
    found: dict[int, tuple[bytes | None, ...]] = {}

    async def read(part: PartRow) -> None:
        whole = part.size <= 2 * EDGE_BYTES
        length = part.size if whole else EDGE_BYTES
        head = await read_part(context, bucket, upload, part.number, 0, length, deadline=deadline)
        found[part.number] = (head,)
        if not whole:
            tail = await read_part(context, bucket, upload, part.number, part.size - length, length, deadline=deadline)
            found[part.number] = (head, None, tail)

    for at in range(0, len(parts), PARTS_AT_ONCE):
        some = parts[at : at + PARTS_AT_ONCE]
        await abreast(some, read, at_once=len(some))
        for part in some:
            for edge in found.pop(part.number):
                yield edge


def _can_be_read(upload: UploadRow) -> bool:
    """A client need not show its own key when it completes an upload."""
    return object_encryption(upload.sealing).mode is not EncryptionMode.CUSTOMER_KEY
