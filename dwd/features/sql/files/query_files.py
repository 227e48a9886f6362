"""The files of one query: finds them by pattern, and reads ranges of them.

Invariants:
* All bytes of a file come from the version that `find` saw. Any other version is an error.
* A range read starts only if the caller was authorized within the last JUDGED_SECONDS.
* A file has one audit record, written before its first byte is read. A file that a wildcard matches but the query
  never reads has none.
"""

import asyncio
from collections.abc import Iterable
from contextlib import aclosing
from dataclasses import dataclass, field, replace

from dwd.base.errors import Corrupt, DwError, InvalidArgument, NotFound, PermissionDenied, Unavailable
from dwd.base.work import Work
from dwd.features.sql.core.catalogue import File
from dwd.features.sql.core.errors import Failure
from dwd.features.sql.core.formats import Format, format_of
from dwd.features.sql.core.globs import Glob, parse_glob, with_literal_brackets
from dwd.features.sql.core.table_logs import TableLogs
from dwd.features.sql.files.object_access import ObjectAccess
from dwd.features.sql.files.range_cache import RangeCache, join_pieces
from dwd.features.sql.files.throttle import ReadThrottle
from dwd.features.sql.ports import Requester
from dwd.objects.core.ranges import ByteRange
from dwd.objects.ports import ObjectReader
from dwd.objects.values import ObjectInfo
from dwd.runtime.files import Buffer
from dwd.runtime.turns import run_in_steps

FILES_MAX = 10_000
LISTED_MAX = 250_000
"""The most keys and folders that one query may list, whether or not they match."""
OPEN_MAX = 32
"""The maximum number of files that a query keeps open. Each open file holds metadata for up to a thousand blocks."""
JUDGED_SECONDS = 1.0
MATCH_STEPS_A_PIECE = 2_000
_KEY_STEPS = 10
"""The fixed cost of processing a listed key, in the units of `Pattern.estimate_steps`.

The cost of matching the key is added to it. The total decides when to yield to the event loop.
"""
_FOLDER_HINT = "to read the files in a folder, use read('bucket/folder/**')"
_HIDDEN_HINT = "wildcards skip markers such as _SUCCESS; write their first character, as in 'bucket/folder/_*'"


@dataclass(slots=True, kw_only=True, eq=False)
class _Pinned:
    """A file that `find` has returned."""

    file: File
    etag: str
    recorded: bool = False
    judging: asyncio.Lock = field(default_factory=asyncio.Lock)

    def is_same(self, info: ObjectInfo) -> bool:
        return (self.file, self.etag) == (_to_file(info), info.etag)


@dataclass(slots=True)
class _Matches:
    """The objects of a listing that match its pattern."""

    files: list[ObjectInfo] = field(default_factory=list)
    empty: list[ObjectInfo] = field(default_factory=list)
    """Holds the first matching object of zero bytes, if there is one."""
    hidden: bool = False
    """Whether any objects were skipped because their names are hidden."""

    def add_page(self, glob: Glob, listed: Iterable[ObjectInfo], logs: TableLogs) -> Work[None]:
        steps = 0
        for info in listed:
            logs.observe_key(info.key)
            if glob.matches(info.key):
                self._add(info, hidden=glob.should_skip_marker(info.key))
            steps += _KEY_STEPS + (glob.rest.estimate_steps(info.key) if glob.rest else 0)
            if steps >= MATCH_STEPS_A_PIECE:
                steps = 0
                yield

    def _add(self, info: ObjectInfo, *, hidden: bool) -> None:
        if hidden:
            self.hidden = True
        elif not info.size:
            self.empty = self.empty or [info]
        elif len(self.files) < FILES_MAX:
            self.files.append(info)
        else:
            raise _too_many_files_error()


class QueryFiles:
    """Finds and reads one query's files, as a `ports.Files`. Its methods also raise the errors of `ObjectAccess`."""

    def __init__(self, requester: Requester, access: ObjectAccess, throttle: ReadThrottle, recent: RangeCache) -> None:
        self._requester, self._access, self._throttle, self._clock = requester, access, throttle, access.clock
        self._recent = recent
        self._pinned: dict[str, _Pinned] = {}
        self._open: dict[_Pinned, tuple[ObjectReader, float]] = {}
        """Each reader with the time of its authorization, oldest first."""
        self._listed = 0
        self._logs: dict[str, TableLogs] = {}

    async def find(self, pattern: str) -> tuple[File, ...]:
        """Returns the matching files and pins their versions.

        Raises sql.invalid_read, sql.no_files or sql.too_many_files.
        """
        glob = parse_glob(pattern)
        await self._refuse_ambiguous_brackets(pattern)
        if glob.rest is None:
            return (await self._find_by_exact_key(glob.bucket, glob.prefix),)
        matches = await self._list(glob)
        # Spark and Hive leave objects of zero bytes for empty partitions.
        objects = matches.files or matches.empty
        if not objects:
            hint = _HIDDEN_HINT if matches.hidden else ""
            raise Failure.NO_FILES.error(f"no object matches {pattern[:100]!r}", hint=hint)
        logs = self._logs[glob.bucket]
        if any(format_of(info.key) in (Format.PARQUET, None) for info in objects):
            prefixes = logs.take_unsearched_prefixes(glob.prefix)
            self._charge_listed_keys(len(prefixes))
            for key in await self._access.list_first_keys(glob.bucket, prefixes):
                logs.observe_key(key)
        return tuple(await run_in_steps(self._pin_all(objects, logs)))

    async def read(self, path: str, offset: int, length: int) -> Buffer:
        """Reads a byte range, truncated at the end of the file. Raises sql.file_changed."""
        pinned = self._pinned.get(path)
        if pinned is None or offset < 0:
            raise PermissionDenied("sql.file_not_found", "the query requested data that none of its patterns matched")
        end = min(offset + length, pinned.file.size)
        if offset >= end:
            return b""
        cache_key = pinned.file, pinned.etag, offset, end
        reader = await self._ensure_reader(pinned)
        cached, pieces = self._recent.get(cache_key), list[Buffer]()
        while offset < end:
            async with self._throttle.take_turn(end - offset, query=self) as allowed:
                if cached is None:  # cache hits are throttled too, because forwarding bytes is also work
                    pieces += await self._fetch(pinned, reader.within(ByteRange(start=offset, end=offset + allowed)))
            offset += allowed
        data = cached or join_pieces(pieces)
        self._recent.put(cache_key, data)
        return data

    async def _fetch(self, pinned: _Pinned, reader: ObjectReader) -> list[Buffer]:
        try:
            async with aclosing(reader.spans()) as spans:
                return [piece async for span in spans for piece in span]
        except Corrupt, NotFound, Unavailable:  # the object may have been deleted or overwritten
            self._open.pop(pinned, None)
            await self._ensure_reader(pinned)
            raise

    async def _find_by_exact_key(self, bucket: str, key: str) -> File:
        """Opens the object with this exact key and pins its version. This requires no permission to list the bucket."""
        if (pinned := self._pinned.get(f"{bucket}/{key}")) is None:
            authorized_at = self._clock.monotonic()
            try:
                reader = await self._access.open(self._requester, bucket, key)
            except NotFound as error:
                raise NotFound(error.code, error.message, hint=error.hint or _FOLDER_HINT) from None
            if key.endswith("/") and not reader.info.size:
                raise Failure.INVALID_READ.error(f"{bucket}/{key} is a folder", hint=_FOLDER_HINT)
            pinned = self._pin(reader.info)
            self._cache_reader(pinned, reader, authorized_at)
        return pinned.file

    async def _refuse_ambiguous_brackets(self, pattern: str) -> None:
        """Rejects a pattern such as `report[1].csv` if an object has that literal name.

        The pattern would match `report1.csv`, which is unlikely to be what the user meant.
        """
        if (literal := with_literal_brackets(pattern)) == pattern:
            return
        listed = self._listed
        try:
            path = (await self.find(literal))[0].path
        except InvalidArgument, NotFound, PermissionDenied:
            self._listed = listed
            return
        message = (
            f"the brackets in {pattern[:100]!r} are ambiguous: they form a wildcard, but the key of {path} "
            "contains them"
        )
        hint = f"use {literal!r} for that key; for the wildcard, repeat a character in it, as in [11]"
        raise Failure.INVALID_READ.error(message, hint=hint)

    async def _list(self, glob: Glob) -> _Matches:
        matches, logs = _Matches(), self._logs.setdefault(glob.bucket, TableLogs(glob.bucket))
        async with self._access.open_listing(self._requester, glob) as pages, aclosing(pages):
            async for page in pages:
                self._charge_listed_keys(len(page.objects) + len(page.prefixes))
                for folder in page.prefixes:
                    logs.observe_folder(folder)
                await run_in_steps(matches.add_page(glob, page.objects, logs))
        return matches

    def _charge_listed_keys(self, keys: int) -> None:
        self._listed += keys
        if self._listed > LISTED_MAX:
            raise Failure.TOO_MANY_FILES.error(f"the patterns require listing more than {LISTED_MAX:,} keys")

    def _pin_all(self, objects: Iterable[ObjectInfo], logs: TableLogs) -> Work[list[File]]:
        files = []
        for info in objects:
            files.append(replace(self._pin(info).file, table=logs.table_of(info.key)))
            if len(files) % (MATCH_STEPS_A_PIECE // _KEY_STEPS) == 0:
                yield
        return files

    def _pin(self, info: ObjectInfo) -> _Pinned:
        """Pins the object's version. If two patterns match a file, the first version seen stays pinned."""
        file = _to_file(info)
        if file.path not in self._pinned and len(self._pinned) >= FILES_MAX:
            raise _too_many_files_error()
        return self._pinned.setdefault(file.path, _Pinned(file=file, etag=info.etag))

    async def _ensure_reader(self, pinned: _Pinned) -> ObjectReader:
        async with pinned.judging:
            now = self._clock.monotonic()
            if (cached := self._open.get(pinned)) is not None and now - cached[1] < JUDGED_SECONDS:
                return cached[0]
            bucket, _, key = pinned.file.path.partition("/")
            opening = self._access.open_again if pinned.recorded else self._access.open
            try:
                reader = await opening(self._requester, bucket, key)
            except NotFound:
                raise _file_changed_error(pinned.file, "deleted") from None
            self._cache_reader(pinned, reader, now)
            return reader

    def _cache_reader(self, pinned: _Pinned, reader: ObjectReader, authorized_at: float) -> None:
        pinned.recorded = True
        self._open.pop(pinned, None)
        if not pinned.is_same(reader.info):
            raise _file_changed_error(pinned.file, "overwritten")
        self._open[pinned] = reader, authorized_at
        if len(self._open) > OPEN_MAX:
            del self._open[next(iter(self._open))]


def _to_file(info: ObjectInfo) -> File:
    return File(path=f"{info.bucket}/{info.key}", size=info.size, modified_unix_ms=info.modified_unix_ms)


def _file_changed_error(file: File, how: str) -> DwError:
    return Failure.FILE_CHANGED.error(f"{file.path} was {how} while the query was reading it")


def _too_many_files_error() -> DwError:
    return Failure.TOO_MANY_FILES.error(f"a query can read at most {FILES_MAX:,} files")
