"""Knows which packs hold a blob. It is only a cache of the packs' own tables, so writers need not agree on anything.

Hazard: it may name a pack that was pruned since. Whoever relies on a pack asks the target.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from functools import lru_cache
from pathlib import Path

import apsw

from dwd.base.errors import Corrupt, DwError, VersionRefused
from dwd.features.backup.repository.core.keys import RepositoryKey
from dwd.features.backup.repository.core.packs import BlobPlace, head_bytes, places_in
from dwd.features.backup.repository.spool import ScratchDatabase
from dwd.features.backup.repository.targets.port import Target
from dwd.runtime.concurrency import for_each_concurrent

FIRST_READ_BYTES = 16384
PACKS_AT_ONCE = 1000
READS_AT_ONCE = 4
INDEXES_KEPT_MAX = 4
_SCHEMA = """
CREATE TABLE blobs (blob BLOB, pack TEXT, start INT, length INT, PRIMARY KEY (blob, pack)) WITHOUT ROWID;
CREATE TABLE packs (pack TEXT PRIMARY KEY) WITHOUT ROWID;
"""


class Index:
    """Maps blobs to their places, in a scratch file."""

    def __init__(self, target: Target, key: RepositoryKey, scratch: Path) -> None:
        self._target = target
        self._key = key
        self._database = _database_of(scratch, key.public)

    async def find(self, blobs: Collection[bytes]) -> list[BlobPlace]:
        """Returns all known places of these blobs."""
        statement = "SELECT blob, pack, start, length FROM blobs WHERE blob=?"

        def read(db: apsw.Connection) -> list[BlobPlace]:
            rows = db.executemany(statement, ((blob,) for blob in blobs))
            return [BlobPlace(blob=blob, pack=pack, offset=start, length=length) for blob, pack, start, length in rows]

        return await self._database.run(read) if blobs else []

    async def note(self, places: list[BlobPlace]) -> None:
        """Learns the whole table of one pack."""

        def write(db: apsw.Connection) -> None:
            rows = ((one.blob, one.pack, one.offset, one.length) for one in places)
            _ = db.executemany("INSERT OR IGNORE INTO blobs VALUES (?, ?, ?, ?)", rows)
            _ = db.execute("INSERT OR IGNORE INTO packs VALUES (?)", (places[0].pack,))

        await self._database.run(write)

    async def learn(self, packs: Collection[str]) -> list[DwError]:
        """Reads the tables of those packs that are not known yet. Returns the damage that it met."""
        damage: list[DwError] = []

        async def read(pack: str) -> None:
            try:
                await self.note(await self.table(pack))
            except (Corrupt, VersionRefused) as error:
                damage.append(error)

        def unknown(db: apsw.Connection) -> list[str]:
            return [pack for pack in packs if not db.execute("SELECT 1 FROM packs WHERE pack=?", (pack,)).fetchall()]

        if packs:
            await for_each_concurrent(await self._database.run(unknown), read, at_once=READS_AT_ONCE)
        return damage

    async def refresh(self) -> None:
        """Learns all packs that the target lists, but for the damaged ones."""
        packs = []
        async for file in self._target.files("packs/"):
            packs.append(file.path)
            if len(packs) == PACKS_AT_ONCE:
                _ = await self.learn(packs)
                packs = []
        _ = await self.learn(packs)

    async def table(self, pack: str) -> list[BlobPlace]:
        """Reads a pack's table from the target. Raises Corrupt, VersionRefused."""
        head = await self._target.get(pack, 0, FIRST_READ_BYTES)
        if (wanted := head_bytes(pack, head)) > len(head):
            head = await self._target.get(pack, 0, wanted)
        return await asyncio.to_thread(places_in, self._key, pack, head)


@lru_cache(maxsize=INDEXES_KEPT_MAX)
def _database_of(scratch: Path, _public: bytes) -> ScratchDatabase:
    """Outlives one opening of a repository, because filling it costs a request for each pack."""
    return ScratchDatabase(scratch, _SCHEMA)
