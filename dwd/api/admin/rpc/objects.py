"""Uploads, downloads and lists objects through the admin API, for `dwctl object`."""

import re
from collections.abc import AsyncGenerator, AsyncIterator
from contextlib import aclosing

from dwd.api.admin.context import OPERATOR, TRANSFER_SECONDS, AdminContext
from dwd.base.errors import InvalidArgument
from dwd.base.ids import BlockId
from dwd.base.limits import CHUNK_BYTES, LIST_PAGE_MAX
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.bundles.commands import FindBundle
from dwd.meta.core.shard.queries import GetObject
from dwd.objects.context import require_object
from dwd.objects.ports import ObjectReader
from dwd.objects.values import Checksum, ListRequest, ObjectHeaders, ObjectInfo, Precondition
from dwd.pb.admin.v1 import admin_pb2 as pb
from dwd.runtime.files import Buffer


class StreamedBody:
    """Adapts a stream of chunks to an upload body."""

    def __init__(self, chunks: AsyncIterator[bytes], size: int | None) -> None:
        self._chunks = chunks
        self._size = size

    @property
    def length(self) -> int | None:
        return self._size

    async def chunks(self) -> AsyncGenerator[Buffer]:
        """Yields the chunks. Raises InvalidArgument if their total differs from the declared size."""
        received = 0
        async for chunk in self._chunks:
            received += len(chunk)
            yield chunk
        if self._size is not None and received != self._size:
            raise InvalidArgument(
                "admin.put_cut_off",
                f"received only {received} of {self._size} bytes; nothing was stored",
                hint="retry the upload",
            )

    def checksum(self) -> Checksum | None:
        """Returns None, because uploads through the admin API carry no S3 checksum."""
        return None


async def put(context: AdminContext, requests: AsyncIterator[pb.PutObjectRequest]) -> pb.Object:
    """Stores a streamed object. Raises InvalidArgument, NotFound or Conflict objects.precondition_failed."""
    first = await anext(requests, None)
    if first is None or first.WhichOneof("part") != "head":
        raise InvalidArgument("admin.put_malformed", "the first message of an upload must be its header")
    head = first.head
    info = await context.objects.put(
        OPERATOR,
        head.bucket,
        head.key,
        StreamedBody(_read_chunks(requests), head.size if head.HasField("size") else None),
        headers=ObjectHeaders(content_type=head.content_type or "application/octet-stream", user={**head.metadata}),
        precondition=Precondition(if_none_match=("*",)) if head.only_if_absent else Precondition(),
        deadline=context.deadline(TRANSFER_SECONDS),
    )
    return object_message(info)


async def _read_chunks(requests: AsyncIterator[pb.PutObjectRequest]) -> AsyncIterator[bytes]:
    async for request in requests:
        if request.WhichOneof("part") != "chunk":
            raise InvalidArgument("admin.put_malformed", "an upload can contain only chunks after its header")
        yield request.chunk


async def get(context: AdminContext, request: pb.GetObjectRequest) -> AsyncIterator[pb.GetObjectReply]:
    """Streams an object's metadata and then its data. Raises NotFound."""
    bucket, key = request.bucket, request.key
    reader = await context.objects.open(OPERATOR, bucket, key, version=request.version, deadline=context.deadline())
    async for reply in stream_object(reader):
        yield reply


async def stream_object(reader: ObjectReader) -> AsyncIterator[pb.GetObjectReply]:
    """Yields the object's metadata, and then its data in chunks of at most CHUNK_BYTES."""
    yield pb.GetObjectReply(head=object_message(reader.info))
    async with aclosing(split_into_chunks(reader.chunks())) as chunks:
        async for chunk in chunks:
            yield pb.GetObjectReply(chunk=chunk)


async def split_into_chunks(pieces: AsyncGenerator[Buffer]) -> AsyncGenerator[bytes]:
    """Yields the same bytes in chunks of at most CHUNK_BYTES, and closes `pieces`."""
    async with aclosing(pieces):
        async for piece in pieces:
            view = memoryview(piece)
            for start in range(0, len(view), CHUNK_BYTES):
                yield bytes(view[start : start + CHUNK_BYTES])


async def list_objects(context: AdminContext, request: pb.ListObjectsRequest) -> pb.ListObjectsReply:
    query = ListRequest(
        bucket=request.bucket,
        prefix=request.prefix,
        delimiter=request.delimiter,
        after=request.after,
        limit=min(request.limit or LIST_PAGE_MAX, LIST_PAGE_MAX),
    )
    page = await context.objects.list(OPERATOR, query, deadline=context.deadline())
    return pb.ListObjectsReply(
        objects=[object_message(info) for info in page.objects],
        prefixes=page.prefixes,
        truncated=page.truncated,
        next_after=page.next_after,
    )


async def list_packed_objects(
    meta: MetaClient, request: pb.ListNeighboursRequest, *, deadline: float
) -> pb.ListNeighboursReply:
    """Lists the small objects that share a block. The request names either the block or one object in it.

    Raises NotFound or InvalidArgument.
    """
    bucket, key = request.bucket, request.key
    if not re.fullmatch(r"([0-9a-f]{32})?", request.block):
        raise InvalidArgument("admin.block_id", "a block id must be 32 hex digits", hint="see `dwctl heal list --json`")
    block = BlockId(bytes.fromhex(request.block))
    if not block:
        answer = await meta.read(GetObject(bucket=bucket, key=key, limit=1), deadline=deadline)
        require_object(answer, bucket, key)
        if not answer.blocks or answer.blocks[0].member is None:
            return pb.ListNeighboursReply()
        block = answer.blocks[0].owned.stored.block
    bundle = (await meta.read_key(bucket, key, FindBundle(block=block), deadline=deadline)).bundle
    if bundle is None or bundle.owned.bucket != bucket:
        return pb.ListNeighboursReply()
    stored = bundle.owned.stored
    members = [
        pb.Neighbour(key=entry.key, start=entry.member.start, length=entry.member.length) for entry in bundle.members
    ]
    return pb.ListNeighboursReply(
        block=stored.block.hex(),
        profile=stored.profile,
        length=stored.length,
        live_bytes=sum(entry.length for entry in members),
        neighbours=members,
    )


def object_message(info: ObjectInfo) -> pb.Object:
    checksum = f"{info.checksum.kind.value}:{info.checksum.value}" if info.checksum is not None else ""
    return pb.Object(
        bucket=info.bucket,
        key=info.key,
        size=info.size,
        etag=info.etag,
        modified_unix_ms=info.modified_unix_ms,
        content_type=info.headers.content_type,
        metadata=dict(info.headers.user),
        checksum=checksum,
    )
