"""Reads a repository in a versioned S3 bucket as it was at an earlier time.

Object lock keeps a version, but lets anybody hide it under a delete marker or a newer version, and add other files.
This target sees only the versions up to its time. Within those, it relies on the format wherever it can, because some
servers let a client choose a version's time:

* Files never change, so delete markers are ignored, and the first authentic version of a file applies.
* A file that decides which backups exist counts only if it is authentic.
* A prune never touches a locked backup, so a file that says otherwise is ignored.

Hazard: files that were forged with the repository's key, and files added to `archive/`, are excluded only by time.
"""

import asyncio
import heapq
from collections.abc import AsyncGenerator, AsyncIterator, Callable, Sequence
from contextlib import aclosing, suppress
from datetime import datetime
from typing import NamedTuple

from dwd.base.errors import Conflict, Corrupt, InvalidArgument, VersionRefused
from dwd.base.json_form import from_json
from dwd.base.units import MIB, format_instant
from dwd.features.backup.repository.core.authentication import authenticate_file
from dwd.features.backup.repository.core.damage import make_missing_error
from dwd.features.backup.repository.core.keys import RepositoryKey, verify_signed_file
from dwd.features.backup.repository.core.values import Manifest, parse_path_number
from dwd.features.backup.repository.targets.port import FILE_BYTES_MAX, StoredFile, Target
from dwd.features.backup.repository.targets.s3 import S3Target
from dwd.objects.s3client.bucket import HttpBucket
from dwd.runtime.concurrency import for_each_concurrent

AS_OF = "@as-of="
"""Separates a location from the time as of which it is read."""
VERSIONS_MAX = 64
"""How many of a file's oldest versions are considered."""
CACHED_MAX = 10_000
BATCH = 1_000
READS_AT_ONCE = 16
SMALL_BYTES_MAX = MIB
_CATALOGUE = ("config/", "ended/", "holds/", "locks/", "manifests/", "stubs/")
_CONTENT = ("archive/", "control/", "packs/", "pages/", "trees/")
"""The other folders serve only writers, and appear empty."""


class FileVersion(NamedTuple):
    """One version of a file. Versions sort by time."""

    unix_ms: int
    path: str
    id: str
    size: int


class _History(NamedTuple):
    """The versions of one file, oldest first, and whether a delete marker is newer than all of them."""

    versions: list[FileVersion]
    is_deleted: bool


def split_as_of(location: str) -> tuple[str, int | None]:
    """Splits LOCATION@as-of=TIME into the location and Unix milliseconds, if any. Raises InvalidArgument."""
    place, separator, text = location.rpartition(AS_OF)
    if not separator:
        return location, None
    if ":" not in place.partition("/")[0]:
        message = "a directory keeps no earlier versions, so it cannot be read as of a time"
        raise InvalidArgument("repository.bad_location", message, hint="open a snapshot of the directory instead")
    with suppress(ValueError):
        if (moment := datetime.fromisoformat(text)).tzinfo is not None:
            return place, round(moment.timestamp() * 1_000)
    hint = f"specify a time with its zone, such as {AS_OF}2026-11-30T21:40:05Z"
    raise InvalidArgument("repository.bad_location", f"invalid time in the location: {text[:40]!r}", hint=hint)


def join_as_of(location: str, unix_ms: int) -> str:
    """Returns the location that reads the same repository as of the given time."""
    return f"{split_as_of(location)[0]}{AS_OF}{format_instant(unix_ms)}"


def make_s3_target(bucket: HttpBucket, prefix: str, as_of_unix_ms: int | None, pack_class: str = "") -> Target:
    """Returns the present state of the prefix, or its state at the given time."""
    present = S3Target(bucket, prefix, pack_class)
    return present if as_of_unix_ms is None else AsOfTarget(present, as_of_unix_ms)


def make_read_only_error() -> Conflict:
    """Returns the error for an attempt to write to an earlier state."""
    hint = "for new backups, create a repository in another location with `dwctl backup repo add`"
    return Conflict("backup.read_only", "a repository that is opened as of a time is read-only", hint=hint)


class AsOfTarget:
    """A read-only `Target` for an earlier state of `present`. It has no configuration until `load_catalogue` is called.

    Its memory grows only with the number of backups. Each other file costs one more request when it is first read.
    """

    def __init__(self, present: S3Target, unix_ms: int) -> None:
        self.present, self.unix_ms = present, unix_ms
        self.key: RepositoryKey | None = None
        self._catalogue: dict[str, FileVersion] = {}
        self._locked_until: dict[int, int] = {}
        self._chosen: dict[str, FileVersion] = {}

    async def load_catalogue(self, find_key: Callable[[str, bytes], RepositoryKey | None]) -> None:
        """Finds the repository's key, and then its authentic backups and newest configuration.

        `find_key` takes the path and content of a configuration. If it opens none, the newest is shown as it is.
        """
        self.key = None
        async with aclosing(self._iter_configs(lambda version: f"{version.unix_ms:020}")) as configs:
            async for config in configs:
                self._catalogue = self._catalogue or {config.path: config}
                with suppress(Corrupt, VersionRefused):
                    self.key = find_key(config.path, await self._read(config, SMALL_BYTES_MAX))
                if self.key is not None:
                    break
        if self.key is None:
            return
        async with aclosing(self._iter_configs(lambda version: version.path)) as configs:
            async for config in configs:
                if await self._is_authentic(config):
                    self._catalogue = {config.path: config}
                    break
        async for batch in _batch(self._iter_histories("manifests/")):
            await for_each_concurrent(batch, self._add_manifest, at_once=READS_AT_ONCE)
        newest = max(self._locked_until, default=0)
        for folder in ("stubs/", "ended/", "holds/", "locks/"):
            async for batch in _batch(self._iter_histories(folder)):
                marks = (file for file in batch if 0 < parse_path_number(file.versions[0].path) <= newest)
                await for_each_concurrent(marks, self._add_mark, at_once=READS_AT_ONCE)

    def find_earlier_time(self) -> int:
        """Returns the next earlier time that is worth trying: that of a backup or configuration, or just before."""
        times = (version.unix_ms - before for version in self._catalogue.values() for before in (0, 1))
        return max((time for time in times if time < self.unix_ms), default=0)

    async def get(self, path: str, offset: int = 0, length: int = FILE_BYTES_MAX) -> bytes:
        if (version := await self._find(path)) is None:
            raise make_missing_error(path)
        return await self.present.at_version(version.id).get(path, offset, length)

    async def exists(self, path: str) -> bool:
        return await self._find(path) is not None

    async def files(self, folder: str = "", *, after: str = "") -> AsyncIterator[StoredFile]:
        for part in [folder] if folder else sorted((*_CATALOGUE, *_CONTENT)):
            if part.startswith(_CONTENT):
                async for file in self._iter_histories(part, after if after.startswith(part) else ""):
                    if (first := file.versions[0]).path > after:
                        if len(file.versions) == 1:
                            self._remember(first)
                        yield _describe(first)
            else:
                for path in sorted(path for path in self._catalogue if path.startswith(part) and path > after):
                    yield _describe(self._catalogue[path])

    async def can_retain(self) -> bool:
        return await self.present.can_retain()

    async def put(self, path: str, pieces: Sequence[bytes]) -> bool:  # noqa: ARG002 - nothing is written
        raise make_read_only_error()

    async def delete(self, path: str) -> None:  # noqa: ARG002 - nothing is written
        raise make_read_only_error()

    async def retain(self, path: str, until_unix_ms: int) -> None:  # noqa: ARG002 - nothing is written
        raise make_read_only_error()

    async def hold(self, path: str, *, held: bool) -> None:  # noqa: ARG002 - nothing is written
        raise make_read_only_error()

    async def _add_manifest(self, file: _History) -> None:
        """Takes the newest authentic version, because a new owner may have reused the number of a hidden backup."""
        for version in reversed(file.versions):
            if self.key and (number := parse_path_number(version.path)):
                with suppress(Corrupt, VersionRefused):
                    stored = await self._read(version, SMALL_BYTES_MAX)
                    plain = self.key.unseal(version.path, verify_signed_file(self.key.public, version.path, stored))
                    self._locked_until[number] = from_json(Manifest, plain).locked_until_unix_ms
                    self._catalogue[version.path] = version
                    return

    async def _add_mark(self, file: _History) -> None:
        """Adds a file that records a prune or a legal hold, unless it is forged or the hold was released."""
        path = file.versions[0].path
        locked_until = self._locked_until.get(parse_path_number(path))
        if path.startswith(("holds/", "locks/")):
            versions = [] if file.is_deleted else file.versions[::-1]
        else:
            versions = [version for version in file.versions if version.unix_ms >= (locked_until or 0)]
        for version in versions:
            if locked_until is None or await self._is_authentic(version):  # without a manifest, it hides nothing
                self._catalogue[path] = version
                return

    async def _find(self, path: str) -> FileVersion | None:
        if not path.startswith(_CONTENT):
            return self._catalogue.get(path)
        if path in self._chosen:
            return self._chosen[path]
        async with aclosing(self._iter_histories(path)) as histories:
            file = await anext(histories, None)
        if file is None or file.versions[0].path != path:
            return None
        for version in file.versions[:-1]:
            if await self._is_authentic(version, FILE_BYTES_MAX):
                return self._remember(version)
        return self._remember(file.versions[-1])  # its reader authenticates it

    def _remember(self, version: FileVersion) -> FileVersion:
        if len(self._chosen) >= CACHED_MAX:
            self._chosen.clear()
        self._chosen[version.path] = version
        return version

    async def _read(self, version: FileVersion, bytes_max: int) -> bytes:
        return await self.present.at_version(version.id).get(version.path) if version.size <= bytes_max else b""

    async def _is_authentic(self, version: FileVersion, bytes_max: int = SMALL_BYTES_MAX) -> bool:
        """Reads the version, and returns whether the repository wrote it."""
        if self.key is not None:
            with suppress(Corrupt, VersionRefused):
                await asyncio.to_thread(authenticate_file, self.key, version.path, await self._read(version, bytes_max))
                return True
        return False

    async def _iter_configs(self, rank: Callable[[FileVersion], str]) -> AsyncGenerator[FileVersion]:
        """Yields the versions of all configurations by falling rank. It lists them again for each batch."""
        last = None
        while True:
            best: list[tuple[str, FileVersion]] = []
            async for file in self._iter_histories("config/"):
                for entry in ((rank(version), version) for version in file.versions if parse_path_number(version.path)):
                    if last is None or entry < last:
                        heapq.heappush(best, entry)
                while len(best) > BATCH:
                    heapq.heappop(best)
            for _, version in sorted(best, reverse=True):
                yield version
            if len(best) < BATCH:
                return
            last = best[0]

    async def _iter_histories(self, prefix: str, after: str = "") -> AsyncGenerator[_History]:
        """Yields, by path, the files that had a version at this target's time."""
        path, versions, deleted_unix_ms = "", list[FileVersion](), 0
        async with aclosing(self.present.iter_versions(prefix, after=after)) as listing:
            async for listed in listing:
                if listed.key != path:
                    if versions:
                        yield _History(versions, deleted_unix_ms >= versions[-1].unix_ms)
                    path, versions, deleted_unix_ms = listed.key, [], 0
                if (unix_ms := listed.modified_unix_ms or 0) > self.unix_ms:
                    continue
                if listed.marker:
                    deleted_unix_ms = max(deleted_unix_ms, unix_ms)
                else:  # servers list the newest version first
                    versions = [FileVersion(unix_ms, path, listed.version, listed.size), *versions[: VERSIONS_MAX - 1]]
        if versions:
            yield _History(versions, deleted_unix_ms >= versions[-1].unix_ms)
        elif not path and prefix.startswith(("config/", "manifests/", *_CONTENT)):  # no restore needs the others
            await self.present.require_visible(prefix)


def _describe(version: FileVersion) -> StoredFile:
    return StoredFile(path=version.path, size=version.size, modified_unix_ms=version.unix_ms)


async def _batch[A](items: AsyncIterator[A]) -> AsyncIterator[list[A]]:
    while batch := [item for _ in range(BATCH) if (item := await anext(items, None)) is not None]:
        yield batch
