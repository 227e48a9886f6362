"""Stores a backup repository in a directory.

A file is written in `partial/`, synced, and then linked to its name, which fails if the name is taken. Files that a
crash leaves in `partial/` appear in listings, so that a prune finds them.

Hazard: an unmounted network share looks like an empty directory. To detect this, every call checks that the
repository's `config` folder exists, both before and after its work. The checks begin once a configuration file has been
read.
"""

import asyncio
import heapq
import os
import secrets
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO

from dwd.base.errors import InvalidArgument, OutcomeUnknown, Unavailable
from dwd.base.system_entries import SYSTEM_ENTRIES
from dwd.base.units import MIB
from dwd.features.backup.repository.core.damage import make_missing_error
from dwd.features.backup.repository.targets.port import FILE_BYTES_MAX, StoredFile
from dwd.runtime import portable
from dwd.runtime.clock import SystemClock
from dwd.runtime.silence import limit_inactivity, record_progress
from dwd.runtime.system_errors import translate_os_error

CALL_SECONDS = 120.0
"""The timeout of a call. It restarts after each STEP_BYTES that the call transfers."""
STEP_BYTES = 1 * MIB
FAST_STEP_SECONDS = 0.5
NAMES_AT_ONCE = 50_000
FILES_AT_ONCE = 500


class DirectoryTarget:
    """A `Target` that stores a repository's files in a directory. The first `put` creates the directory."""

    def __init__(self, root: Path, *, is_opened: bool = False) -> None:
        self.root = root
        self._opened = is_opened

    async def put(self, path: str, pieces: Sequence[bytes]) -> bool:
        return await self._call("writing", path, lambda file: _create(file, pieces, self.root / "partial"))

    async def get(self, path: str, offset: int = 0, length: int = FILE_BYTES_MAX) -> bytes:

        def read(file: Path) -> bytes:
            try:
                with file.open("rb") as stream:
                    left = os.fstat(stream.fileno()).st_size - stream.seek(offset)
                    return _read_in_steps(stream, min(length, left))
            except FileNotFoundError:
                raise make_missing_error(path) from None

        stored = await self._call("reading", path, read)
        self._opened |= path.startswith("config/")
        return stored

    async def exists(self, path: str) -> bool:
        return await self._call("checking", path, portable.is_file)

    async def files(self, folder: str = "", *, after: str = "") -> AsyncIterator[StoredFile]:
        done = ""
        while True:
            paths = await self._list_paths(folder, after, done)
            for start in range(0, len(paths), FILES_AT_ONCE):
                for entry in await self._stat_files(folder, paths[start : start + FILES_AT_ONCE]):
                    if entry.path.endswith("/"):
                        async for below in self.files(entry.path, after=after):
                            yield below
                    else:
                        yield entry
            if len(paths) < NAMES_AT_ONCE:
                return
            done = paths[-1]

    async def delete(self, path: str) -> None:
        def remove(file: Path) -> None:
            with suppress(FileNotFoundError):
                file.unlink()
                _sync(file.parent)

        await self._call("deleting", path, remove)

    async def can_retain(self) -> bool:
        """Returns False, because a directory has no object lock."""
        return False

    async def retain(self, path: str, until_unix_ms: int) -> None:  # noqa: ARG002 - no time can be promised
        """Raises InvalidArgument, because a directory has no object lock."""
        raise _make_no_lock_error(path)

    async def hold(self, path: str, *, held: bool) -> None:  # noqa: ARG002 - neither can be done
        """Raises InvalidArgument, because a directory has no legal holds."""
        raise _make_no_lock_error(path)

    async def _list_paths(self, folder: str, after: str, done: str) -> list[str]:
        """Returns the paths of the folder's next entries after `done`. Paths of subfolders end with a slash."""

        def is_wanted(path: str) -> bool:
            leads_on = path > after or (path.endswith("/") and after.startswith(path))
            return leads_on and path > done and path.removesuffix("/") not in SYSTEM_ENTRIES

        def scan(directory: Path) -> list[str]:
            try:
                with os.scandir(directory) as entries:
                    paths = (folder + entry.name + "/" * entry.is_dir(follow_symlinks=False) for entry in entries)
                    return heapq.nsmallest(NAMES_AT_ONCE, filter(is_wanted, paths))
            except FileNotFoundError:
                return []

        return await self._call("listing", folder, scan)

    async def _stat_files(self, folder: str, paths: list[str]) -> list[StoredFile]:
        def describe(_: Path) -> list[StoredFile]:
            files = []
            for path in paths:
                with suppress(FileNotFoundError):
                    facts = (self.root / path).stat()
                    files.append(StoredFile(path=path, size=facts.st_size, modified_unix_ms=int(facts.st_mtime * 1000)))
            return files

        return await self._call("listing", folder, describe)

    async def _call[A](self, doing: str, path: str, work: Callable[[Path], A]) -> A:
        if path.startswith("/") or ".." in path.split("/"):
            raise InvalidArgument("repository.bad_path", f"{path[:200]!r} is outside the repository")
        file = self.root / path
        try:
            async with limit_inactivity(CALL_SECONDS):
                return await asyncio.to_thread(self._run_while_mounted, work, file)
        except TimeoutError:
            raise OutcomeUnknown("repository.timeout", f"timed out {doing} {file}", hint="check the mount") from None
        except OSError as error:
            failure = translate_os_error(error, f"{doing} {file}")
            failure.fields["file"] = path
            raise failure from error

    def _run_while_mounted[A](self, work: Callable[[Path], A], file: Path) -> A:
        self._require_mounted()
        try:
            return work(file)
        finally:
            self._require_mounted()

    def _require_mounted(self) -> None:
        if self._opened and not portable.is_dir(self.root / "config"):
            raise Unavailable(
                "repository.unmounted", f"the repository is no longer present at {self.root}", hint="mount it again"
            )


def _make_no_lock_error(path: str) -> InvalidArgument:
    hint = "use a bucket with object lock"
    return InvalidArgument(
        "repository.no_lock", "a directory target does not support object lock", hint=hint, file=path
    )


def _create(file: Path, pieces: Sequence[bytes], partial: Path) -> bool:
    _make_directory(partial)
    _make_directory(file.parent)
    draft, created = partial / secrets.token_hex(16), False
    try:
        with draft.open("xb") as stream:
            _write_in_steps(stream, pieces)
            stream.flush()
            os.fsync(stream.fileno())
        with suppress(FileExistsError):
            portable.link_or_rename(draft, file)
            created = True
    finally:
        draft.unlink(missing_ok=True)
    _sync(file.parent)  # also if the file existed: its writer may have died before this step
    return created


def _read_in_steps(stream: BinaryIO, length: int) -> bytes:
    pieces = []
    while length > 0 and (piece := stream.read(min(length, STEP_BYTES))):
        pieces.append(piece)
        length -= len(piece)
        record_progress()
    return b"".join(pieces)


def _write_in_steps(stream: BinaryIO, pieces: Sequence[bytes]) -> None:
    """Writes the pieces, and syncs after every STEP_BYTES until one such step completes quickly.

    On a slow network mount, a single large sync would show no progress, so the call would time out.
    """
    now = SystemClock().monotonic
    unsynced, is_fast, began = 0, False, now()
    for piece in pieces:
        for offset in range(0, len(piece), STEP_BYTES):
            if unsynced >= STEP_BYTES and not is_fast:
                stream.flush()
                os.fsync(stream.fileno())
                unsynced, is_fast, began = 0, now() - began < FAST_STEP_SECONDS, now()
            unsynced += stream.write(memoryview(piece)[offset : offset + STEP_BYTES])
            record_progress()


def _make_directory(directory: Path) -> None:
    if not portable.is_dir(directory):
        _make_directory(directory.parent)
        directory.mkdir(exist_ok=True)
        _sync(directory.parent)


def _sync(directory: Path) -> None:
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
