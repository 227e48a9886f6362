"""Collects the files that trees need, in a temporary database.

The trees are read one level at a time. A file that many of them share is therefore read once, and still knows its first
and last user. Rows need not be read: each run lists its packs.
"""

from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping, Sequence
from contextlib import suppress
from typing import Any, LiteralString, NamedTuple

from dwd.base.errors import Corrupt, DwError, VersionRefused
from dwd.base.json_form import from_json, to_json
from dwd.base.units import join_first_few
from dwd.features.backup.repository.core.nodes import BODIES, BRANCH, LOG, RUN, Branch, Log, Root, Run
from dwd.features.backup.repository.core.placed_rows import count_pack_bytes, locate_bodies, pack_id_of, pack_path
from dwd.features.backup.repository.core.rows import decode_sort_key, join_fields, split_fields
from dwd.features.backup.repository.core.values import Tree
from dwd.features.backup.repository.repository import Repository
from dwd.features.backup.repository.spool import ScratchDatabase
from dwd.features.backup.repository.targets.port import StoredFile
from dwd.features.backup.repository.tree_reader import READS_AT_ONCE, TreeReader, describe_keys, load_node, load_top
from dwd.runtime.concurrency import for_each_concurrent

BATCH = 500
LISTED_MIN, LISTED_FOR_EACH_FILE = 10_000, 500
"""A listing stops where asking for each file would have been cheaper."""
HIDES_PACKS = "hides_packs"
"""A field of errors: rows that can still be restored need packs that are not known."""
_TOP, _BRANCH, _RUN, _LEAF = range(4)
_SCHEMA = """
CREATE TABLE files (
    path TEXT PRIMARY KEY, level INT, first INT, last INT, used INT, detail BLOB, size INT, is_new INT) WITHOUT ROWID;
CREATE TABLE unread (level INT, path TEXT, PRIMARY KEY (level, path)) WITHOUT ROWID;
CREATE TRIGGER found AFTER INSERT ON files WHEN new.level < 3 BEGIN
    INSERT INTO unread VALUES (new.level, new.path);
END;
"""
_ADD = """
INSERT INTO files VALUES (?1, ?2, ?5, ?6, ?3, ?4, NULL, 1) ON CONFLICT DO UPDATE SET
    first = min(first, ?5), last = max(last, ?6), used = used + ?3, detail = iif(?6 > last, ?4, detail)
"""
_Child = tuple[str, int, int, bytes]
"""A file's path, its level, the bytes used in it, and a detail: a run's JSON, a key range, or the path of a user."""


class NeededFile(NamedTuple):
    """A file with its lowest and highest user. `used` counts a pack's needed bytes. `size` comes from a listing."""

    path: str
    first: int
    last: int
    used: int
    size: int | None


class TreeFiles:
    """A set of files. Each tree is added with a number, such as that of its backup, which is called its user."""

    def __init__(self, repository: Repository, tick: Callable[[], Awaitable[None]] | None = None) -> None:
        self._repository, self._tick = repository, tick
        self._reader = TreeReader(repository)
        self._database = ScratchDatabase(repository.scratch, _SCHEMA)

    async def add_paths(self, paths: Iterable[str], user: int = 0) -> None:
        """Adds files. If one is a saved tree of any kind, `expand` adds the files below it."""
        await self._add([(path, _TOP if path.startswith("trees/") else _LEAF, 0, b"") for path in paths], user, user)

    async def add_top(self, top: Root | Tree, user: int = 0, paths: Iterable[str] = ()) -> None:
        """Adds the files below a top that is already loaded, and the files at `paths` without reading them."""
        await self._add([*_list_children(top), *((path, _LEAF, 0, b"") for path in paths)], user, user)

    async def expand(
        self, on_damage: Callable[[DwError, NeededFile], None] | None = None, *, packs: bool = True
    ) -> None:
        """Adds all files below those added so far, or all but the packs. Without `on_damage`, damage is raised."""

        async def read(row: tuple[str, int, int, bytes]) -> None:
            path, first, last, detail = row
            try:
                children = await self._read_children(path, detail) if packs or not path.endswith(RUN) else []
            except (Corrupt, VersionRefused) as error:
                if on_damage is None:
                    raise
                on_damage(error, NeededFile(path, first, last, 0, None))
            else:
                await self._add(children, first, last)

        statement = """SELECT path, first, last, detail FROM unread JOIN files USING (path)
            WHERE unread.level = (SELECT min(level) FROM unread) ORDER BY unread.path LIMIT ?"""
        while rows := await self._execute(statement, [(8 * READS_AT_ONCE,)]):
            await for_each_concurrent(rows, read, at_once=READS_AT_ONCE)
            await self._execute("DELETE FROM unread WHERE level IN (0, 1, 2) AND path = ?", [row[:1] for row in rows])

    async def iter_batches(self, after: str = "", *, only_new: bool = False) -> AsyncIterator[list[NeededFile]]:
        """Yields the files in the order of their paths. `only_new` skips those that such a call has yielded before."""
        statement = "SELECT path, first, last, used, size FROM files WHERE path > ? AND is_new >= ? ORDER BY 1 LIMIT ?"
        while rows := await self._execute(statement, [(after, only_new, BATCH)]):
            after = rows[-1][0]
            yield [NeededFile(*row) for row in rows]
        if only_new:
            await self._execute("UPDATE files SET is_new = 0 WHERE is_new", [()])

    async def count(self, up_to: str = "~") -> int:
        """Returns the number of files whose paths are not above `up_to`."""
        return int((await self._execute("SELECT count(*) FROM files WHERE path <= ?", [(up_to,)]))[0][0])

    async def intersect(self, paths: Iterable[str]) -> set[str]:
        """Returns those of the paths that are in the set."""
        return {path for (path,) in await self._execute("SELECT path FROM files WHERE path = ?", [(p,) for p in paths])}

    async def list_sizes(self, folder: str) -> None:
        """Lists a folder to learn the files' sizes. It gives up early if nearly all files there are of other trees."""
        if not (count := await self.count(folder + "~") - await self.count(folder)):
            return
        left, rows = LISTED_MIN + LISTED_FOR_EACH_FILE * count, []
        async for file in self._repository.target.files(folder):
            rows.append(file)
            if len(rows) == BATCH:
                await self.note_sizes(rows)
                left, rows = left - BATCH, []
                if left <= 0:
                    break
        await self.note_sizes(rows)

    async def note_sizes(self, listed: Iterable[StoredFile]) -> None:
        """Records the sizes of those listed files that are in the set."""
        rows = [(file.path.encode(errors="replace").decode(), file.size) for file in listed]
        await self._execute("UPDATE files SET size = ?2 WHERE path = ?1", rows)

    async def find_run_sizes(self, paths: Iterable[str]) -> dict[str, int]:
        """Returns the sizes that these runs were written with."""
        statement = "SELECT path, detail FROM files WHERE path = ? AND detail != x''"
        rows = await self._execute(statement, [(path,) for path in paths])
        return {path: from_json(Run, detail).ends[-1] for path, detail in rows}

    async def find_used_bytes(self, packs: Iterable[str]) -> dict[str, int]:
        """Returns how many bytes of these packs all runs use together."""
        return dict(await self._execute("SELECT path, used FROM files WHERE path = ?", [(pack,) for pack in packs]))

    async def iter_body_ends(self) -> AsyncIterator[dict[str, int]]:
        """Reads the rows of the runs with bodies. For each batch, yields where its bodies end in each pack."""
        statement, after = "SELECT path, detail FROM files WHERE path > ? AND level = ? ORDER BY 1 LIMIT 1", ""
        while found := await self._execute(statement, [(after, _RUN)]):
            after, run = found[0][0], from_json(Run, found[0][1])
            with suppress(Corrupt, VersionRefused):  # whoever checks the run reports it
                if any(pack_path(pack).endswith(BODIES) for pack in await self._reader.list_packs(run)):
                    async for rows, _ in self._reader.merge_runs([run], b"", run.last):
                        yield dict(sorted((body.pack, body.offset + body.length) for body in locate_bodies(rows)))

    async def list_sparse_packs(self, dead_bytes_min: int, limit: int) -> list[NeededFile]:
        """Returns the listed packs that are less than half used, the emptiest first."""
        statement = """SELECT path, first, last, used, size FROM files
            WHERE used > 0 AND used < min(size / 2.0, size - ?) ORDER BY 1.0 * used / size LIMIT ?"""
        return [NeededFile(*row) for row in await self._execute(statement, [(dead_bytes_min, limit)])]

    async def describe_objects(self, path: str) -> str:
        """Names the objects that need a file, or some of them. Returns "" if they are not known."""
        for (detail,) in await self._execute("SELECT detail FROM files WHERE path = ? AND detail != x''", [(path,)]):
            if path.endswith(RUN):
                run = from_json(Run, detail)
                return describe_keys(run.first, run.last) if run.rows else ""
            if not path.startswith("packs/"):
                return describe_keys(*split_fields(detail))
            if not detail.endswith(RUN.encode()):
                return f"some of the {await self.describe_objects(detail.decode())}"
            with suppress(Corrupt, VersionRefused):
                return await self._name_objects_in_pack(path, detail.decode())
        return ""

    async def _name_objects_in_pack(self, pack: str, run_path: str) -> str:
        ((detail,),) = await self._execute("SELECT detail FROM files WHERE path = ?", [(run_path,)])
        run, pack_id, names = from_json(Run, detail), pack_id_of(pack), []
        async for rows, _ in self._reader.merge_runs([run], b"", run.last):
            users = (row for row in rows if pack_id[1:] in row[1] and pack_id in count_pack_bytes([row]))
            names += [str(decode_sort_key(key)) for key, _ in users]
        return f"objects such as {join_first_few(names)}" if names else ""

    async def _read_children(self, path: str, detail: bytes) -> list[_Child]:
        if path.endswith(RUN):
            packs = await self._list_packs(from_json(Run, detail))
            return [(pack_path(pack), _LEAF, used, path.encode()) for pack, used in packs.items()]
        if path.endswith(BRANCH):
            partitions = (await load_node(self._repository, Branch, path)).partitions
            return [_describe_run(run) for partition in partitions for run in (*partition.base, *partition.deltas)]
        if path.endswith(LOG):
            log = await load_node(self._repository, Log, path)
            return [*((tree, _TOP, 0, b"") for tree in log.previous), *(_describe_run(e.run) for e in log.entries)]
        return _list_children(await load_top(self._repository, path))

    async def _list_packs(self, run: Run) -> Mapping[bytes, int]:
        """Returns the bytes that a run uses in each pack. If its list of packs is damaged, its rows tell the same."""
        try:
            return await self._reader.list_packs(run)
        except Corrupt as error:
            if not run.rows:  # it lists the packs of intact pages in format 1
                error.fields[HIDES_PACKS] = True
                raise
            if not await self._repository.target.exists(run.path):
                raise
        packs = Counter[bytes]()
        try:
            async for rows, _ in self._reader.merge_runs([run], b"", run.last):
                packs.update(count_pack_bytes(rows))
        except Corrupt as error:
            error.fields[HIDES_PACKS] = True  # other pages may still be readable
            raise
        return packs

    async def _add(self, children: Sequence[_Child], first: int, last: int) -> None:
        if children:
            await self._execute(_ADD, ((*child, first, last) for child in children))

    async def _execute(self, statement: LiteralString, values: Iterable[Any]) -> list[Any]:
        if self._tick:
            await self._tick()
        return await self._database.run(lambda db: db.executemany(statement, values).fetchall())


def _list_children(top: Root | Tree) -> list[_Child]:
    if isinstance(top, Root):
        return [(link.path, _BRANCH, 0, join_fields([link.first, link.last])) for link in top.branches]
    pages = [(page.path, _LEAF, 0, join_fields([page.first, page.last])) for page in top.pages]
    packs = {pack: page.path for page in top.pages for pack in page.packs}
    return [*pages, *((pack, _LEAF, 0, page.encode()) for pack, page in packs.items())]


def _describe_run(run: Run) -> _Child:
    detail = to_json(run) if run.ends else join_fields([run.first, run.last])
    return run.path, _RUN if run.packs else _LEAF, 0, detail
