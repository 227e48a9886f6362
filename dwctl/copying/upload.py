"""Copies files into a bucket.

Invariants: an object appears whole or not at all, and its ETag must match the bytes read from the file. A file that
changes while it is read is not stored.
"""

import hashlib
import mimetypes
import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from typing import BinaryIO, Protocol

from dwctl.copying.bucket import Bucket
from dwctl.copying.etags import md5_of, range_etag, read_chunks
from dwctl.copying.nodes import Stopped
from dwctl.copying.progress import CopyProgress, Meter
from dwctl.copying.run import Item, apply_batch_results
from dwctl.copying.tree import Entry, Tree
from dwd.base.errors import Conflict, Corrupt, DwError
from dwd.base.frozen import frozen
from dwd.base.limits import KEY_BYTES_MAX
from dwd.base.units import MIB
lazy from dwctl.client import AdminClient
lazy from dwd.pb.admin.v1 import bulk_pb2

PART_BYTES = 64 * MIB
"""The part size of multipart uploads. A file larger than this is uploaded in parts.

After an interruption, only the unfinished part is sent again. The part size is increased for a file that would
otherwise need more than PARTS_MAX parts.
"""
PARTS_MAX = 10_000


@frozen
class Upload:
    """Copies files from a directory to a bucket.

    If `only` is set, just that file is copied, and `bucket.prefix` is used as the object's full key.
    """

    tree: Tree
    bucket: Bucket
    tally: CopyProgress
    dry_run: bool
    only: Entry | None = None

    def sizes(self) -> Iterable[int]:
        return (entry.size for entry in self._list_entries() if entry.regular)

    def items(self) -> Iterator[Item]:
        """Yields the regular files with valid keys, and counts all other entries as failed or skipped."""
        for entry in self._list_entries():
            key = self.bucket.prefix + ("" if self.only else entry.path)
            if trouble := entry.trouble or _find_key_problem(key):
                self.tally.count_failed(entry.path, trouble)
            elif entry.regular:
                yield Item(path=entry.path, key=key, size=entry.size, listed=self.bucket.find(key))
            else:
                self.tally.count_skipped()

    def finish(self) -> None:
        """Does nothing: an object is durable once it is acknowledged."""

    def copy_small(self, items: Sequence[Item]) -> None:
        """Uploads the new and changed files in one batch."""
        read: dict[Item, bytes] = {}
        for item in items:
            with self.tally.catch_file_errors(item.path), self.tree.read(item.path) as file:
                source = Source(file, item)
                if self._needs_copy(file, item):
                    data = b"".join(read_chunks(file, 0, item.size))
                    source.require_unchanged()
                    read[item] = data
        if read:
            self.bucket.nodes.call_with_retries(partial(self._put_batch, list(read), read))

    def copy_large(self, item: Item, meter: Meter) -> None:
        """Uploads a new or changed file, as a multipart upload if it is larger than PART_BYTES."""
        with self.tree.read(item.path) as file:
            source = Source(file, item)
            if self._needs_copy(file, item):
                put = self._put_whole if item.size <= PART_BYTES else self._put_parts
                put(source, meter)
                self.tally.count_copied(item.size)

    def _list_entries(self) -> Iterable[Entry]:
        return (self.only,) if self.only else self.tree.walk()

    def _needs_copy(self, file: BinaryIO, item: Item) -> bool:
        if item.listed is not None and self.bucket.file_matches_object(file, item.listed):
            self.tally.count_unchanged()
            return False
        if self.dry_run:
            self.tally.count_copied(item.size)
        return not self.dry_run

    def _put_batch(self, due: list[Item], read: Mapping[Item, bytes], client: AdminClient) -> None:
        def verify_and_count(item: Item, result: bulk_pb2.BulkResult) -> None:
            _require_matching_etag(result.etag, md5_of(read[item]))
            self.tally.count_copied(item.size)

        request = client.bulk_pb.PutObjectsRequest(bucket=self.bucket.name)
        for item in due:
            request.objects.add(key=item.key, content_type=_guess_content_type(item), data=read[item])
        reply = client.change(client.bulk.PutObjects, request, seconds=None)
        apply_batch_results(due, reply.results, self.tally, verify_and_count)

    def _put_whole(self, source: Source, meter: Meter) -> None:
        def put(client: AdminClient) -> str:
            item, request = source.item, client.pb.PutObjectRequest
            head = request.Head(
                bucket=self.bucket.name, key=item.key, size=item.size, content_type=_guess_content_type(item)
            )
            sending = Sending(source, 0, item.size, partial(self._report_position, meter))
            return sending.send(client, client.stub.PutObject, request(head=head), lambda chunk: request(chunk=chunk))

        self.bucket.nodes.call_with_retries(put)

    def _put_parts(self, source: Source, meter: Meter) -> None:
        item, nodes, name = source.item, self.bucket.nodes, self.bucket.name
        opened: bulk_pb2.OpenUploadReply = nodes.call_with_retries(
            lambda client: client.change(
                client.bulk.OpenUpload,
                client.bulk_pb.OpenUploadRequest(bucket=name, key=item.key, content_type=_guess_content_type(item)),
                seconds=None,
            )
        )
        uploaded, etags = {part.number: part.etag for part in opened.parts}, dict[int, str]()
        part_bytes = max(PART_BYTES, -(-item.size // (PARTS_MAX * MIB)) * MIB)

        def put(number: int, start: int, size: int, client: AdminClient) -> str:
            request = client.bulk_pb.PutPartRequest
            head = request(bucket=name, key=item.key, upload=opened.upload, number=number, size=size)
            sending = Sending(source, start, size, partial(self._report_position, meter))
            return sending.send(client, client.bulk.PutPart, head, lambda chunk: request(chunk=chunk))

        def complete(client: AdminClient) -> None:
            request = client.bulk_pb.CompleteUploadRequest(bucket=name, key=item.key, upload=opened.upload)
            for number, etag in etags.items():
                request.parts.add(number=number, etag=etag)
            client.change(client.bulk.CompleteUpload, request, seconds=None)

        for number, start in enumerate(range(0, item.size, part_bytes), 1):
            size = min(part_bytes, item.size - start)
            reusable = number in uploaded and uploaded[number] == range_etag(
                source.file, start, size, lambda _: nodes.raise_if_stopped()
            )
            etags[number] = uploaded[number] if reusable else nodes.call_with_retries(partial(put, number, start, size))
            meter.advance_to(start + size)
        source.require_unchanged()
        nodes.call_with_retries(complete)

    def _report_position(self, meter: Meter, position: int) -> None:
        self.bucket.nodes.raise_if_stopped()
        meter.advance_to(position)


class Source:
    """An open file with its original modification time, used to detect changes during the copy."""

    def __init__(self, file: BinaryIO, item: Item) -> None:
        self.file, self.item = file, item
        self._modified = os.fstat(file.fileno()).st_mtime_ns

    def require_unchanged(self) -> None:
        now = os.fstat(self.file.fileno())
        if (now.st_size, now.st_mtime_ns) != (self.item.size, self._modified):
            raise Conflict("dwctl.file_changed", "the file changed during the copy")


class Stored(Protocol):
    """A node's reply to a streamed upload."""

    @property
    def etag(self) -> str: ...


class Sending:
    """One attempt to upload a byte range of a file. After each chunk, it calls `heard` with the file position."""

    def __init__(self, source: Source, start: int, size: int, heard: Callable[[int], None]) -> None:
        self._source, self._start, self._size, self._report_position = source, start, size, heard
        self._digest = hashlib.md5(usedforsecurity=False)
        self._failure: Exception | None = None

    def send[M](self, client: AdminClient, method: Callable[..., Stored], head: M, wrap: Callable[[bytes], M]) -> str:
        """Streams the range and returns its ETag. A local read error takes precedence over the node's error."""
        try:
            reply = client.change(method, self._generate_messages(head, wrap), seconds=None)
        except DwError:
            if self._failure is not None:
                raise self._failure from None
            raise
        _require_matching_etag(reply.etag, self._digest.hexdigest())
        return self._digest.hexdigest()

    def _generate_messages[M](self, head: M, wrap: Callable[[bytes], M]) -> Iterator[M]:
        """Yields the request messages: `head`, then one message for each chunk of the file.

        gRPC would swallow a read error raised here, so the error is saved for `send` and the stream ends early. The
        node then stores nothing.
        """
        yield head
        position = self._start
        try:
            for chunk in read_chunks(self._source.file, self._start, self._size):
                self._source.require_unchanged()
                self._digest.update(chunk)
                position += len(chunk)
                self._report_position(position)
                yield wrap(chunk)
            self._source.require_unchanged()
        except (OSError, ValueError, DwError, Stopped) as error:
            self._failure = error


def _require_matching_etag(etag: str, sent: str) -> None:
    if etag != sent:
        raise Corrupt("dwctl.transfer_damaged", "the stored data does not match the data that was sent")


def _find_key_problem(key: str) -> str:
    """Returns why the key is invalid, or an empty string."""
    try:
        return f"the key is longer than {KEY_BYTES_MAX:,} bytes" if len(key.encode()) > KEY_BYTES_MAX else ""
    except UnicodeEncodeError:
        return "the file name is not valid UTF-8"


def _guess_content_type(item: Item) -> str:
    kind, encoding = mimetypes.guess_type("/" + item.path)
    return kind if kind and not encoding else ""
