"""Combines blobs (the bytes of backed-up blocks) into larger files called packs, and uploads the packs.

There are no background uploads. The task that finds a pack full uploads it, while the other tasks fill the next pack.
An upload therefore never outlives the call that started it.

Invariant: a blob stays in memory until its pack is durable and in the index, so a failed upload can be retried.
"""

import asyncio
import secrets
from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from dwd.base.errors import Conflict, Corrupt, DwError, InvalidArgument
from dwd.features.backup.repository.core.keys import SALT_BYTES
from dwd.features.backup.repository.core.packs import (
    BLOB_BYTES_MAX,
    BLOB_CONTEXT,
    BLOB_NAME_BYTES_MAX,
    BLOBS_MAX,
    PACK_BYTES,
    BlobPlace,
    build_pack_header,
    read_pack_table,
)
from dwd.features.backup.repository.index_files import ENTRIES_MAX, IndexFiles
from dwd.features.backup.repository.repository import CONDEMNED, READS_AT_ONCE, READS_AT_ONCE_MAX, Repository
from dwd.runtime.request_window import RequestWindow

PACKS_REMEMBERED_MAX = 10_000
UPLOADS_MAX = 3
MARKS_LISTED_MAX = 1_000
UNPUBLISHED_PACKS_MAX = 256


@dataclass(slots=True, eq=False)
class _Pack:
    boxes: dict[bytes, bytes] = field(default_factory=dict)
    size: int = 0
    is_uploading: bool = False


class BlobWriter:
    """Packs and uploads blobs from concurrent tasks. Memory holds the open pack and up to UPLOADS_MAX others."""

    def __init__(self, repository: Repository, *, refresh: bool) -> None:
        self.written_bytes = 0
        self._repository = repository
        self._index_files = IndexFiles(repository, repairs=True) if refresh else None
        self._unpublished: dict[str, list[BlobPlace]] = {}
        self._marks: list[str] | None = None
        self._open, self._closed = _Pack(), list[_Pack]()
        self._window, self._upload_ended = RequestWindow(most=UPLOADS_MAX), asyncio.Event()
        self._present: dict[str, bool] = {}
        self._avoided: frozenset[str] = frozenset()
        self._lock = asyncio.Lock()

    def set_excluded_packs(self, packs: Collection[str]) -> None:
        """Sets the packs to treat as absent when looking up blobs, replacing the previous set."""
        self._avoided = frozenset(packs)

    async def find_missing(self, blobs: Collection[bytes]) -> set[bytes]:
        """Returns the blobs that are neither stored nor buffered. A pack counts only if its table is intact."""
        held = (self._open, *self._closed)
        wanted = {blob for blob in blobs if not any(blob in pack.boxes for pack in held)}
        while True:  # each round rules out a pack
            located = await self._locate_blobs(wanted)
            damage = await self._repository.index.index_packs({place.pack for place in located.values()})
            if not await self.mark_damaged(damage):
                return wanted - located.keys()

    async def mark_damaged(self, errors: Iterable[DwError]) -> set[str]:
        """Marks and returns the packs in which reading found damage, so that no backup is committed with them."""
        packs = {str(error.fields["file"]) for error in errors}
        for pack in packs:
            await self._repository.mark_unusable(pack)
            self._cache_presence(pack, present=False)
            self._marks = None
        return packs

    async def put(self, blob: bytes, data: bytes) -> None:
        """Adds a blob. It is durable after the next `flush`."""
        await self.put_many([(blob, data)])

    async def put_many(self, blobs: Sequence[tuple[bytes, bytes]]) -> None:
        """Adds blobs, given by name and data, and encrypts them in one go."""
        if any(len(data) > BLOB_BYTES_MAX or len(blob) > BLOB_NAME_BYTES_MAX for blob, data in blobs):
            raise InvalidArgument("repository.too_large", "a blob or its name is too large for a pack")

        def encrypt() -> list[tuple[bytes, bytes]]:
            seal = self._repository.key.encrypt
            return [
                (blob, seal(data, context=BLOB_CONTEXT + blob, salt=secrets.token_bytes(SALT_BYTES)))
                for blob, data in blobs
            ]

        for blob, box in await asyncio.to_thread(encrypt):
            while self._open.size >= PACK_BYTES or len(self._open.boxes) >= BLOBS_MAX:
                await self._upload_next()
            self._open.boxes[blob] = box
            self._open.size += len(box)

    async def prepare_index(self) -> None:
        """Rebuilds the repository's index files if they are missing or incomplete."""
        if self._index_files:
            await self._index_files.load(())

    async def flush(self) -> None:
        """Uploads all blobs added before this call, and returns once they are durable."""
        for pack in [pack for pack in (*self._closed, self._open) if pack.boxes]:
            while pack is self._open or pack in self._closed:
                await (self._upload_ended.wait() if pack.is_uploading else self._upload_next())
        await self._index_archived_packs()
        await self._publish()

    async def packs_of(self, blobs: set[bytes]) -> tuple[str, ...]:
        """Returns the paths of the packs that contain these blobs, which must already be flushed.

        Raises Conflict repository.blob_lacking if a blob is in no pack.
        """
        return tuple(sorted({place.pack for place in (await self.locate(blobs)).values()}))

    async def locate(self, blobs: set[bytes]) -> dict[bytes, BlobPlace]:
        """Returns a usable place for each blob. Raises as `packs_of` does."""
        located, files = await self._locate_blobs(blobs), self._index_files
        if files and len(located) < len(blobs):
            files.forget_listing()
            located = await self._locate_blobs(blobs)
        if len(located) < len(blobs):
            await (files.rebuild() if files else self._repository.index.refresh())
            located = await self._locate_blobs(blobs)
        if lacking := blobs - located.keys():
            message = f"no pack contains blob {min(lacking).hex()}"
            raise Conflict("repository.blob_lacking", message, hint="verify the repository, then take a full backup")
        return located

    async def filter_usable(self, packs: Collection[str]) -> set[str]:
        """Returns the packs for which `is_usable` holds, with fewer requests."""
        present = {pack: self._present.get(pack) for pack in packs}

        async def check(pack: str) -> None:
            is_usable = present[pack] = await self.is_usable(pack)
            self._cache_presence(pack, present=is_usable)

        if self._index_files and (unknown := [pack for pack, is_present in present.items() if is_present is None]):
            present |= dict.fromkeys(await self._filter_listed(unknown), True)
        if unknown := [pack for pack, is_present in present.items() if is_present is None]:
            await RequestWindow(least=READS_AT_ONCE, most=READS_AT_ONCE_MAX).run(unknown, check)
        return {pack for pack, is_present in present.items() if is_present}

    async def _filter_listed(self, packs: list[str]) -> set[str]:
        """Returns the packs that listings show to be usable."""
        async with self._lock:
            listed = await self._repository.index.filter_listed(packs, self._repository.config.generation)
            if listed and self._marks is None:
                marks = []
                async for mark in self._repository.target.files(CONDEMNED):
                    marks.append(mark.path.removeprefix(CONDEMNED))
                    if len(marks) == MARKS_LISTED_MAX:
                        break
                self._marks = marks
        marks = self._marks or []
        return set(listed).difference(marks) if len(marks) < MARKS_LISTED_MAX else set()

    async def _locate_blobs(self, blobs: set[bytes]) -> dict[bytes, BlobPlace]:
        located: dict[bytes, BlobPlace] = {}
        if self._index_files and blobs:
            await self._index_files.load(blobs)
        places = await self._repository.index.find(blobs)
        usable = await self.filter_usable({place.pack for place in places})
        for place in places:
            if place.blob not in located and place.pack in usable and place.pack not in self._avoided:
                located[place.blob] = place
        return located

    async def _index_archived_packs(self) -> None:
        """Indexes the packs of the segments that were read. The archiver saves requests by writing no index files."""
        index = self._repository.index

        async def read(pack: str) -> None:
            with suppress(Corrupt):
                await self._note(await index.fetch_pack_table(pack))
            index.archived_packs.discard(pack)
            await self._publish_if_many()

        if self._index_files and index.archived_packs:
            await RequestWindow(least=READS_AT_ONCE, most=READS_AT_ONCE_MAX).run(sorted(index.archived_packs), read)

    async def _note(self, places: list[BlobPlace]) -> None:
        await self._repository.index.note(places)
        if self._index_files:
            self._unpublished[places[0].pack] = places

    async def _publish(self) -> None:
        if self._index_files and (packs := self._unpublished):
            self._unpublished, before = {}, self._index_files.written_bytes
            try:
                await self._index_files.publish([place for places in packs.values() for place in places])
            except BaseException:
                self._unpublished |= packs
                raise
            self.written_bytes += self._index_files.written_bytes - before

    async def _publish_if_many(self) -> None:
        waiting = self._unpublished.values()
        if len(waiting) >= UNPUBLISHED_PACKS_MAX or sum(map(len, waiting)) >= ENTRIES_MAX:
            await self._publish()

    async def is_usable(self, pack: str) -> bool:
        """Returns whether a pack exists and is not marked as damaged or due for deletion.

        A prune deletes a pack first and its marker file afterward. The marker is therefore checked first. In the other
        order, a prune between the two checks would make a deleted pack look usable.
        """
        target = self._repository.target
        return not await target.exists(CONDEMNED + pack) and await target.exists(pack)

    def _cache_presence(self, pack: str, *, present: bool) -> None:
        if len(self._present) >= PACKS_REMEMBERED_MAX:
            self._present.clear()
        self._present[pack] = present

    async def _upload_next(self) -> None:
        """Uploads a pack whose upload failed earlier, or else the open pack.

        If the limit of concurrent uploads is reached, it only waits until an upload ends.
        """
        if sum(pack.is_uploading for pack in self._closed) >= self._window.size:
            _ = await self._upload_ended.wait()
            return
        pack = next((pack for pack in self._closed if not pack.is_uploading), self._open)
        if pack is self._open:
            self._closed.append(pack)
            self._open = _Pack()
        pack.is_uploading = True
        try:
            with self._window.measure():
                await self._write(pack)
            self._closed.remove(pack)
        finally:
            pack.is_uploading = False
            self._upload_ended.set()
            self._upload_ended.clear()
        await self._publish_if_many()

    async def _write(self, pack: _Pack) -> None:
        key = self._repository.key
        path, head = await asyncio.to_thread(build_pack_header, key, pack.boxes, secrets.token_bytes(SALT_BYTES))
        _ = await self._repository.target.put(path, [head, *pack.boxes.values()])
        await self._note(await asyncio.to_thread(read_pack_table, key, path, head))
        self._cache_presence(path, present=True)
        self.written_bytes += len(head) + pack.size
