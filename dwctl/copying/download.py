"""Downloads objects into a local directory.

Invariant: a file gets its final name only after it is complete and matches the object's ETag. Until then, the data is
in a hidden partial file in the same directory. The next run resumes large partial files. If the part sizes of a
multipart object are unknown, only the size is checked.
"""

import fcntl
import os
import stat
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from typing import BinaryIO

from dwctl.copying.bucket import Bucket, Listed
from dwctl.copying.etags import file_etag
from dwctl.copying.progress import CopyProgress, Meter
from dwctl.copying.run import Item, apply_batch_results
from dwctl.copying.tree import Tree, open_regular, partial_name, split_safe_path
from dwd.base.errors import Conflict, Corrupt, InvariantViolation
from dwd.base.frozen import frozen
from dwd.base.units import MIB
lazy from dwctl.client import AdminClient
lazy from dwd.pb.admin.v1 import bulk_pb2

RANGE_BYTES = 64 * MIB
"""The maximum number of bytes downloaded in one call.

A large object is read in ranges of this size, so that each range has its own deadline and retries.
"""


@frozen
class Download:
    """Copies objects from a bucket to a directory. If `only` is set, just that item is copied."""

    tree: Tree
    bucket: Bucket
    tally: CopyProgress
    dry_run: bool
    only: Item | None = None

    def sizes(self) -> Iterable[int]:
        return (item.size for item in self.items())

    def items(self) -> Iterator[Item]:
        """Yields `only` if set, or else all objects under the prefix except an empty one whose key is the prefix."""
        if self.only is not None:
            yield self.only
            return
        for listed in self.bucket.list_objects():
            if listed.size or listed.key != self.bucket.prefix:
                yield Item(
                    path=listed.key.removeprefix(self.bucket.prefix), key=listed.key, size=listed.size, listed=listed
                )

    def copy_small(self, items: Sequence[Item]) -> None:
        """Downloads new and changed objects in one batch, and creates a directory for each directory marker.

        A directory marker is an empty object whose key ends in a slash.
        """
        due: list[Item] = []
        for item in items:
            with self.tally.catch_file_errors(item.path):
                if item.path.endswith("/") and not item.size:
                    self._make_directory(item.path.removesuffix("/"))
                elif self._needs_copy(item):
                    due.append(item)
        if due:
            self.bucket.nodes.call_with_retries(partial(self._download_batch, due))

    def copy_large(self, item: Item, meter: Meter) -> None:
        """Downloads a new or changed object in ranges, and resumes a partial download where possible."""
        if not self._needs_copy(item):
            return
        listed = _require_listed(item)
        parts = self.bucket.fetch_part_sizes(listed)
        with self._open_partial(item, keep=True) as file:
            # A leftover partial file may belong to another object. Only the final ETag check detects that.
            if parts is None or file.seek(0, os.SEEK_END) > item.size:
                file.truncate(0)
            resumed = file.seek(0, os.SEEK_END) > 0
            for last in (False, True) if resumed else (True,):
                while file.seek(0, os.SEEK_END) < item.size:
                    self.bucket.nodes.call_with_retries(partial(self._download_next_range, file, listed, meter))
                if self._matches_object(file, listed, parts):
                    break
                file.truncate(0)
                if last:
                    raise _make_corrupt_error()

    def finish(self) -> None:
        """Syncs the files to disk, including unchanged files that an interrupted run may have left unsynced."""
        if not self.dry_run:
            with self.tally.catch_file_errors("."):
                if self.only is None:
                    self.tree.sync()
                elif not self.tally.failed:
                    self.tree.sync_file(self.only.path)

    def _make_directory(self, path: str) -> None:
        """Creates the directory represented by an empty object whose key ends in a slash."""
        split_safe_path(path)
        if not self.dry_run:
            with self.tree.open_directory(path, make=True):
                pass

    def _needs_copy(self, item: Item) -> bool:
        with suppress(FileNotFoundError), self.tree.read(item.path) as file:
            if self.bucket.file_matches_object(file, _require_listed(item)):
                self.tally.count_unchanged()
                return False
        if self.dry_run:
            self.tally.count_copied(item.size)
        return not self.dry_run

    def _download_batch(self, due: list[Item], client: AdminClient) -> None:
        request = client.bulk_pb.GetObjectsRequest(bucket=self.bucket.name)
        for item in due:
            request.objects.add(key=item.key, etag=_require_listed(item).etag, size=item.size)
        reply = client.ask(client.bulk.GetObjects, request, seconds=None)
        apply_batch_results(due, reply.results, self.tally, self._write)

    def _write(self, item: Item, result: bulk_pb2.BulkResult) -> None:
        listed = _require_listed(item)
        parts = self.bucket.fetch_part_sizes(listed)
        with self._open_partial(item, keep=False) as file:
            file.truncate(0)
            file.write(result.data)
            if not self._matches_object(file, listed, parts):
                raise _make_corrupt_error()

    def _download_next_range(self, file: BinaryIO, listed: Listed, meter: Meter, client: AdminClient) -> None:
        start = file.seek(0, os.SEEK_END)
        end = min(listed.size, start + RANGE_BYTES)
        if start >= end:
            return
        request = client.bulk_pb.ReadObjectRequest(
            bucket=self.bucket.name, key=listed.key, etag=listed.etag, start=start, end=end
        )
        for chunk in client.stream(client.bulk.ReadObject, request, seconds=None):
            file.write(chunk.data)
            meter.advance_to(file.tell())
            self.bucket.nodes.raise_if_stopped()
        if file.tell() != end:
            raise _make_corrupt_error()

    def _matches_object(self, file: BinaryIO, listed: Listed, parts: Sequence[int] | None) -> bool:
        file.flush()
        if file.seek(0, os.SEEK_END) != listed.size:
            return False
        return (
            parts is None
            or file_etag(file, listed.size, parts, lambda _: self.bucket.nodes.raise_if_stopped()) == listed.etag
        )

    @contextmanager
    def _open_partial(self, item: Item, *, keep: bool) -> Iterator[BinaryIO]:
        """Opens the temporary file for a download, and gives the file its final name on success.

        If `keep` is set, a failure leaves the data received so far in place, so that the next run can resume.
        """
        *parents, name = split_safe_path(item.path)
        hidden = partial_name(name)
        with (
            self.tree.open_directory("/".join(parents), make=True) as parent,
            open_regular(parent, hidden, os.O_RDWR | os.O_CREAT) as file,
        ):
            _lock(file, parent, hidden)
            try:
                mode = _read_mode(parent, name)
                _set_mode(file, mode, also=stat.S_IRUSR | stat.S_IWUSR)  # the next run may resume it
                yield file
                file.flush()
                _set_mode(file, mode)
                modified_ns = _require_listed(item).modified_unix_ms * 1_000_000
                os.utime(file.fileno(), ns=(modified_ns, modified_ns))
                if keep or mode is not None:  # a power loss must not leave an empty file in the place of a good one
                    os.fsync(file.fileno())
                os.replace(hidden, name, src_dir_fd=parent, dst_dir_fd=parent)
            except BaseException:
                if not (keep and file.seek(0, os.SEEK_END)):
                    os.unlink(hidden, dir_fd=parent)
                raise
        self.tally.count_copied(item.size)


def _lock(file: BinaryIO, parent: int, name: str) -> None:
    """Locks the file exclusively. Raises Conflict if it is already locked, was renamed, or has other hard links."""
    with suppress(BlockingIOError, FileNotFoundError):
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        held = os.fstat(file.fileno())
        if held.st_nlink == 1 and os.path.samestat(held, os.stat(name, dir_fd=parent, follow_symlinks=False)):
            return
    raise Conflict("dwctl.file_busy", "another copy command is writing this file")


def _read_mode(parent: int, name: str) -> int | None:
    """Returns the permission bits of the file that a download replaces, or None if there is no such file.

    The new file gets the same bits, so that a private file stays private.
    """
    with suppress(FileNotFoundError):
        return os.stat(name, dir_fd=parent, follow_symlinks=False).st_mode & 0o777
    return None


def _set_mode(file: BinaryIO, mode: int | None, *, also: int = 0) -> None:
    if mode is not None:
        with suppress(PermissionError):  # some file systems keep no permissions
            os.fchmod(file.fileno(), mode | also)


def _require_listed(item: Item) -> Listed:
    if item.listed is None:
        raise InvariantViolation("downloading an object that was not listed")
    return item.listed


def _make_corrupt_error() -> Corrupt:
    return Corrupt("dwctl.transfer_damaged", "the downloaded data does not match the ETag")
