"""Compares the files that backups need with the files in the repository's directory or bucket (the target).

Verification, pruning and export all start with this scan. A backup's archive is the changes that were copied
continuously after it, in files called segments.
"""

from collections.abc import AsyncIterator, Awaitable, Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import Any, LiteralString

from dwd.base.errors import Corrupt, DwError, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp
from dwd.base.units import counted
from dwd.features.backup.repository.archive import FOR_EVER, SEGMENTS_AT_ONCE, SegmentWalk, is_archive_pruned, is_void
from dwd.features.backup.repository.chain import REACHED, Chain, read_chain, read_end_markers, read_manifest_or_stub
from dwd.features.backup.repository.core.damage import make_damaged_error, make_missing_error, make_unlisted_error
from dwd.features.backup.repository.core.segments import (
    ControlEntry,
    Segment,
    archive_folder_path,
    control_folder,
    parse_archive_path,
    read_control_stamp,
    read_segment_packs,
    shard_folder,
)
from dwd.features.backup.repository.core.values import HOLD_COPY, Manifest, Tree, numbered_path, parse_path_number
from dwd.features.backup.repository.index_files import INDEX
from dwd.features.backup.repository.inventory import (
    add_backup_files,
    check_file,
    is_needed_after,
    list_archive_entries,
)
from dwd.features.backup.repository.repository import CONDEMNED, RESERVE, Repository
from dwd.features.backup.repository.sizes import SizeCheck
from dwd.features.backup.repository.spool import ScratchDatabase
from dwd.features.backup.repository.targets.s3 import S3Target
from dwd.features.backup.repository.tree_files import HIDES_PACKS, NeededFile, TreeFiles
from dwd.runtime.concurrency import for_each_concurrent

FINDINGS_MAX = 1_000
OBJECTS_NAMED_MAX = 100
"""Only this many findings name objects, because that takes requests."""
BATCH = 500
Tick = Callable[[], Awaitable[None]]
"""A callback that long work calls regularly. It may raise to abort the work."""
_ALWAYS_NEEDED = ("config/", "stubs/", "holds/", "locks/", "ended/")
_BESIDE_ARCHIVE = (*_ALWAYS_NEEDED, CONDEMNED, "manifests/", "trees/", "pages/", "control/", "packs/", "partial/")
_SCHEMA = "CREATE TABLE files (path TEXT PRIMARY KEY, first TEXT, last TEXT, size INT) WITHOUT ROWID"
_MARK = "INSERT INTO files VALUES (?1, ?2, ?3, NULL) ON CONFLICT DO UPDATE SET first = coalesce(first, ?2), last = ?3"


@frozen
class ScannedFile:
    """A file found by a repository scan. `users` names the first and the last backup that need it."""

    path: str
    size: int
    users: str

    def describe_damage(self, error: DwError) -> str:
        """Returns the error's message together with the backups that need this file."""
        return f"{error.message} (needed by {self.users})"


async def ignore_tick() -> None:
    """Does nothing. It is the `Tick` for callers that need no callback."""


def find_incomplete_backups(chain: Chain) -> list[str]:
    """Returns a finding for each policy whose newest backup lacks bytes that the cluster could not read."""
    newest = {manifest.policy: manifest for manifest in chain.manifests}.values()
    return [
        f"{manifest.id} is missing the data of {counted(manifest.unsaved, 'unreadable version', commas=True)}"
        for manifest in newest
        if manifest.unsaved
    ]


async def batches[A](items: AsyncIterator[A]) -> AsyncIterator[list[A]]:
    """Yields the items in lists of at most BATCH."""
    batch = []
    async for item in items:
        batch.append(item)
        if len(batch) == BATCH:
            yield batch
            batch = []
    if batch:
        yield batch


async def process_in_batches[A](items: Sequence[A], act: Callable[[A], Awaitable[None]], tick: Tick) -> None:
    """Calls `act` on a few items at a time, and `tick` before each batch."""
    for start in range(0, len(items), SEGMENTS_AT_ONCE):
        await tick()
        await for_each_concurrent(items[start : start + SEGMENTS_AT_ONCE], act, at_once=SEGMENTS_AT_ONCE)


class RepoScan:
    """One scan of a repository, which tracks files in a temporary database.

    `findings` maps the path of each missing or damaged file to a message.

    Call `mark` before `list_and_record_missing`. Writers store a file before they reference it, so the later listing
    includes every marked file. In the other order, a file that a concurrent backup adds would be reported as missing.
    """

    def __init__(self, repository: Repository, tick: Tick = ignore_tick) -> None:
        self.findings: dict[str, str] = {}
        self.blind = False
        """Whether the needed files are unknown, because of a faulty listing, a newer format or a lost list of packs."""
        self._repository, self._tick = repository, tick
        self._named: dict[tuple[str, int], int] = {}
        self._walked: set[int] = set()
        self._oldest: list[Manifest] = []
        self._newest = 0
        self._archive_listed = False
        self._marked: set[int] = set()
        self._trees = TreeFiles(repository, tick)
        self._database = ScratchDatabase(repository.scratch, _SCHEMA)

    async def scan_all(self, written: Mapping[int, str], shipped: Mapping[str, int] | None = None) -> Chain:
        """Scans the whole repository in its current state."""
        chain = await self.read_manifests(written)
        await self.mark(chain.manifests, shipped or {})
        await self.list_and_record_missing()
        return chain

    async def read_manifests(self, written: Mapping[int, str]) -> Chain:
        """Reads and checks the manifests. `written` maps backup numbers to the digests that the cluster recorded."""
        chain = await read_chain(self._repository, newest=max(written, default=0))
        self._newest = chain.newest
        for error in chain.damage:
            self._record_finding(error)
        for manifest in chain.manifests:
            if manifest.number in written:
                await self._tick()
                with self._recording_damage():
                    if (await read_manifest_or_stub(self._repository, manifest.path))[1] != written[manifest.number]:
                        raise make_damaged_error(manifest.path, "is not the manifest that this cluster wrote")
        return chain

    async def mark(
        self, manifests: Sequence[Manifest], shipped: Mapping[str, int], ending: Collection[int] = ()
    ) -> None:
        """Marks the files that the backups and their archives need. A second call reads only new files.

        The archives of the backups in `ending` are skipped. Other archives are reported as damaged if they end too
        early. The expected end comes from the manifests, from marker files, and from `shipped`, which maps each
        archive's folder to the last timestamp that the cluster wrote there.
        """
        archives: dict[str, list[Manifest]] = {}
        promised, marked = dict(shipped), await read_end_markers(self._repository)
        await self._mark_backups([manifest for manifest in manifests if manifest.number not in self._marked])
        for manifest in sorted(manifests, key=lambda backup: backup.cut):
            for end in filter(None, (*manifest.archived, marked.get(manifest.policy))):
                folder = archive_folder_path(manifest.policy, end.hold)
                promised[folder] = max(promised.get(folder, 0), end.stamp)
            if manifest.number not in ending and not await self._is_archive_pruned(manifest):
                archives.setdefault(archive_folder_path(manifest.policy, manifest.hold), []).append(manifest)
        self._oldest = [bases[0] for bases in archives.values()]
        for folder, bases in archives.items():
            while len(bases) > 1 and bases[0].number in self._walked:
                del bases[0]
            for base, until in zip(bases, [*(backup.cut for backup in bases[1:]), FOR_EVER], strict=True):
                await self._mark_segments(base, until, min(until, promised.get(folder, 0)))
            await self._mark_other_archive_files(bases)

    def would_need_segment(self, path: str) -> bool:
        """Returns whether a segment at `path` would belong to an archive that the last `mark` call kept."""
        entry = parse_archive_path(path)
        return entry is not None and any(is_needed_after(entry, base) for base in self._oldest)

    def would_list_manifest(self, path: str) -> bool:
        """Returns whether `path` is that of a manifest whose number was still free in the last `read_manifests`."""
        return path.startswith("manifests/") and parse_path_number(path) > self._newest

    async def mark_unfinished(self, files: Iterable[str]) -> None:
        """Marks the files of unfinished backups and archive uploads as needed. Call it after `list_and_record_missing`.

        Damage to these files is ignored, because their writers detect it themselves.
        """
        unfinished = TreeFiles(self._repository, self._tick)
        for path in files:
            paths = [path]
            if path.startswith("partial/"):
                with suppress(Corrupt):
                    paths += read_segment_packs(await self._repository.load(path))
            await unfinished.add_paths(paths)
        await unfinished.expand(_raise_if_too_new)
        statement = "UPDATE files SET first = ?2, last = ?2 WHERE path = ?1 AND first IS NULL"
        async for batch in unfinished.iter_batches():
            await self._execute_sql(statement, ((needed.path, "an unfinished backup") for needed in batch))

    async def list_archive(self) -> None:
        """Lists the `archive/` folder in advance, because it is the slowest part of `list_and_record_missing`.

        Files that are archived after this call never count as unused.
        """
        await self._list_folder("archive/")
        self._archive_listed = True

    async def list_and_record_missing(self) -> None:
        """Lists the target, and records each needed file that is missing."""
        target = self._repository.target
        if isinstance(target, S3Target):
            folders = ["", *_BESIDE_ARCHIVE, f"{CONDEMNED}packs/", "archive/", REACHED]
            for base in self._oldest:
                folders += (
                    f"archive/{base.policy}/",
                    f"{REACHED}{base.policy}/",
                    archive_folder_path(base.policy, base.hold),
                )
            await process_in_batches(sorted(set(folders)), target.require_visible, self._tick)
        for folder in _BESIDE_ARCHIVE if self._archive_listed else ("",):
            await self._list_folder(folder)
        async for file in self._select_files("size IS NULL" + " AND path NOT GLOB 'archive/*'" * self._archive_listed):
            error = make_unlisted_error(file.path) if await target.exists(file.path) else make_missing_error(file.path)
            self._record_finding(error, await self.describe_damage(file, error))

    async def compare_sizes(self) -> None:
        """Records each needed file that has the wrong size. Call it after `list_and_record_missing`."""
        sizes = SizeCheck(self._repository, self._trees, reads_rows=True, tick=self._tick)
        async for batch in batches(self.iter_needed_files()):
            files = {file.path: file for file in batch if not _is_read_by_scan(file.path)}
            for error in await sizes.find_damage({path: file.size for path, file in files.items()}):
                self._record_finding(error, await self.describe_damage(files[str(error.fields["file"])], error))

    async def describe_damage(self, file: ScannedFile, error: DwError) -> str:
        """Returns the error's message together with the backups and objects that need the file."""
        objects = await self._trees.describe_objects(file.path) if len(self.findings) < OBJECTS_NAMED_MAX else ""
        return file.describe_damage(error) + (f"; this affects {objects}" if objects else "")

    async def recheck_damaged_files(self) -> None:
        """Rereads the needed files that were marked as unusable, and reports those that are still damaged."""
        async for file in self.iter_unusable_files():
            await self.check(file)

    async def check(self, file: ScannedFile) -> None:
        """Reads and verifies a file, and adds it to `findings` if it is damaged."""
        await self._tick()
        try:
            await check_file(self._repository, file.path)
        except (Corrupt, VersionRefused) as error:
            self._record_finding(error, await self.describe_damage(file, error))

    async def is_needed(self, path: str) -> bool:
        """Returns whether a backup or an archive needs the file, whether it exists or not."""
        return bool(await self._execute_sql("SELECT 1 FROM files WHERE path = ? AND first NOT NULL", [(path,)]))

    async def find_needed_files(self, paths: Iterable[str]) -> list[ScannedFile]:
        """Returns those of the files that are needed and exist."""
        statement = "SELECT * FROM files WHERE path = ? AND first NOT NULL AND size NOT NULL"
        return [_build_scanned_file(*row) for row in await self._execute_sql(statement, [(path,) for path in paths])]

    def iter_needed_files(self, after: str = "") -> AsyncIterator[ScannedFile]:
        """Yields the needed files that exist, in order."""
        return self._select_files("first NOT NULL AND size NOT NULL", after)

    def iter_unusable_files(self) -> AsyncIterator[ScannedFile]:
        """Yields the needed files that are marked as damaged or due for deletion."""
        return self._select_files(f"first NOT NULL AND '{CONDEMNED}' || path IN (SELECT path FROM files)")

    def iter_unused_files(self) -> AsyncIterator[ScannedFile]:
        """Yields in order the files that nothing needs."""
        return self._select_files("first IS NULL")

    async def count_files(self, *, needed: bool) -> tuple[int, int]:
        """Returns the count and total bytes of the needed files, or of the unused files if `needed` is false."""
        rows = await self._execute_sql(
            "SELECT count(size), total(size) FROM files WHERE (first NOT NULL) = ?", [(needed,)]
        )
        return rows[0][0], int(rows[0][1])

    async def measure_unused_packs(self) -> float:
        """Returns the share of the listed packs that nothing needs."""
        statement = "SELECT total(first IS NULL) / max(1, count(*)) FROM files WHERE path GLOB 'packs/*'"
        return float((await self._execute_sql(statement, [()]))[0][0])

    async def _list_folder(self, folder: str) -> None:
        statement = "INSERT INTO files VALUES (?1, ?2, ?2, ?3) ON CONFLICT DO UPDATE SET size = ?3"
        async for files in batches(self._repository.target.files(folder)):
            rows = []
            for file in (
                entry for entry in files if entry.path != RESERVE and not entry.path.startswith((REACHED, INDEX))
            ):
                is_numbered = parse_path_number(file.path) or HOLD_COPY.fullmatch(file.path)
                user = "the repository" if file.path.startswith(_ALWAYS_NEEDED) and is_numbered else None
                rows.append((file.path.encode(errors="replace").decode(), user, file.size))
            await self._execute_sql(statement, rows)

    async def _is_archive_pruned(self, manifest: Manifest) -> bool:
        """Returns whether a prune has ended the archive that follows this backup.

        The marker file must authenticate, because anyone who can write to the target can create a file of that name.
        """
        with self._recording_damage():
            if await is_archive_pruned(self._repository, manifest):
                _ = await self._repository.load(numbered_path("ended", manifest.number))
                return True
        return False

    async def _mark_backups(self, manifests: Sequence[Manifest]) -> None:
        damage: list[tuple[DwError, NeededFile]] = []

        def note_damage(error: DwError, file: NeededFile) -> None:
            if len(damage) < FINDINGS_MAX or isinstance(error, VersionRefused) or error.fields.get(HIDES_PACKS):
                damage.append((error, file))

        for manifest in manifests:
            try:
                await add_backup_files(self._repository, self._trees, manifest)
            except (Corrupt, VersionRefused) as error:
                self._record_finding(error, f"{error.message} (needed by {manifest.id})")
                await self._trees.add_top(Tree(), manifest.number, [manifest.path, manifest.tree, manifest.control])
        await self._trees.expand(note_damage)
        async for batch in self._trees.iter_batches(only_new=True):
            await self._execute_sql(_MARK, ((file.path, f"b{file.first}", f"b{file.last}") for file in batch))
        self._marked.update(manifest.number for manifest in manifests)
        for failure, file in damage:
            users = _describe_users(f"b{file.first}", f"b{file.last}")
            scanned = ScannedFile(path=file.path, size=0, users=users)
            self._record_finding(failure, await self.describe_damage(scanned, failure))

    async def _mark_segments(self, base: Manifest, until: Stamp, promised: int) -> None:
        user, whole = f"the archive after {base.id}", True
        for start in base.positions:
            walk = SegmentWalk(self._repository, base, start)
            async for segments in batches(walk.segments(until)):
                await self._mark_files_needed_by(segments, user)
            whole &= walk.covered >= until
            if walk.hole is not None or walk.covered < promised:
                hole = walk.hole or make_missing_error(
                    f"{shard_folder(base.policy, base.hold, start.shard)}{promised:016x}-*"
                )
                self._record_finding(hole, f"{hole.message} (needed by {user})")
        if whole:
            self._walked.add(base.number)

    async def _mark_other_archive_files(self, bases: Sequence[Manifest]) -> None:
        """Marks the remaining files of an archive as needed.

        These are the snapshots of cluster-wide metadata (the control state), and segments that overlap others or follow
        a gap.
        """
        oldest = bases[0]
        archive, seen = (oldest.policy, oldest.hold), oldest.cut
        starts = {shard_folder(*archive, head.shard): head.position for base in bases[::-1] for head in base.positions}
        control = control_folder(*archive)
        for folder, start in (*starts.items(), (control, oldest.cut)):  # control is last, because segments name it
            async for listed in batches(list_archive_entries(self._repository, folder, after=f"{folder}{start:016x}")):
                entries = [
                    file
                    for file in listed
                    if is_needed_after(file, oldest)
                    and not (isinstance(file, Segment) and await is_void(self._repository, file, oldest))
                ]
                await self._mark_files_needed_by(entries, f"the archive of {oldest.policy}")
                for entry in entries:
                    if isinstance(entry, ControlEntry):
                        if entry.previous > seen:
                            self._record_finding(make_missing_error(f"{control}{entry.previous:016x}-*"))
                        seen = entry.stamp
        if (named := self._named.get(archive, 0)) > seen:
            self._record_finding(make_missing_error(f"{control}{named:016x}-*"))

    async def _mark_files_needed_by(self, needers: Sequence[Segment | ControlEntry], user: str) -> None:
        parameters = [(source.path,) for source in needers]
        known = {
            path
            for (path,) in await self._execute_sql(
                "SELECT path FROM files WHERE path = ? AND first NOT NULL", parameters
            )
        }
        paths: set[str] = set()

        async def read(what: Segment | ControlEntry) -> None:
            paths.add(what.path)
            try:
                paths.update(await self._list_segment_files(what) if isinstance(what, Segment) else what.needed_paths)
            except (Corrupt, VersionRefused) as error:
                self._record_finding(error, f"{error.message} (needed by {user})")

        await process_in_batches([source for source in needers if source.path not in known], read, self._tick)
        await self._execute_sql(_MARK, ((path, user, user) for path in paths))

    async def _list_segment_files(self, segment: Segment) -> list[str]:
        """Returns the files that a segment needs, and remembers which control state snapshot it references."""
        plain, archive = await self._repository.load(segment.path), (segment.policy, segment.hold)
        self._named[archive] = max(self._named.get(archive, 0), read_control_stamp(plain))
        return [*read_segment_packs(plain), segment.path]

    async def _select_files(self, condition: LiteralString, after: str = "") -> AsyncIterator[ScannedFile]:
        statement = f"SELECT * FROM files WHERE path > ? AND {condition} ORDER BY path LIMIT ?"
        while rows := await self._execute_sql(statement, [(after, BATCH)]):
            after = rows[-1][0]
            for row in rows:
                yield _build_scanned_file(*row)

    async def _execute_sql(self, statement: LiteralString, values: Iterable[Any]) -> list[Any]:
        await self._tick()
        return await self._database.run(lambda db: db.executemany(statement, values).fetchall())

    @contextmanager
    def _recording_damage(self) -> Iterator[None]:
        try:
            yield
        except (Corrupt, VersionRefused) as error:
            self._record_finding(error)

    def _record_finding(self, error: DwError, line: str = "") -> None:
        self.blind |= isinstance(error, VersionRefused) or error.code == "repository.unlisted"
        self.blind |= bool(error.fields.get(HIDES_PACKS))
        if len(self.findings) < FINDINGS_MAX:
            self.findings.setdefault(str(error.fields.get("file", "")), line or error.message)


def _build_scanned_file(path: str, first: str | None, last: str | None, size: int | None) -> ScannedFile:
    return ScannedFile(path=path, size=size or 0, users=_describe_users(first or "", last or ""))


def _is_read_by_scan(path: str) -> bool:
    return path.startswith(("manifests/", "stubs/", "trees/")) or isinstance(parse_archive_path(path), Segment)


def _describe_users(first: str, last: str) -> str:
    return first if first == last else f"{first} to {last}"


def _raise_if_too_new(error: DwError, _file: NeededFile) -> None:
    if isinstance(error, VersionRefused):
        raise error
