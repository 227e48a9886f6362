"""Writes the files of a tree in format 2: packs of small bodies, runs, and the nodes above them.

Every file is named by its content and the configuration's generation, so repeated work writes nothing new.
"""

import asyncio
import secrets
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial

from dwd.base.errors import Corrupt, VersionRefused
from dwd.base.json_form import to_json
from dwd.base.units import KIB, MIB
from dwd.features.backup.repository.blobs import BlobWriter
from dwd.features.backup.repository.core.keys import SALT_BYTES
from dwd.features.backup.repository.core.nodes import Root, Run, Totals
from dwd.features.backup.repository.core.placed_rows import (
    PACK_ID_BYTES,
    LooseBody,
    count_pack_bytes,
    list_blobs,
    measure_rows,
    pack_bodies,
    pack_path,
    place_blocks,
    reuse_body,
    take_bodies,
)
from dwd.features.backup.repository.core.rows import Row
from dwd.features.backup.repository.core.run_files import build_run, cut_rows, size_of
from dwd.features.backup.repository.repository import Repository
from dwd.features.backup.repository.tree_reader import TreeReader, load_node

RUN_BYTES = 4 * MIB
"""The usual size of the rows in a large run, and so of a new partition."""
RUN_PAGE_BYTES = 64 * KIB
BATCH_BYTES = 8 * MIB
"""The memory for rows whose bodies are not stored yet, which is also the size of a pack of bodies."""
_ROW_OVERHEAD_BYTES = 1_024
"""The memory of the objects that exist for a row while it is being placed."""


class TreeWriter:
    """Writes single files of trees, and counts their bytes."""

    def __init__(self, repository: Repository, blobs: BlobWriter) -> None:
        self.repository = repository
        self.blobs = blobs
        self.reader = TreeReader(repository)
        self.written_bytes = 0

    def name(self, plain: bytes) -> str:
        return self.repository.key.name_of(self.repository.config.generation.to_bytes(8) + plain)

    async def write_node(self, node: object, suffix: str) -> str:
        """Writes a JSON file of a tree, and returns its path."""
        plain = await asyncio.to_thread(to_json, node)
        path = f"trees/{self.name(plain)}{suffix}"
        written = await self.repository.store(path, plain)
        self.written_bytes += written
        return path

    async def write_run(
        self, rows: Sequence[Row], *, packs: Mapping[bytes, int] | None = None, page_bytes: int = 0
    ) -> Run:
        """Writes placed rows as a run. `packs` replaces the list of the packs that they use."""

        def build() -> tuple[Run, bytes]:
            return build_run(
                self.repository.key,
                rows,
                count_pack_bytes(rows) if packs is None else packs,
                generation=self.repository.config.generation,
                page_bytes=min(page_bytes or RUN_PAGE_BYTES, RUN_PAGE_BYTES),
                make_salt=partial(secrets.token_bytes, SALT_BYTES),
            )

        run, stored = await asyncio.to_thread(build)
        await self._put(run.path, stored)
        return run

    async def place(self, rows: Sequence[Row], parents: Sequence[str] = ()) -> list[Row]:
        """Stores the bodies of sorted rows, and adds the places of their data to the rows that lack them.

        A body that one of the roots in `parents` has is not stored again. Raises Conflict repository.blob_lacking.
        """

        def inspect() -> tuple[list[LooseBody], dict[bytes, list[bytes]]]:
            bodies = take_bodies(rows)
            small = {body.key for body in bodies}
            unplaced = ((key, row) for key, row in rows if row[:1] == b"\0" and key not in small)
            return bodies, {key: blobs for key, row in unplaced if (blobs := list_blobs(row))}

        bodies, blobs = await asyncio.to_thread(inspect)
        placed = dict(rows)
        for parent in parents:
            if bodies and (reused := await self._find_stored_bodies(parent, bodies)):
                placed |= reused
                bodies = [body for body in bodies if body.key not in reused]
        if bodies:
            key, generation = self.repository.key, self.repository.config.generation
            path, stored, moved = await asyncio.to_thread(pack_bodies, key, generation, bodies)
            await self._put(path, stored)
            placed.update(moved)
        if blobs:
            await self.blobs.flush()
            places = await self.blobs.locate({blob for names in blobs.values() for blob in names})
            placed |= await asyncio.to_thread(
                lambda: {key: place_blocks(placed[key], [places[b] for b in names]) for key, names in blobs.items()}
            )
        return list(placed.items())

    async def _find_stored_bodies(self, parent: str, bodies: Sequence[LooseBody]) -> dict[bytes, bytes]:
        keys, earlier = [body.key for body in bodies], dict[bytes, bytes]()
        with suppress(Corrupt, VersionRefused):  # the bodies are then stored again
            root = await load_node(self.repository, Root, parent)
            async for partition in self.reader.iter_partitions(root, keys[0][:-1], keys[-1]):
                earlier |= await self.reader.find(partition.runs, keys)
        reused = {body.key: row for body in bodies if (row := reuse_body(body, earlier.get(body.key, b"")))}
        usable = await self.blobs.filter_usable({pack_path(pack) for pack in count_pack_bytes(reused.items())})
        rows = [(key, row) for key, row in reused.items() if pack_path(row[:PACK_ID_BYTES]) in usable]
        _, errors = await self.reader.read_bodies(rows) if rows else ({}, {})  # a full backup inherits no damaged body
        damaged = await self.mark_damaged(errors.values())
        return {key: row for key, row in rows if pack_path(row[:PACK_ID_BYTES]) not in damaged}

    async def mark_damaged(self, errors: Iterable[Corrupt]) -> set[str]:
        return await self.blobs.mark_damaged(errors)

    async def _put(self, path: str, stored: bytes) -> None:
        written = await self.repository.store_sealed(path, stored)
        await self.repository.index.note_sizes({path: len(stored)})
        self.written_bytes += written


class RunBuilder:
    """Turns a stream of rows into runs, which it collects in `runs` with their totals. A later row wins.

    If the rows arrive sorted, the runs do not overlap. A failed call loses no row. Calls must not overlap.
    """

    def __init__(self, writer: TreeWriter, *, level: int = 0, page_bytes: int = 0, parents: Sequence[str] = ()) -> None:
        self.runs: list[tuple[Run, Totals]] = []
        self._writer, self._level, self._page_bytes, self._parents = writer, level, page_bytes, parents
        self._loose: dict[bytes, bytes] = {}
        self._loose_bytes = 0
        self._placed: dict[bytes, bytes] = {}

    async def add(self, rows: Iterable[Row]) -> None:
        for key, row in rows:
            self._loose[key] = row
            self._loose_bytes += len(key) + len(row) + _ROW_OVERHEAD_BYTES
            if self._loose_bytes >= BATCH_BYTES:
                await self._write(keep_bytes=RUN_BYTES * 3 // 2)

    async def finish(self) -> list[tuple[Run, Totals]]:
        """Writes the remaining rows, and returns all runs."""
        await self._write(keep_bytes=0)
        return self.runs

    async def _write(self, *, keep_bytes: int) -> None:
        if self._loose:
            self._placed.update(await self._writer.place(sorted(self._loose.items()), self._parents))
            self._loose, self._loose_bytes = {}, 0
        while (size := sum(map(size_of, self._placed.items()))) > keep_bytes:
            rows: Sequence[Row] = sorted(self._placed.items())
            if size > RUN_BYTES * 3 // 2:
                rows = next(cut_rows(rows, RUN_BYTES))
            run = await self._writer.write_run(rows, page_bytes=self._page_bytes)
            self.runs.append((replace(run, level=self._level), await asyncio.to_thread(measure_rows, rows)))
            for key, _ in rows:
                del self._placed[key]
