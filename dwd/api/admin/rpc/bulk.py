"""The Bulk service, which transfers small objects in batches and large ones in resumable parts."""

from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import aclosing

from dwd.api.admin.context import OPERATOR
from dwd.api.admin.rpc.base import Context, Servicer
from dwd.api.admin.rpc.objects import StreamedBody, split_into_chunks
from dwd.base import wire
from dwd.base.errors import Conflict, DwError, InvalidArgument, InvariantViolation
from dwd.base.header_format import CONTENT_TYPE_DEFAULT
from dwd.base.limits import BULK_BYTES_MAX, BULK_OBJECTS_MAX
from dwd.meta.core.shard.queries import ListUploads
from dwd.net.middleware import current
from dwd.net.middleware.request import Effect
from dwd.objects.bodies import GivenBody
from dwd.objects.core.headers import decode_headers
from dwd.objects.core.ranges import ByteRange
from dwd.objects.transfer.own_bucket import OwnBucket
from dwd.objects.values import CompletedPart, ObjectHeaders
from dwd.pb.admin.v1 import bulk_pb2 as pb
from dwd.pb.admin.v1 import bulk_pb2_grpc
from dwd.runtime.concurrency import map_concurrent

AT_ONCE = 64
"""How many objects of one call are processed concurrently. Concurrent writes can share commits and data blocks."""
OWN_UPLOAD = "dwd-cp"
"""The user metadata key that marks the multipart uploads of this service.

Uploads without it belong to S3 clients, and the service must not touch them.
"""


class BulkServicer(Servicer, bulk_pb2_grpc.BulkServicer):
    async def PutObjects(self, request: pb.PutObjectsRequest, context: Context) -> pb.BulkReply:
        _check_batch_size([len(entry.data) for entry in request.objects])
        deadline = self._context.deadline()

        async def put(entry: pb.PutObjectsRequest.Small) -> pb.BulkResult:
            headers = ObjectHeaders(content_type=entry.content_type or CONTENT_TYPE_DEFAULT)
            async with current.wrap_subrequest(Effect.WRITE, request.bucket, entry.key):
                stored = await self._context.objects.put(
                    OPERATOR, request.bucket, entry.key, GivenBody(entry.data), headers=headers, deadline=deadline
                )
            return pb.BulkResult(etag=stored.etag)

        return await _run_batch(request.objects, put)

    async def GetObjects(self, request: pb.GetObjectsRequest, context: Context) -> pb.BulkReply:
        _check_batch_size([entry.size for entry in request.objects])
        deadline = self._context.deadline()

        async def get(entry: pb.GetObjectsRequest.Listed) -> pb.BulkResult:
            async with current.wrap_subrequest(Effect.READ, request.bucket, entry.key):
                reader = await self._context.objects.open(OPERATOR, request.bucket, entry.key, deadline=deadline)
            if (reader.info.etag, reader.info.size) != (entry.etag, entry.size):
                raise _make_changed_error(entry.key)
            async with aclosing(reader.chunks()) as chunks:
                return pb.BulkResult(etag=entry.etag, data=b"".join([chunk async for chunk in chunks]))

        return await _run_batch(request.objects, get)

    async def ReadObject(self, request: pb.ReadObjectRequest, context: Context) -> AsyncIterator[pb.ObjectChunk]:
        if request.start >= request.end:
            raise InvalidArgument(
                "admin.empty_range", "the range is empty", hint="specify an end that is greater than the start"
            )
        byte_range = ByteRange(start=request.start, end=request.end)
        reader = await self._open_bucket(request.bucket).open(request.key, etag=request.etag, wanted=byte_range)
        async with aclosing(split_into_chunks(reader.chunks())) as chunks:
            async for chunk in chunks:
                yield pb.ObjectChunk(data=chunk)

    async def GetPartSizes(self, request: pb.GetPartSizesRequest, context: Context) -> pb.GetPartSizesReply:
        sizes: list[int] = []
        deadline = self._context.deadline()
        while True:
            attributes = await self._context.objects.attributes(
                OPERATOR, request.bucket, request.key, after=len(sizes), deadline=deadline
            )
            if attributes.object.etag != request.etag:
                raise _make_changed_error(request.key)
            sizes += (part.size for part in attributes.parts)
            if not attributes.parts or len(sizes) >= attributes.object.part_count:
                return pb.GetPartSizesReply(sizes=sizes if sum(sizes) == attributes.object.size else ())

    async def OpenUpload(self, request: pb.OpenUploadRequest, context: Context) -> pb.OpenUploadReply:
        """Resumes this service's unfinished multipart upload of the key, or starts a new one."""
        bucket, deadline = self._open_bucket(request.bucket), self._context.deadline()
        _ = await self._context.objects.bucket(OPERATOR, request.bucket, deadline=deadline)
        query = ListUploads(bucket=request.bucket, prefix=request.key)
        for row in (await self._context.meta.list_uploads(query, deadline=deadline)).uploads:
            if row.key == request.key and OWN_UPLOAD in decode_headers(row.headers).user:
                parts = await bucket.parts(row.key, row.upload)
                return pb.OpenUploadReply(upload=row.upload, parts=[_describe_part(part) for part in parts])
        headers = ObjectHeaders(content_type=request.content_type or CONTENT_TYPE_DEFAULT, user={OWN_UPLOAD: "parts"})
        return pb.OpenUploadReply(upload=await bucket.begin_upload(request.key, headers=headers))

    async def PutPart(self, request_iterator: AsyncIterator[pb.PutPartRequest], context: Context) -> pb.UploadedPart:
        head = await anext(request_iterator, None)
        if head is None or head.chunk:
            raise InvalidArgument("admin.put_malformed", "the first message of a part must be its header")
        body = StreamedBody((request.chunk async for request in request_iterator), head.size)
        return _describe_part(await self._open_bucket(head.bucket).put_part(head.key, head.upload, head.number, body))

    async def CompleteUpload(self, request: pb.CompleteUploadRequest, context: Context) -> pb.BulkResult:
        parts = [CompletedPart(number=part.number, etag=part.etag) for part in request.parts]
        return pb.BulkResult(
            etag=await self._open_bucket(request.bucket).complete_upload(request.key, request.upload, parts)
        )

    def _open_bucket(self, name: str) -> OwnBucket:
        return OwnBucket(self._context.objects, self._context.clock, name)


def _check_batch_size(sizes: Sequence[int]) -> None:
    if len(sizes) > BULK_OBJECTS_MAX or sum(sizes) > BULK_BYTES_MAX:
        raise InvalidArgument(
            "admin.batch_too_large",
            f"one call can contain at most {BULK_OBJECTS_MAX} objects and {BULK_BYTES_MAX} bytes",
            hint="split the batch into several calls",
        )


async def _run_batch[V](objects: Sequence[V], act: Callable[[V], Awaitable[pb.BulkResult]]) -> pb.BulkReply:
    """Runs `act` on each object of a batch.

    An error that affects the whole bucket is raised. Any other error is returned as the result for its object.
    """

    async def run_for_object(entry: V) -> pb.BulkResult:
        try:
            return await act(entry)
        except DwError as error:
            if isinstance(error, InvariantViolation) or error.code == "objects.no_such_bucket":
                raise
            return pb.BulkResult(error=wire.encode(error))

    return pb.BulkReply(results=await map_concurrent(objects, run_for_object, at_once=AT_ONCE))


def _describe_part(part: CompletedPart) -> pb.UploadedPart:
    return pb.UploadedPart(number=part.number, etag=part.etag)


def _make_changed_error(key: str) -> Conflict:
    return Conflict("remote.changed", f"{key!r} has changed since it was listed", hint="copy it again")
