"""Compares the listed sizes of a repository's files with the sizes that they were written with.

    run            its entry in the branch has the size
    pack           its table has the size; the index files repeat the tables, which saves a request for each pack
    body pack      it must reach the end of every body that a row places in it
    other files    nothing records their size, so they are read

Invariant: a file is reported only after reading it has failed. A stale index therefore costs requests, but raises no
false alarm. A file in an archive storage class cannot be read, so it is reported only if it is empty.

A name always stands for the same size, so a process remembers each size that it has confirmed.
"""

from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from typing import LiteralString

from dwd.base.errors import Conflict, Corrupt, VersionRefused
from dwd.base.units import counted
from dwd.features.backup.repository.core.damage import make_damaged_error
from dwd.features.backup.repository.core.keys import HEAD_2
from dwd.features.backup.repository.core.nodes import BODIES, RUN
from dwd.features.backup.repository.index_files import ENTRY_BYTES, PACK_HEADER_BYTES, IndexFiles
from dwd.features.backup.repository.repository import READS_AT_ONCE, Repository
from dwd.features.backup.repository.spool import ScratchDatabase
from dwd.features.backup.repository.tree_files import TreeFiles
from dwd.runtime.concurrency import for_each_concurrent

ARCHIVED = "remote.archived"
"""The error code for reading a file in an archive storage class."""
TABLES_READ_MAX = 64
"""For more unknown packs than this, the index files are read first."""
BODIES_HEADER_BYTES = len(HEAD_2) + 8
_SCHEMA = "CREATE TABLE sizes (path TEXT PRIMARY KEY, size INT) WITHOUT ROWID"
_ADD_ENTRIES = "INSERT INTO sizes VALUES (?1, ?2) ON CONFLICT DO UPDATE SET size = size + ?2"
_SELECT_SIZE = "SELECT path, size FROM sizes WHERE path = ?"
_ADD_END = "INSERT INTO sizes VALUES (?1, ?2) ON CONFLICT DO UPDATE SET size = max(size, ?2)"


class SizeCheck:
    """Checks the files of the expanded `trees`, and any others.

    Only the rows tell where the bodies in a partly used pack end. `reads_rows` allows reading them. Without it, `trees`
    must hold a single tree, and such a pack only has to be as large as the bodies in use together.
    """

    def __init__(
        self,
        repository: Repository,
        trees: TreeFiles,
        *,
        reads_rows: bool = False,
        tick: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        self._repository, self._trees, self._reads_rows, self._tick = repository, trees, reads_rows, tick
        self._database = ScratchDatabase(repository.scratch, _SCHEMA)
        self._unknown_packs = 0
        self._has_index = self._has_body_ends = False

    async def find_damage(self, listed: Mapping[str, int]) -> list[Corrupt]:
        """Takes a batch of paths with their listed sizes, and returns an error for each file whose size is wrong."""
        index, errors = self._repository.index, list[Corrupt]()
        known = await index.find_sizes(listed)
        expected = await self._look_up_sizes({path: size for path, size in listed.items() if path not in known}) | known
        confirmed = {path: size for path, size in listed.items() if path not in known}

        async def read(path: str) -> None:
            if self._tick:
                await self._tick()
            try:
                confirmed[path] = await self._read_size(path, listed[path], expected.get(path))
            except Corrupt as error:
                confirmed.pop(path, None)
                errors.append(error)
            except Conflict as error:
                if error.code != ARCHIVED:
                    raise
                confirmed.pop(path, None)
                if not listed[path]:
                    errors.append(make_damaged_error(path, "has 0 bytes"))

        doubtful = [path for path, size in listed.items() if expected.get(path) != size]
        await for_each_concurrent(doubtful, read, at_once=READS_AT_ONCE)
        if not self._reads_rows:  # the size of a partly used body pack is not confirmed
            confirmed = {
                path: size for path, size in confirmed.items() if not path.endswith(BODIES) or path in doubtful
            }
        await index.note_sizes(confirmed)
        return sorted(errors, key=lambda error: error.message)

    async def _read_size(self, path: str, listed: int, expected: int | None) -> int:
        """Returns the size of an intact file, and reads as little as possible to learn it. Raises Corrupt."""
        if _is_block_pack(path):
            with suppress(Corrupt, VersionRefused):
                last = (await self._repository.index.fetch_pack_table(path))[-1]
                if (expected := last.offset + last.length) == listed:
                    return listed
        try:
            return await self._repository.check(path)
        except (Corrupt, VersionRefused) as error:
            if expected is None and listed and isinstance(error, Corrupt):
                raise
            right = f" instead of {expected:,}" if expected and not path.endswith(BODIES) else ", and is damaged"
            raise make_damaged_error(path, f"has {counted(listed, 'byte', commas=True)}{right}") from None

    async def _look_up_sizes(self, listed: Mapping[str, int]) -> dict[str, int]:
        """Returns what the metadata says about the sizes. A body pack that is large enough keeps its listed size."""
        sizes = await self._trees.find_run_sizes(path for path in listed if path.endswith(RUN))
        packs = list(filter(_is_block_pack, listed))
        self._unknown_packs += len(packs)
        if self._unknown_packs > TABLES_READ_MAX:
            await self._load_index()
            sizes |= {pack: PACK_HEADER_BYTES + size for pack, size in (await self._select(packs)).items()}
        used = await self._trees.find_used_bytes(path for path in listed if path.endswith(BODIES))
        least = {path: BODIES_HEADER_BYTES + size for path, size in used.items()}
        if self._reads_rows and (partly_used := [path for path, size in least.items() if size != listed[path]]):
            await self._load_body_ends()
            least |= await self._select(partly_used)
        return sizes | {path: max(size, listed[path]) for path, size in least.items()}

    async def _load_index(self) -> None:
        if not self._has_index:
            async for entries in IndexFiles(self._repository, repairs=False, tick=self._tick).iter_entries():
                sizes = Counter[str]()
                for blob, pack, _, length in entries:
                    sizes[pack] += ENTRY_BYTES + len(blob) + length
                await self._write(_ADD_ENTRIES, sizes)
            self._has_index = True

    async def _load_body_ends(self) -> None:
        if not self._has_body_ends:
            async for ends in self._trees.iter_body_ends():
                await self._write(_ADD_END, ends)
            self._has_body_ends = True

    async def _write(self, statement: LiteralString, sizes: Mapping[str, int]) -> None:
        await self._database.run(lambda db: db.executemany(statement, sizes.items()).fetchall())

    async def _select(self, paths: Iterable[str]) -> dict[str, int]:
        values = [(path,) for path in paths]
        return await self._database.run(lambda db: dict(db.executemany(_SELECT_SIZE, values)))


def _is_block_pack(path: str) -> bool:
    return path.startswith("packs/") and not path.endswith(BODIES)
