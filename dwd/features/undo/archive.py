"""Reads every state that a continuous backup has of a bucket's keys since an undo's recovery point."""

import asyncio
from collections.abc import AsyncGenerator, Iterable, Iterator
from contextlib import suppress
from itertools import zip_longest

from dwd.base.errors import DwError
from dwd.base.ids import Stamp, stamp_from_unix_ms
from dwd.base.versions import NULL_VERSION, is_hidden_version
from dwd.features.backup.capture.flush import flush_policy
from dwd.features.backup.catalogue.entries import policies
from dwd.features.backup.core.saved import SavedChange
from dwd.features.backup.repository.archive import FOR_EVER, is_archive_pruned
from dwd.features.backup.repository.core.rows import Row, decode_row, decode_sort_key, sort_prefix
from dwd.features.backup.repository.core.segments import decode_segment
from dwd.features.backup.repository.core.values import Manifest
from dwd.features.backup.repository.salvage.files import SalvageRepository
from dwd.features.backup.repository.salvage.segments import iter_contents
from dwd.features.backup.repository.salvage.view import SalvageView
from dwd.features.backup.repository.spool import END, Spool
from dwd.features.backup.restore.sources import Sources
from dwd.features.undo.spec import UndoSpec

_NUMBER_BYTES = 8


class Archive:
    """Sorts archived changes on disk. A sort key has the inverted time of the write before its version ID."""

    def __init__(self, repository: SalvageRepository, spec: UndoSpec, start: Stamp) -> None:
        self._repository, self._spec, self._start = repository, spec, start
        self._spool = Spool(repository.scratch)
        self.is_complete = False
        """Whether it has every change from the start of the undo until it was opened."""
        self.damage: DwError | None = None
        """The error of the first segment that is missing or damaged."""

    async def add_changes(self, manifest: Manifest, until: Stamp) -> Stamp:
        """Reads the changes that follow a backup. Returns the time up to which none is missing, except by `damage`."""
        repository = self._repository
        if await is_archive_pruned(repository, manifest):
            return manifest.cut
        ends = []
        for start in manifest.positions:
            covered = manifest.cut
            async for loaded in iter_contents(repository, manifest, start, until):
                if isinstance(loaded, DwError):
                    self.damage = self.damage or loaded
                    continue
                segment, plain = loaded
                covered = max(covered, segment.watermark)
                packs, changes = await asyncio.to_thread(decode_segment, plain)
                if repository.config.format > 1:
                    repository.index.archived_packs.update(packs)
                await self._spool.put(self._select(changes))
            ends.append(covered)
        return min(ends, default=manifest.cut)

    async def iter_changes(self, prefix: str, after: str) -> AsyncGenerator[SavedChange]:
        """Yields the writes, and the deletions of null versions, by key and then newest first."""
        first = sort_prefix(self._spec.bucket, prefix)
        position = max(first, sort_prefix(self._spec.bucket, after) + b"\0\0" + END)
        while rows := await self._spool.read_batch(position, first + END):
            for position, row in rows:
                key, numbers = position[: -2 * _NUMBER_BYTES], position[-2 * _NUMBER_BYTES :]
                name, stamp = key + numbers[_NUMBER_BYTES:], Stamp(FOR_EVER - int.from_bytes(numbers[:_NUMBER_BYTES]))
                yield SavedChange(stamp=stamp, name=decode_sort_key(name), after=decode_row(name, row) if row else None)

    def _select(self, changes: Iterable[tuple[Stamp, Row]]) -> Iterator[tuple[int, Row]]:
        scope = sort_prefix(self._spec.bucket, self._spec.prefix)
        for stamp, (name, row) in changes:
            if stamp <= self._start or not name.startswith(scope):
                continue
            version = decode_sort_key(name).version
            if version == NULL_VERSION or (row and not is_hidden_version(version)):
                age = FOR_EVER - (decode_row(name, row).content.modified if row else stamp)
                yield stamp, (name[:-_NUMBER_BYTES] + age.to_bytes(_NUMBER_BYTES) + name[-_NUMBER_BYTES:], row)


async def open_archive(sources: Sources, repo: str, view: SalvageView, spec: UndoSpec) -> Archive:
    """Returns what the view's policy has archived since. Raises what reading the repository raises."""
    dr, base = sources.dr, view.manifest
    now = stamp_from_unix_ms(dr.clock.unix_ms() - 1)
    if (policy := await policies(dr).find(base.policy)) and policy.value.repo == repo:
        with suppress(DwError):  # the archive is then incomplete
            await flush_policy(dr, base.policy, policy.value)
    reader = await sources.reader(repo)
    manifests = [
        manifest
        for manifest in await reader.manifests(base.policy)
        if manifest.cut >= base.cut and manifest.scope.covers(spec.bucket, spec.prefix)
    ]
    archive, reached = Archive(reader.repository, spec, view.stamp), base.cut
    for manifest, following in zip_longest(manifests, manifests[1:]):
        end = await archive.add_changes(manifest, following.cut if following else FOR_EVER)
        if manifest.cut <= reached:
            reached = max(reached, end)
    archive.is_complete = reached >= now and archive.damage is None
    return archive
