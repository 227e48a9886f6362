"""Caches the opened backup of each unfinished restore on one node.

The cache has three users: restore jobs, client requests that need the backup, and checks of object locks.
"""

import asyncio
from collections.abc import Mapping
from functools import partial

from dwd.base.errors import DwError, NotFound
from dwd.base.ids import JobId
from dwd.base.units import MIB, UNIX_MS_MAX
from dwd.features.backup.catalogue.lookup import open_for_salvage, open_other_repos
from dwd.features.backup.context import DrContext
from dwd.features.backup.repository.archive import FOR_EVER
from dwd.features.backup.repository.salvage.reader import SalvageReader
from dwd.features.backup.repository.salvage.view import SalvageView
from dwd.features.backup.restore.attempts import RESTORES_MAX, list_open_restores
from dwd.features.backup.restore.core.spec import parse_spec
from dwd.features.backup.restore.history import Earlier, Restoration, list_incomplete_restores, read_restore_record
from dwd.features.backup.restore.planner import BEGIN
from dwd.features.backup.restore.source import Source, requested_view
from dwd.runtime.budget import ByteBudget

BLOCK_BYTES_MAX = 32 * MIB


class Sources:
    """A node's cache of restore sources. `budget` limits the blocks that restores hold in memory."""

    def __init__(self, dr: DrContext) -> None:
        self.dr = dr
        self.budget = ByteBudget(dr.clock, BLOCK_BYTES_MAX, name="blocks being restored")
        self._opened: dict[tuple[JobId, bool], asyncio.Task[Source | DwError]] = {}
        """The sources, keyed by job and by whether the job has already chosen its recovery point."""
        self._reopened: tuple[Restoration, Source] | None = None

    async def reader(self, repo: str) -> SalvageReader:
        """Opens a repository. The other attached ones make up for its damage."""
        return await self._open_reader(repo, UNIX_MS_MAX)

    async def get_source(self, job: JobId, arguments: Mapping[str, str]) -> Source:
        """Returns the job's source, opening it if needed. Opening continues even if the calling request gives up."""
        return await self._get_or_open(job, arguments, chosen=True)

    async def get_view(self, job: JobId, arguments: Mapping[str, str]) -> SalvageView:
        """Returns the backup state that the job restores, or would restore if it has not chosen a recovery point yet.

        Raises as `open` does.
        """
        return (await self.get_current_source(job, arguments)).view

    async def get_current_source(self, job: JobId, arguments: Mapping[str, str]) -> Source:
        """Returns the source of the state that `get_view` describes."""
        row = self.dr.meta.view.job(job)
        if row is None or row.is_finished or row.step_name != BEGIN:  # that step chooses anew if it is repeated
            try:
                return await self.get_source(job, arguments)
            except NotFound:
                if job in {entry.job for entry in list_incomplete_restores(self.dr)}:
                    raise  # no other state shows what it has lost
        return await self._get_or_open(job, arguments, chosen=False)

    async def open(self, record: Restoration, arguments: Mapping[str, str]) -> Source:
        """Opens the state that a restore chose. Raises what reading the repository raises."""
        spec = parse_spec(arguments)
        reader = await self.reader(spec.repo)
        view = await reader.view(await reader.manifest(record.backup), record.recovered)
        return Source(self.dr, spec, view, job=record.job, started=record.started, earlier=record.earlier)

    async def reopen(self, record: Restoration) -> Source:
        """Opens the input of a restore that has ended, as it was then. The last one stays open for the next call."""
        if self._reopened is None or self._reopened[0] != record:
            renamed = (entry.repo for entry in list_incomplete_restores(self.dr) if entry.job == record.job)
            reader = await self._open_reader(next(renamed, record.repo), record.ended_unix_ms)
            view = await reader.view(await reader.manifest(record.backup), record.recovered)
            spec = parse_spec(record.arguments)
            self._reopened = (
                record,
                Source(self.dr, spec, view, job=JobId(0), started=record.started, earlier=Earlier()),
            )
        return self._reopened[1]

    def forget_reopened(self) -> None:
        self._reopened = None

    def forget_ended(self) -> None:
        """Drops the cached sources of ended jobs, but keeps those of the latest unfinished and incomplete restores."""
        if self._opened:
            unfinished = sorted(attempt.job for attempt in list_open_restores(self.dr))[-RESTORES_MAX:]
            incomplete = [entry.job for entry in list_incomplete_restores(self.dr)][-RESTORES_MAX:]
            needed = {*unfinished, *incomplete, *(row.job for row in self.dr.meta.view.live_jobs())}
            self._opened = {key: task for key, task in self._opened.items() if key[0] in needed or not task.done()}

    def forget(self, job: JobId) -> None:
        self._opened = {key: task for key, task in self._opened.items() if key[0] != job}

    async def _open_reader(self, repo: str, attached_by_unix_ms: int) -> SalvageReader:
        others = partial(open_other_repos, self.dr, repo, attached_by_unix_ms)
        return SalvageReader(await open_for_salvage(self.dr, repo), others)

    async def _get_or_open(self, job: JobId, arguments: Mapping[str, str], *, chosen: bool) -> Source:
        if (job, chosen) not in self._opened:
            opening = self._open(job, arguments, chosen=chosen)
            self._opened[job, chosen] = self.dr.objects.tasks.spawn(opening, name="restore")
        result = await asyncio.shield(self._opened[job, chosen])
        if isinstance(result, DwError):
            raise result
        return result

    async def _open(self, job: JobId, arguments: Mapping[str, str], *, chosen: bool) -> Source | DwError:
        try:
            if not chosen:
                spec = parse_spec(arguments)
                view = await requested_view(await self.reader(spec.repo), spec)
                return Source(self.dr, spec, view, job=JobId(0), started=FOR_EVER, earlier=Earlier())
            source = await self.open(await read_restore_record(self.dr, job), arguments)
        except DwError as error:
            self._opened.pop((job, chosen), None)
            return error
        self._opened.pop((job, False), None)
        return source
