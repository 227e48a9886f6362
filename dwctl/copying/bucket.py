"""Lists a bucket and compares files with objects, for both uploads and downloads."""

import os
from collections.abc import Iterator
from typing import BinaryIO

from dwctl.copying.etags import file_etag
from dwctl.copying.nodes import Nodes
from dwd.base.frozen import frozen
lazy from dwd.pb.admin.v1 import admin_pb2


@frozen
class Listed:
    """An object as a bucket listing reports it."""

    key: str
    size: int
    etag: str
    modified_unix_ms: int


class Bucket:
    """The bucket's side of a copy: lists and looks up the objects under one key prefix."""

    def __init__(self, nodes: Nodes, name: str, prefix: str) -> None:
        self.nodes, self.name, self.prefix = nodes, name, prefix
        self._page: dict[str, Listed] = {}
        self._after = ""
        self._more = True

    def list_objects(self) -> Iterator[Listed]:
        after, more = "", True
        while more:
            page = self._fetch_page(after)
            yield from map(_to_listed, page.objects)
            after, more = page.next_after, page.truncated

    def find(self, key: str) -> Listed | None:
        """Looks up a key, fetching listing pages as needed. Call it from one thread, with keys in ascending order."""
        while self._more and key > self._after:  # code points sort as their UTF-8 does
            page = self._fetch_page(max(self._after, key[:-1]))
            self._page = {entry.key: _to_listed(entry) for entry in page.objects}
            self._after, self._more = page.next_after, page.truncated
        return self._page.get(key)

    def fetch_part_sizes(self, listed: Listed) -> tuple[int, ...] | None:
        """Fetches the sizes of a multipart object's parts. Returns an empty tuple for a single-part object.

        Returns None if the node does not know the sizes. In that case the caller cannot compute the object's ETag from
        its bytes.
        """
        if "-" not in listed.etag:
            return ()
        reply = self.nodes.call_with_retries(
            lambda client: client.ask(
                client.bulk.GetPartSizes,
                client.bulk_pb.GetPartSizesRequest(bucket=self.name, key=listed.key, etag=listed.etag),
                seconds=None,
            )
        )
        return tuple(reply.sizes) or None

    def file_matches_object(self, file: BinaryIO, listed: Listed) -> bool:
        """Returns whether the file has the object's size and ETag.

        Reads the whole file if the sizes match. Modification times are never trusted.
        """
        if os.fstat(file.fileno()).st_size != listed.size:
            return False
        parts = self.fetch_part_sizes(listed)
        return (
            parts is not None
            and file_etag(file, listed.size, parts, lambda _: self.nodes.raise_if_stopped()) == listed.etag
        )

    def _fetch_page(self, after: str) -> admin_pb2.ListObjectsReply:
        page: admin_pb2.ListObjectsReply = self.nodes.call_with_retries(
            lambda client: client.ask(
                client.stub.ListObjects,
                client.pb.ListObjectsRequest(bucket=self.name, prefix=self.prefix, after=after),
                seconds=None,
            )
        )
        return page


def _to_listed(entry: admin_pb2.Object) -> Listed:
    return Listed(key=entry.key, size=entry.size, etag=entry.etag, modified_unix_ms=entry.modified_unix_ms)
