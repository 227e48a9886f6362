"""Copies objects into a directory.

Invariant: a file gets its name only once all its bytes are there and fit the object's etag. Until then it is a hidden
partial file beside that name. The next run goes on with a large one.
"""

from __future__ import annotations

import fcntl
import os
import stat
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from typing import TYPE_CHECKING, BinaryIO

from dwctl.copying.bucket import Bucket, Listed
from dwctl.copying.etags import file_etag
from dwctl.copying.progress import CopyProgress, Meter
from dwctl.copying.run import Item, settle
from dwctl.copying.tree import Tree, names_of, open_regular, partial_name
from dwd.base.errors import Conflict, Corrupt, InvariantViolation
from dwd.base.frozen import frozen
from dwd.base.units import MIB

if TYPE_CHECKING:
    from dwctl.client import AdminClient
    from dwd.pb.admin.v1 import bulk_pb2

RANGE_BYTES = 64 * MIB
"""One call reads so much, so that each has a deadline and tries of its own."""


@frozen
class Download:
    """Implements `Direction`. With `only`, it copies that item alone."""

    tree: Tree
    bucket: Bucket
    tally: CopyProgress
    dry_run: bool
    only: Item | None = None

    def sizes(self) -> Iterable[int]:
        return (item.size for item in self.items())

    def items(self) -> Iterator[Item]:
        if self.only is not None:
            yield self.only
            return
        for listed in self.bucket.objects():
            if listed.size or listed.key != self.bucket.prefix:
                yield Item(
                    path=listed.key.removeprefix(self.bucket.prefix), key=listed.key, size=listed.size, listed=listed
                )

    def copy_small(self, items: Sequence[Item]) -> None:
        due: list[Item] = []
        for item in items:
            with self.tally.of_one(item.path):
                if item.path.endswith("/") and not item.size:
                    self._make_directory(item.path.removesuffix("/"))
                elif self._is_due(item):
                    due.append(item)
        if due:
            self.bucket.nodes.insist(partial(self._get_batch, due))

    def copy_large(self, item: Item, meter: Meter) -> None:
        if not self._is_due(item):
            return
        listed = _listed(item)
        parts = self.bucket.parts_of(listed)
        with self._partial(item, keep=True) as file:
            # What an earlier run left may be of another object. Only the etag can tell, at the end.
            if parts is None or file.seek(0, os.SEEK_END) > item.size:
                file.truncate(0)
            resumed = file.seek(0, os.SEEK_END) > 0
            for last in (False, True) if resumed else (True,):
                while file.seek(0, os.SEEK_END) < item.size:
                    self.bucket.nodes.insist(partial(self._read_on, file, listed, meter))
                if self._fits(file, listed, parts):
                    break
                file.truncate(0)
                if last:
                    raise _damaged()

    def finish(self) -> None:
        """Covers unchanged files too, which an interrupted run may have left unsynced."""
        if not self.dry_run:
            with self.tally.of_one("."):
                if self.only is None:
                    self.tree.sync()
                elif not self.tally.failed:
                    self.tree.sync_file(self.only.path)

    def _make_directory(self, path: str) -> None:
        """An empty object whose key ends in a slash stands for a directory."""
        names_of(path)
        if not self.dry_run:
            with self.tree.directory(path, make=True):
                pass

    def _is_due(self, item: Item) -> bool:
        with suppress(FileNotFoundError), self.tree.read(item.path) as file:
            if self.bucket.is_same(file, _listed(item)):
                self.tally.count_same()
                return False
        if self.dry_run:
            self.tally.count_copied(item.size)
        return not self.dry_run

    def _get_batch(self, due: list[Item], client: AdminClient) -> None:
        request = client.bulk_pb.GetObjectsRequest(bucket=self.bucket.name)
        for item in due:
            request.objects.add(key=item.key, etag=_listed(item).etag, size=item.size)
        reply = client.ask(client.bulk.GetObjects, request, seconds=None)
        settle(due, reply.results, self.tally, self._write)

    def _write(self, item: Item, result: bulk_pb2.BulkResult) -> None:
        listed = _listed(item)
        parts = self.bucket.parts_of(listed)
        with self._partial(item, keep=False) as file:
            file.truncate(0)
            file.write(result.data)
            if not self._fits(file, listed, parts):
                raise _damaged()

    def _read_on(self, file: BinaryIO, listed: Listed, meter: Meter, client: AdminClient) -> None:
        start = file.seek(0, os.SEEK_END)
        end = min(listed.size, start + RANGE_BYTES)
        if start >= end:
            return
        request = client.bulk_pb.ReadObjectRequest(
            bucket=self.bucket.name, key=listed.key, etag=listed.etag, start=start, end=end
        )
        for chunk in client.stream(client.bulk.ReadObject, request, seconds=None):
            file.write(chunk.data)
            meter.reach(file.tell())
            self.bucket.nodes.go_on()
        if file.tell() != end:
            raise _damaged()

    def _fits(self, file: BinaryIO, listed: Listed, parts: Sequence[int] | None) -> bool:
        file.flush()
        if file.seek(0, os.SEEK_END) != listed.size:
            return False
        return parts is None or file_etag(file, listed.size, parts, lambda _: self.bucket.nodes.go_on()) == listed.etag

    @contextmanager
    def _partial(self, item: Item, *, keep: bool) -> Iterator[BinaryIO]:
        """Opens the item's partial file, and gives it the item's name afterwards. `keep` leaves it if that fails."""
        *parents, name = names_of(item.path)
        hidden = partial_name(name)
        with (
            self.tree.directory("/".join(parents), make=True) as parent,
            open_regular(parent, hidden, os.O_RDWR | os.O_CREAT) as file,
        ):
            _lock(file, parent, hidden)
            try:
                mode = _permissions(parent, name)
                _permit(file, mode, also=stat.S_IRUSR | stat.S_IWUSR)  # the next run may have to go on with it
                yield file
                file.flush()
                _permit(file, mode)
                modified_ns = _listed(item).modified_unix_ms * 1_000_000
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
    """Raises Conflict unless the open file is this process's alone, and is known by that name and no other."""
    with suppress(BlockingIOError, FileNotFoundError):
        fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        held = os.fstat(file.fileno())
        if held.st_nlink == 1 and os.path.samestat(held, os.stat(name, dir_fd=parent, follow_symlinks=False)):
            return
    raise Conflict("dwctl.file_busy", "another copy command is writing this file")


def _permissions(parent: int, name: str) -> int | None:
    """Returns those of the file that is to be replaced, so that a private one stays private."""
    with suppress(FileNotFoundError):
        return os.stat(name, dir_fd=parent, follow_symlinks=False).st_mode & 0o777
    return None


def _permit(file: BinaryIO, mode: int | None, *, also: int = 0) -> None:
    if mode is not None:
        with suppress(PermissionError):  # some file systems keep no permissions
            os.fchmod(file.fileno(), mode | also)


def _listed(item: Item) -> Listed:
    if item.listed is None:
        raise InvariantViolation("downloading an object that was not listed")
    return item.listed


def _damaged() -> Corrupt:
    return Corrupt("dwctl.transfer_damaged", "the downloaded data does not match the ETag")
