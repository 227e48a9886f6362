"""Writes backups, and the changes that are archived between backups, to a repository.

    writer = await open_writer(repository, cluster)
    for blob in await writer.blobs.find_missing(names):
        await writer.blobs.put(blob, data)
    draft = writer.draft(tree)            # "" for a base, `manifest.tree`, or what `save` returned before a crash
    await draft.add(versions)             # or draft.apply(changes)
    tree = await draft.save()             # a short path, which a job can save as its progress
    manifest = await writer.commit(tree, policy=..., ...)

A blob is the data of one block, and a pack is a file of many blobs. A tree is the list of all object versions in a
backup. A base is a full backup. A segment is a file of archived changes. Trees are written in format 2. A tree that an
earlier release saved in format 1, finished or not, is continued in format 2.

Invariant: a file is written only after all files that it references are durable.

Hazard: a prune must not run while a writer or an uncommitted tree is in use, because it could delete their files. Open
a new writer after each prune.
"""

import asyncio
import secrets
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace

from dwd.base.errors import Busy, InvalidArgument
from dwd.base.ids import Stamp, stamp_ms
from dwd.base.units import DAY_MS
from dwd.features.backup.core.saved import SavedChange, SavedVersion, Scope
from dwd.features.backup.repository.archive import is_void
from dwd.features.backup.repository.blobs import BlobWriter
from dwd.features.backup.repository.chain import Announce, append_manifest
from dwd.features.backup.repository.checkpoints import extend_log, join_logs, open_log
from dwd.features.backup.repository.compaction import Compactor
from dwd.features.backup.repository.core.keys import SALT_BYTES
from dwd.features.backup.repository.core.nodes import (
    LOG,
    ROOT,
    Log,
    LogEntry,
    Totals,
    earliest,
    merkle_root_of,
)
from dwd.features.backup.repository.core.pages import PAGE_BYTES
from dwd.features.backup.repository.core.rows import Row, encode_row, sort_key
from dwd.features.backup.repository.core.segments import (
    ControlEntry,
    Segment,
    archive_folder_path,
    control_folder,
    encode_segment,
    parse_archive_path,
)
from dwd.features.backup.repository.core.values import ArchiveEnd, Manifest, ShardPosition, numbered_path
from dwd.features.backup.repository.protection import check_files, lock_files
from dwd.features.backup.repository.repository import Repository
from dwd.features.backup.repository.spool import Spool
from dwd.features.backup.repository.tree_writer import RunBuilder, TreeWriter
from dwd.runtime.concurrency import for_each_concurrent

CALLS_AT_ONCE = 8
ANNOUNCED_PACKS_MAX = 2
"""The maximum number of packs that are passed directly to the `Announce` callback.

Longer lists are stored in a file in `partial/`, in a segment header's format, and that file is passed instead.
"""


async def open_writer(repository: Repository, cluster: str, *, refresh: bool = True, reload: bool = True) -> Writer:
    """Returns a writer. Raises SafetyRefused for a cluster that does not own the repository.

    Without `refresh`, the writer does not list the existing packs, so it may store a blob a second time. Continuous
    backup accepts that, because it opens a writer for every small batch of changes. Without `reload`, the
    configuration is not read again until a segment is written.
    """
    if reload or repository.config.owner != cluster:
        await repository.check_owner(cluster)
    await repository.upgrade_format()
    return Writer(repository, cluster, BlobWriter(repository, refresh=refresh))


class Writer:
    """Writes the files of one backup, or of one batch of archived changes.

    Many writers may work at once, on many nodes.
    """

    def __init__(self, repository: Repository, cluster: str, blobs: BlobWriter) -> None:
        self.repository = repository
        self.blobs = blobs
        self.trees = TreeWriter(repository, blobs)
        self.announce_manifest: Announce | None = None
        self._cluster = cluster
        self._generation = repository.config.generation
        self._sealed_bytes = 0
        self._controls: dict[tuple[str, int], Stamp] = {}

    @property
    def written_bytes(self) -> int:
        return self._sealed_bytes + self.blobs.written_bytes + self.trees.written_bytes

    def draft(self, tree: str = "", *, page_bytes: int = PAGE_BYTES) -> Draft:
        return Draft(self, tree, page_bytes)

    async def join(self, trees: Sequence[str]) -> str:
        """Combines saved trees, in any order, and returns the path of the result. An empty path is an empty tree.

        Raises InvalidArgument if the range from one tree's first key to its last overlaps that of another.
        """
        return await join_logs(self.trees, trees)

    async def commit(
        self,
        tree: str,
        *,
        policy: str,
        scope: Scope,
        hold: int,
        cut: Stamp,
        positions: Mapping[int, int],
        control: bytes,
        newest: int = 0,
        automatic: bool = False,
        archived: tuple[ArchiveEnd, ...] = (),
        gap: str = "",
    ) -> Manifest:
        """Completes a backup by writing the manifest for a saved tree. The call is idempotent.

        `positions` maps each stream of changes to the last changelog position that the tree includes. `newest` is a
        backup number that is known to have been written. That number is never reused, so that the loss of its manifest
        stays detectable.

        Raises Corrupt if a file is missing or marked as damaged.
        """
        _ = archive_folder_path(policy, hold)
        tree, totals, merkle_root = await self._finish_tree(tree, cut)
        await self.repository.check_owner(self._cluster)
        draft = Manifest(
            number=0,
            previous="",
            cluster=self._cluster,
            policy=policy,
            scope=scope,
            hold=hold,
            cut=cut,
            positions=tuple(
                ShardPosition(shard=shard, position=position) for shard, position in sorted(positions.items())
            ),
            tree=tree,
            control=await self.store("control", control),
            versions=totals.versions,
            object_bytes=totals.object_bytes,
            merkle_root=merkle_root,
            content_root=totals.content_root,
            locked_until_unix_ms=self._locked_until(cut),
            unsaved=totals.unsaved,
            automatic=automatic,
            archived=archived,
            gap=gap,
        )
        await self._apply_object_lock([self.repository.config.path, tree, draft.control], cut)
        manifest = await append_manifest(self.repository, draft, newest, self._prepare_manifest)
        await self._apply_object_lock([manifest.path], cut)
        return manifest

    async def write_segment(
        self, segment: Segment, changes: Sequence[SavedChange], announce: Announce | None = None
    ) -> None:
        """Writes the changes to the archive as one segment. The call is idempotent.

        The changes must be in changelog order, and their blobs must already have been added to `blobs`.
        """
        if segment.last < segment.after or (changes and segment.last == segment.after):
            raise InvalidArgument("repository.bad_segment", f"the positions in {segment.path} are not increasing")
        await self.blobs.flush()
        packs = await self.blobs.packs_of(_blobs_of(change.after for change in changes if change.after is not None))
        control = self._controls.get((segment.policy, segment.hold), Stamp(0))
        plain = await asyncio.to_thread(encode_segment, packs, control, changes)
        if announce and len(packs) > ANNOUNCED_PACKS_MAX:
            await announce(segment.path, (await self.store("partial", encode_segment(packs, control, ())),))
        elif announce and packs:
            await announce(segment.path, packs)
        await self._check_still_owner()
        for pack in packs if self.repository.config.generation != self._generation else ():
            if not await self.blobs.is_usable(pack):
                raise Busy("repository.pruned_meanwhile", f"{pack} was pruned in the meantime", hint="try again")
        await self._store_at(segment.path, plain)
        if await is_void(self.repository, segment):  # a late upload has taken the name
            salt = secrets.token_bytes(SALT_BYTES)
            sealed = await asyncio.to_thread(self.repository.key.seal, segment.path, plain, salt)
            await self.repository.overwrite(segment.path, sealed)
        await self._apply_object_lock(
            [segment.path, *packs], max([segment.watermark, *(change.stamp for change in changes)])
        )

    async def archive_control_state(self, policy: str, hold: int, stamp: Stamp, control: bytes) -> ControlEntry:
        """Archives the cluster-wide metadata, such as buckets and users, as of the timestamp `stamp`.

        Later segments reference this snapshot, so that its loss is detected.
        """
        previous = Stamp(0)
        async for file in self.repository.target.files(control_folder(policy, hold)):
            if isinstance(entry := parse_archive_path(file.path), ControlEntry) and entry.stamp < stamp:
                previous = entry.stamp
        await self._store_control(
            new := ControlEntry(policy=policy, hold=hold, stamp=stamp, previous=previous), control
        )
        return new

    async def archive_control_changes(
        self, base: ControlEntry, stamp: Stamp, changes: bytes, announce: Announce
    ) -> bool:
        """Works like `archive_control_state` for changes to a snapshot. Returns False if the target has lost that."""
        folder, previous, has_base = control_folder(base.policy, base.hold), base.stamp, False
        async for file in self.repository.target.files(folder, after=f"{folder}{base.stamp:016x}"):
            if isinstance(entry := parse_archive_path(file.path), ControlEntry) and entry.stamp < stamp:
                previous, has_base = entry.stamp, has_base or (entry == base and file.size > 0)
        if has_base:
            new = replace(base, stamp=stamp, previous=previous, base=base)
            await announce(new.path, (base.path,))
            await self._store_control(new, changes)
        return has_base

    async def _store_control(self, entry: ControlEntry, plain: bytes) -> None:
        await self._check_still_owner()
        await self._store_at(entry.path, plain)
        self._controls[entry.policy, entry.hold] = entry.stamp
        await self._apply_object_lock(entry.needed_paths, entry.stamp)

    async def store(self, folder: str, plain: bytes) -> str:
        """Writes a file that is named by its content and the configuration's generation, and returns its path."""
        generation = self.repository.config.generation
        named = plain if generation == 1 else generation.to_bytes(8) + plain
        path = f"{folder}/{await asyncio.to_thread(self.repository.key.name_of, named)}"
        await self._store_at(path, plain)
        return path

    async def _prepare_manifest(self, path: str, files: tuple[str, ...]) -> None:
        """Checks the owner after the number is chosen, so that a successor knows the highest number that can arrive."""
        if self.announce_manifest:
            await self.announce_manifest(path, files)
        await self._check_still_owner()

    async def _finish_tree(self, tree: str, cut: Stamp) -> tuple[str, Totals, str]:
        """Completes, checks and locks a tree. Returns its path, its totals and its Merkle root."""
        compactor, now = Compactor(self.trees), stamp_ms(cut)
        root = await compactor.drop_expired_rows(await compactor.settle(tree), now)
        root = await check_files(self.repository, root)
        if until := self._locked_until(cut):
            await self.repository.check_owner(self._cluster)
            until = await lock_files(self.repository, root, until)
        root = replace(
            root,
            cut_unix_ms=now,
            is_draft=False,
            origin="",
            locked_until_unix_ms=until,
            repacked_unix_ms=root.repacked_unix_ms or now,
        )
        path = await self.trees.write_node(root, ROOT)
        return path, root.totals, merkle_root_of(await self.repository.load(path))

    async def _store_at(self, path: str, plain: bytes) -> None:
        written = await self.repository.store(path, plain)
        self._sealed_bytes += written

    async def _check_still_owner(self) -> None:
        known, target = self.repository.config, self.repository.target
        if known.owner != self._cluster or await target.exists(numbered_path("config", known.generation + 1)):
            await self.repository.check_owner(self._cluster)

    def _locked_until(self, stamp: Stamp) -> int:
        days = self.repository.config.lock_days
        return stamp_ms(stamp) + days * DAY_MS if days else 0

    async def _apply_object_lock(self, paths: list[str], stamp: Stamp) -> None:
        if until := self._locked_until(stamp):
            await for_each_concurrent(
                paths, lambda path: self.repository.target.retain(path, until), at_once=CALLS_AT_ONCE
            )


class Draft:
    """A tree that is being edited. Changes wait in a temporary file until `save`, and need not be sorted by name.

    A `save` costs only what was added since the last one.
    """

    def __init__(self, writer: Writer, tree: str, page_bytes: int) -> None:
        self._writer = writer
        self._repository = writer.repository
        self._tree = tree
        self._page_bytes = page_bytes
        self._changes = Spool(self._repository.scratch)
        self._log: Log | None = None
        self._scanned: RunBuilder | None = None
        self._since_unix_ms = 0
        self._lock = asyncio.Lock()

    async def add(self, versions: Sequence[SavedVersion]) -> None:
        """Adds scanned versions. Any change in the same `save` overrides them."""
        rows = await asyncio.to_thread(lambda: [(sort_key(version.name), encode_row(version)) for version in versions])
        async with self._lock:
            self._scanned = self._scanned or await self._start_runs()
            await self._scanned.add(rows)

    async def apply(self, changes: Sequence[SavedChange]) -> None:
        """Adds changes. Changes to the same version must arrive in changelog order."""
        async with self._lock:
            self._note_stamps(change.stamp for change in changes)
            await self._changes.put(
                (change.stamp, (sort_key(change.name), encode_row(change.after))) for change in changes
            )

    async def apply_rows(self, rows: Sequence[tuple[Stamp, Row]]) -> None:
        """Adds changes that are already encoded as a segment's rows."""
        async with self._lock:
            self._note_stamps(stamp for stamp, _ in rows)
            await self._changes.put(rows)

    async def save(self) -> str:
        """Persists the writer's blobs and all pending changes, and returns the new tree's path."""
        async with self._lock:
            await self._writer.blobs.flush()
            scanned = await self._scanned.finish() if self._scanned else []
            changed, after = await self._start_runs(), b""
            while batch := await self._changes.read_batch(after):
                await changed.add(batch)
                after = batch[-1][0]
            entries = [LogEntry(run=run, totals=totals) for run, totals in scanned]
            entries += [LogEntry(run=run) for run, _ in await changed.finish()]
            if entries or not self._tree:
                log = extend_log(await self._open_log(), self._tree, entries, self._since_unix_ms)
                self._tree, self._log = await self._writer.trees.write_node(log, LOG), log
                self._scanned, self._changes = None, Spool(self._repository.scratch)
            return self._tree

    def _note_stamps(self, stamps: Iterable[Stamp]) -> None:
        self._since_unix_ms = earliest([self._since_unix_ms, stamp_ms(min(stamps, default=Stamp(0)))])

    async def _start_runs(self) -> RunBuilder:
        return RunBuilder(self._writer.trees, page_bytes=self._page_bytes, parents=(await self._open_log()).parents)

    async def _open_log(self) -> Log:
        self._log = self._log or await open_log(self._repository, self._tree)
        return self._log


def _blobs_of(versions: Iterable[SavedVersion]) -> set[bytes]:
    return {block.blob for version in versions for block in version.blocks}
