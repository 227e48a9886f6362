"""Opens an object for a GET or HEAD and builds the reply. The S3 and REST APIs share this code.

The start of the object's data is fetched before the headers are sent. If it is unreadable, the client gets an error,
not a truncated response.
Small objects are sent in one piece.
Source: RFC 9110 section 13.2.2 (conditions take precedence over the range), 13.1.5 (If-Range).
"""

from collections.abc import Mapping
from dataclasses import field, replace
from typing import Protocol

from dwd.api.s3.body import SMALL_BODY_BYTES
from dwd.api.s3.core.conditions import UNCONDITIONAL, ReadConditions, ReadResult
from dwd.api.s3.core.head import RequestHead
from dwd.api.s3.exchange import Reply
from dwd.base.errors import InvalidArgument, Unavailable
from dwd.base.frozen import fast_dataclass
from dwd.objects.core.ranges import RangeRequest
from dwd.objects.download_pace import begin_download
from dwd.objects.ports import ObjectReader, Objects
from dwd.objects.s3protocol.dates import http_date
from dwd.objects.values import Caller, ObjectInfo
from dwd.runtime.files import Buffer


class ReadRequest(Protocol):
    """A request to read one object. `head` holds the bucket, the key and the headers."""

    @property
    def head(self) -> RequestHead:
        """The request's parsed method, bucket, key, query and headers."""
        ...

    @property
    def caller(self) -> Caller: ...

    @property
    def objects(self) -> Objects:
        """The object API that serves the read."""
        ...

    def deadline(self) -> float:
        """Returns the deadline for looking up the object, on the monotonic clock."""
        ...


@fast_dataclass
class Selection:
    """The requested version, range or part of an object."""

    wanted: RangeRequest | None
    part: int | None = None
    if_range: str
    customer_key: bytes = field(default=b"", repr=False)
    version: str = ""
    """An empty string selects the latest version."""

    @property
    def is_whole_object(self) -> bool:
        return self.wanted is None and self.part is None


async def apply_if_range(request: ReadRequest, selection: Selection) -> Selection:
    """Drops the range if If-Range does not match, so that a client never combines ranges of different versions."""
    if selection.wanted is None or not selection.if_range:
        return selection
    info = await _head_object(request, selection)
    return selection if _matches_if_range(selection.if_range, info) else replace(selection, wanted=None)


async def open_object(request: ReadRequest, selection: Selection, conditions: ReadConditions) -> ObjectReader | Reply:
    """Returns a reader for the selection, or a 304 reply if the object is not modified."""
    byte_range = selection.wanted
    try:
        reader = await request.objects.open(
            request.caller,
            request.head.bucket,
            request.head.key,
            wanted=byte_range,
            part_number=selection.part,
            customer_key=selection.customer_key,
            version=selection.version,
            deadline=request.deadline(),
        )
    except InvalidArgument:
        if conditions is UNCONDITIONAL:
            raise
        # A condition that fails takes precedence over a range that cannot be satisfied.
        info = await _head_object(request, selection)
        if conditions.evaluate(info) is ReadResult.NOT_MODIFIED:
            return not_modified_reply(info)
        raise
    if conditions is not UNCONDITIONAL and conditions.evaluate(reader.info) is ReadResult.NOT_MODIFIED:
        return not_modified_reply(reader.info)
    if byte_range is not None and selection.if_range and not _matches_if_range(selection.if_range, reader.info):
        raise Unavailable("gateway.object_changed", "The object changed while it was being opened.")
    return reader


def not_modified_reply(info: ObjectInfo) -> Reply:
    headers = {"ETag": f'"{info.etag}"', "Last-Modified": http_date(info.modified_unix_ms // 1_000)}
    if "cache-control" in info.headers.system:
        headers["Cache-Control"] = info.headers.system["cache-control"]
    return Reply(status=304, headers=headers)


async def build_content_reply(reader: ObjectReader, status: int, headers: Mapping[str, str]) -> Reply:
    """Returns a reply with the reader's content. Raises whatever reading the first piece raises."""
    length = reader.range.end - reader.range.start
    if length <= SMALL_BODY_BYTES:
        return Reply(
            status=status, headers=headers, object_bytes=reader.info.size, body=await _read_small(reader, length)
        )
    _ = begin_download()
    spans = reader.spans()
    first = await anext(spans, None)
    if first is None:
        raise _short_read_error()
    return Reply(
        status=status, headers=headers, object_bytes=reader.info.size, ahead=first, stream=spans, length=length
    )


async def _head_object(request: ReadRequest, selection: Selection) -> ObjectInfo:
    return await request.objects.head(
        request.caller,
        request.head.bucket,
        request.head.key,
        customer_key=selection.customer_key,
        version=selection.version,
        deadline=request.deadline(),
    )


async def _read_small(reader: ObjectReader, length: int) -> Buffer:
    pieces = [piece async for span in reader.spans() for piece in span] if length else []
    data = pieces[0] if len(pieces) == 1 else b"".join(pieces)
    if len(data) != length:
        raise _short_read_error()
    return data


def _short_read_error() -> Unavailable:
    return Unavailable("gateway.short_read", "The object data is shorter than its recorded size.")


def _matches_if_range(text: str, info: ObjectInfo) -> bool:
    """Evaluates If-Range. A weak ETag never matches, and a date must equal Last-Modified exactly."""
    if text.startswith('"'):
        return text.strip('"') == info.etag
    return text == http_date(info.modified_unix_ms // 1_000)
