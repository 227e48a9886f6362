"""Stores the index of blobs in the repository, so that a writer need not read the table of every pack.

    index/LOW-HIGH-NAME   an encrypted file of fields, each: pack[20] | offset u32 | length u32 | the blob's name
    index/complete-NAME   the paths of index files that together covered all packs, separated by spaces

LOW and HIGH are the first 8 bytes of the lowest and highest name of a blob. A name begins with the time at which its
block was written, so the search for a new block reads few files.

Invariant: the index only saves uploads and requests. An entry may be stale or absent, and no manifest references an
index file. Writers therefore add files without a lock, and a damaged index is rebuilt from the packs.

Source: the index files of restic's "Design" and of Kopia, which likewise can be recovered from the packs.
"""

import asyncio
import re
import struct
from bisect import bisect_left
from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Sequence
from contextlib import suppress
from typing import Any, LiteralString

from dwd.base.errors import Corrupt, NoSpace, PermissionDenied, StorageFailed, VersionRefused
from dwd.base.units import KIB
from dwd.features.backup.repository.core.packs import BlobPlace
from dwd.features.backup.repository.core.rows import join_fields, split_fields
from dwd.features.backup.repository.repository import READS_AT_ONCE, READS_AT_ONCE_MAX, IndexEntry, Repository
from dwd.features.backup.repository.spool import ScratchDatabase
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.request_window import RequestWindow

INDEX = "index/"
ENTRIES_MAX = 16_384
SMALL_FILES_MAX, SMALL_BYTES_MAX = 64, 256 * KIB
"""Every backup compares an index of this size with the packs, and so finds what an interrupted writer left."""
LOOSE_FILES_MIN, LOOSE_FILES_MAX = 32, 2_000
LISTING_SECONDS = 60.0
FILES_A_SECOND = 100
"""A node lists the index again only after a second for this many files, because a scan opens many writers."""
PACKS_AT_ONCE = 256
PACK_HEADER_BYTES, ENTRY_BYTES = 42, 24
"""The size of a pack without blobs, and what each blob adds to its table beside its name."""
_COMPLETE = INDEX + "complete-"
_FILE = re.compile(INDEX + r"[0-9a-f]{16}-[0-9a-f]{16}-[0-9a-f]{40}")
_PACK = re.compile(r"packs/[0-9a-f]{40}")
_PLACE = struct.Struct(">20sII")
_SCHEMA = """
CREATE TABLE blobs (blob BLOB, pack TEXT, start INT, length INT, PRIMARY KEY (blob, pack)) WITHOUT ROWID;
CREATE TABLE packs (pack TEXT PRIMARY KEY, indexed INT, size INT) WITHOUT ROWID;
CREATE TRIGGER counted AFTER INSERT ON blobs BEGIN
    INSERT INTO packs VALUES (new.pack, 42 + 24 + length(new.blob) + new.length, NULL)
    ON CONFLICT DO UPDATE SET indexed = indexed + 24 + length(new.blob) + new.length;
END;
"""
"""`indexed` is the size that a pack would have with its indexed blobs: 42 bytes of header, and 24 for each entry."""


class IndexFiles:
    """Reads index files into the repository's local `Index` as they are needed, and writes new ones.

    With `repairs`, a missing or damaged index is rebuilt. Otherwise nothing is written. A rebuild calls `tick`
    regularly.
    """

    def __init__(
        self, repository: Repository, *, repairs: bool, tick: Callable[[], Awaitable[None]] | None = None
    ) -> None:
        self.written_bytes = 0
        self._repository, self._repairs, self._tick = repository, repairs, tick
        self._unloaded: list[str] | None = None
        self._list_due_seconds = 0.0
        self._lock = asyncio.Lock()

    async def load(self, blobs: Collection[bytes]) -> None:
        """Loads the files that may name these blobs. The first call also checks that the index is complete."""
        prefixes = sorted({_prefix(blob) for blob in blobs})
        async with self._lock:
            now = asyncio.get_running_loop().time()
            if self._unloaded is None or now >= self._list_due_seconds:
                self._unloaded = await self._list(checks=self._repairs and self._unloaded is None)
                self._list_due_seconds = now + LISTING_SECONDS
            if not await self._load_covering(self._unloaded, prefixes):
                if self._repairs and {*self._unloaded} <= (await _list_index(self._repository))[0].keys():
                    await self.rebuild()
                self.forget_listing()  # otherwise a prune has just merged the files
                self._unloaded = await self._list(checks=False)
                await self._load_covering(self._unloaded, prefixes, skips_damage=True)

    def forget_listing(self) -> None:
        """Makes the next `load` see the files that other writers have added."""
        self._list_due_seconds, self._repository.index.cache.index_files = 0.0, []

    async def publish(self, places: Sequence[BlobPlace]) -> None:
        """Writes index files for blobs that the local index already has."""
        entries = sorted((place.blob, place.pack, place.offset, place.length) for place in places)
        for start in range(0, len(entries), ENTRIES_MAX):
            await self._repository.index.note_file(await self._write(entries[start : start + ENTRIES_MAX]), ())

    async def iter_entries(self) -> AsyncIterator[list[IndexEntry]]:
        """Yields the entries of each intact index file."""
        for path in (await _list_index(self._repository))[0]:
            if self._tick:
                await self._tick()
            with suppress(Corrupt, VersionRefused):
                yield await self._read(path)

    async def tidy(self, *, pruned_share: float) -> None:
        """Merges the index files if many were added, or if this share of the packs has just been deleted."""
        files, markers = await _list_index(self._repository)
        merged = await self._read_complete_list(files, markers) or ()
        loose = [size for path, size in files.items() if path not in merged]
        is_grown = len(loose) >= LOOSE_FILES_MIN and 4 * sum(loose) >= sum(files.values())
        if files and (is_grown or len(loose) >= LOOSE_FILES_MAX or pruned_share >= 1 / 4):
            with suppress(NoSpace):
                await self.rebuild(merges=True)

    async def rebuild(self, *, merges: bool = False) -> None:
        """Indexes the packs that no intact index file covers, and deletes the damaged files.

        With `merges`, it replaces all files with sorted ones that do not overlap and omit the deleted packs.
        """
        repository, database = self._repository, ScratchDatabase(self._repository.scratch, _SCHEMA)
        (files, markers), kept = await _list_index(repository), set[str]()
        is_complete = await self._read_complete_list(files, markers) is not None

        async def read(path: str) -> None:
            with suppress(Corrupt, VersionRefused):
                await self._execute(database, "INSERT OR IGNORE INTO blobs VALUES (?, ?, ?, ?)", await self._read(path))
                kept.add(path)

        await for_each_concurrent(files, read, at_once=READS_AT_ONCE)
        is_complete &= len(kept) == len(files)
        kept |= await self._index_other_packs(database)
        if merges:
            kept, after = set(), (b"", "")
            statement = """SELECT blob, pack, start, length FROM blobs CROSS JOIN packs USING (pack)
                WHERE (blob, pack) > (?, ?) AND size NOT NULL ORDER BY blob, pack LIMIT ?"""
            while entries := await self._execute(database, statement, [(*after, ENTRIES_MAX)]):
                kept.add(await self._write(entries))
                after = entries[-1][:2]
        if merges or not is_complete:
            listed = " ".join(sorted(kept)).encode()
            kept.add(await self._store(_COMPLETE + repository.key.name_of(listed), listed))
            with suppress(PermissionDenied, StorageFailed):  # a directory raises StorageFailed
                outdated = [path for path in (*markers, *files) if path not in kept]
                await for_each_concurrent(outdated, repository.target.delete, at_once=READS_AT_ONCE)
        self.forget_listing()

    async def _index_other_packs(self, database: ScratchDatabase) -> set[str]:
        """Writes index files for the listed packs whose blobs the database lacks, and returns their paths."""
        written, added = set[str](), list[IndexEntry]()

        async def read(pack: str) -> None:
            with suppress(Corrupt, VersionRefused):
                places = await self._repository.index.fetch_pack_table(pack)
                rows = [(place.blob, place.pack, place.offset, place.length) for place in places]
                statement = "INSERT OR IGNORE INTO blobs VALUES (?, ?, ?, ?) RETURNING *"
                inserted = await self._execute(database, statement, rows)
                added.extend(inserted)
            if len(added) >= ENTRIES_MAX:
                entries, added[:] = sorted(added), []
                written.add(await self._write(entries))

        async def compare(packs: list[tuple[str, int]]) -> None:
            statement = "INSERT INTO packs VALUES (?1, 42, ?2) ON CONFLICT DO UPDATE SET size = ?2 RETURNING *"
            rows = await self._execute(database, statement, packs)
            lacking = [pack for pack, indexed, size in rows if indexed != size]
            await RequestWindow(least=READS_AT_ONCE, most=READS_AT_ONCE_MAX).run(lacking, read)

        packs = []
        async for file in self._repository.target.files("packs/"):
            if _PACK.fullmatch(file.path):
                packs.append((file.path, file.size))
            if len(packs) == PACKS_AT_ONCE:
                await compare(packs)
                packs = []
        await compare(packs)
        return written | {await self._write(sorted(added))} if added else written

    async def _execute(self, database: ScratchDatabase, statement: LiteralString, values: Iterable[Any]) -> list[Any]:
        if self._tick:
            await self._tick()
        return await database.run(lambda db: db.executemany(statement, values).fetchall())

    async def _list(self, *, checks: bool) -> list[str]:
        """Returns the index files, sorted by HIGH. With `checks`, an incomplete index is rebuilt first."""
        cache, now = self._repository.index.cache, asyncio.get_running_loop().time()
        count = len(cache.index_files)
        if count > LOOSE_FILES_MAX and now < cache.index_listed_seconds + count / FILES_A_SECOND:
            return list(cache.index_files)
        files, markers = await _list_index(self._repository)
        is_small = len(files) <= SMALL_FILES_MAX and sum(files.values()) <= SMALL_BYTES_MAX
        if checks and (is_small or await self._read_complete_list(files, markers) is None):
            await self.rebuild()
            files, _ = await _list_index(self._repository)
        listed = sorted(files, key=_high)
        if self._repairs:
            cache.index_files, cache.index_listed_seconds = list(listed), now
        return listed

    async def _load_covering(self, files: list[str], prefixes: Sequence[str], *, skips_damage: bool = False) -> bool:
        """Loads the files that cover one of the sorted prefixes, and removes them from the list.

        Returns False, and leaves the list alone, if one is missing or damaged.
        """
        index, damaged = self._repository.index, []

        async def read(path: str) -> None:
            try:
                await index.note_file(path, await self._read(path))
            except Corrupt, VersionRefused:
                damaged.append(path)

        later = files[bisect_left(files, prefixes[0], key=_high) :] if prefixes else []
        wanted = {path for path in later if _covers(path, prefixes)}
        if wanted:
            await for_each_concurrent(await index.filter_unread(wanted), read, at_once=READS_AT_ONCE)
            if damaged and not skips_damage:
                return False
            files[:] = [path for path in files if path not in wanted]
        return True

    async def _read_complete_list(self, files: Collection[str], markers: Iterable[str]) -> set[str] | None:
        """Returns the files of the last rebuild, or None if there was none or one of its files is gone."""
        for marker in markers:
            with suppress(Corrupt, VersionRefused):
                listed = set((await self._repository.load(marker)).decode().split())
                if all(path in files for path in listed):
                    return listed
        return None

    async def _read(self, path: str) -> list[IndexEntry]:
        def decode(plain: bytes) -> list[IndexEntry]:
            fields = ((field[_PLACE.size :], _PLACE.unpack_from(field)) for field in split_fields(plain))
            return [(blob, f"packs/{pack.hex()}", offset, length) for blob, (pack, offset, length) in fields]

        return await asyncio.to_thread(decode, await self._repository.load(path))

    async def _write(self, entries: Sequence[IndexEntry]) -> str:
        fields = (_PLACE.pack(bytes.fromhex(pack[6:]), start, length) + blob for blob, pack, start, length in entries)
        plain = await asyncio.to_thread(join_fields, fields)
        bounds = f"{_prefix(entries[0][0])}-{_prefix(entries[-1][0])}"
        return await self._store(f"{INDEX}{bounds}-{self._repository.key.name_of(plain)}", plain)

    async def _store(self, path: str, plain: bytes) -> str:
        with suppress(PermissionDenied):  # a damaged file of that name may be undeletable
            written = await self._repository.store(path, plain)
            self.written_bytes += written
        return path


async def _list_index(repository: Repository) -> tuple[dict[str, int], list[str]]:
    """Returns the sizes of the index files, and the paths of the lists of complete ones."""
    files, markers = {}, []
    async for file in repository.target.files(INDEX):
        if _FILE.fullmatch(file.path):
            files[file.path] = file.size
        elif file.path.startswith(_COMPLETE):
            markers.append(file.path)
    return files, markers


def _prefix(blob: bytes) -> str:
    return blob[:8].ljust(8, b"\0").hex()


def _high(path: str) -> str:
    return path[23:39]


def _covers(path: str, prefixes: Sequence[str]) -> bool:
    at = bisect_left(prefixes, path[6:22])
    return at < len(prefixes) and prefixes[at] <= _high(path)
