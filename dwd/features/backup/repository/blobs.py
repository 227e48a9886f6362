"""Gathers blobs into packs."""

from __future__ import annotations

import asyncio
import secrets
from collections import Counter
from collections.abc import Collection

from dwd.base.errors import Conflict, InvalidArgument
from dwd.features.backup.repository.core.keys import SALT_BYTES
from dwd.features.backup.repository.core.packs import (
    BLOB_BYTES_MAX,
    BLOB_CONTEXT,
    BLOB_NAME_BYTES_MAX,
    BLOBS_MAX,
    PACK_BYTES,
    BlobPlace,
    pack_head,
    places_in,
)
from dwd.features.backup.repository.repository import CONDEMNED, Repository

PACKS_REMEMBERED_MAX = 10_000


class BlobWriter:
    """Takes blobs from several tasks at once. It holds one pack in memory, and keeps it if the target fails."""

    def __init__(self, repository: Repository, *, refresh: bool) -> None:
        self.written_bytes = 0
        self._repository = repository
        self._stale = refresh
        self._boxes: dict[bytes, bytes] = {}
        self._held_bytes = 0
        self._present: dict[str, bool] = {}
        self._preferred: frozenset[str] = frozenset()
        self._avoided: frozenset[str] = frozenset()
        self._lock = asyncio.Lock()

    def prefer(self, packs: Collection[str]) -> None:
        """Takes these from now on where several packs hold a blob."""
        self._preferred = frozenset(packs)

    def avoid(self, packs: Collection[str]) -> None:
        """Counts these packs as absent from now on."""
        self._avoided = frozenset(packs)

    async def lacking(self, blobs: Collection[bytes]) -> set[bytes]:
        """Returns those blobs that have to be put."""
        if self._stale and blobs:
            async with self._lock:
                if self._stale:
                    await self._repository.index.refresh()
                    self._stale = False
        wanted = {blob for blob in blobs if blob not in self._boxes}
        return wanted - (await self._packs(wanted)).keys()

    async def put(self, blob: bytes, data: bytes) -> None:
        """Adds a blob. It is durable after the next `flush`."""
        if len(data) > BLOB_BYTES_MAX or len(blob) > BLOB_NAME_BYTES_MAX:
            raise InvalidArgument("repository.too_large", "a blob or its name is too large for a pack")
        salt = secrets.token_bytes(SALT_BYTES)
        box = await asyncio.to_thread(self._repository.key.box, data, context=BLOB_CONTEXT + blob, salt=salt)
        async with self._lock:
            if self._held_bytes >= PACK_BYTES or len(self._boxes) >= BLOBS_MAX:
                await self._write()
            self._boxes[blob] = box
            self._held_bytes += len(box)

    async def flush(self) -> None:
        async with self._lock:
            if self._boxes:
                await self._write()

    async def packs_of(self, blobs: set[bytes]) -> tuple[str, ...]:
        """Returns packs that hold all these flushed blobs. Raises Conflict repository.blob_lacking."""
        return tuple(await self.bytes_by_pack(blobs))

    async def bytes_by_pack(self, blobs: set[bytes]) -> dict[str, int]:
        """Returns those packs in order, each with the bytes that the blobs take in it. Raises as `packs_of` does."""
        found = await self._packs(blobs)
        if len(found) < len(blobs):
            await self._repository.index.refresh()
            found = await self._packs(blobs)
        if lacking := blobs - found.keys():
            message = f"no pack contains blob {min(lacking).hex()}"
            raise Conflict("repository.blob_lacking", message, hint="verify the repository, then take a full backup")
        held: Counter[str] = Counter()
        for place in found.values():
            held[place.pack] += place.length
        return dict(sorted(held.items()))

    async def _packs(self, blobs: set[bytes]) -> dict[bytes, BlobPlace]:
        found: dict[bytes, BlobPlace] = {}
        for place in await self._repository.index.find(blobs):
            if place.pack not in self._present:
                self._remember(place.pack, present=await self.is_usable(place.pack))
            better = place.blob not in found or place.pack in self._preferred
            if better and self._present[place.pack] and place.pack not in self._avoided:
                found[place.blob] = place
        return found

    async def is_usable(self, pack: str) -> bool:
        """Asks for the mark first, because a prune deletes that after the pack."""
        target = self._repository.target
        return not await target.exists(CONDEMNED + pack) and await target.exists(pack)

    def _remember(self, pack: str, *, present: bool) -> None:
        if len(self._present) >= PACKS_REMEMBERED_MAX:
            self._present.clear()
        self._present[pack] = present

    async def _write(self) -> None:
        key = self._repository.key
        path, head = await asyncio.to_thread(pack_head, key, self._boxes, secrets.token_bytes(SALT_BYTES))
        _ = await self._repository.target.put(path, [head, *self._boxes.values()])
        await self._repository.index.note(await asyncio.to_thread(places_in, key, path, head))
        self._remember(path, present=True)
        self.written_bytes += len(head) + self._held_bytes
        self._boxes, self._held_bytes = {}, 0
