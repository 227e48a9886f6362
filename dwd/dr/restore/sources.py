"""Keeps the repositories of running restores open on one node, for their jobs and for reads that go through."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from contextlib import suppress

from dwd.base.errors import DwError, NotFound
from dwd.base.ids import JobId
from dwd.base.units import MIB
from dwd.dr.catalogue.opening import open_named
from dwd.dr.parts import DrParts
from dwd.dr.repository.reader import Reader
from dwd.dr.repository.view import View
from dwd.dr.restore.core.wish import parse_wish
from dwd.dr.restore.history import Restoration, record_of
from dwd.dr.restore.planning import BEGIN
from dwd.dr.restore.source import Source, wished_view
from dwd.runtime.budget import ByteBudget

BLOCK_BYTES_MAX = 32 * MIB
_GONE = frozenset({"backup.no_such_repo", "repository.pruned", "repository.not_covered"})


class Sources:
    """One a node. `budget` bounds the blocks that its restores hold in memory."""

    def __init__(self, parts: DrParts) -> None:
        self.parts = parts
        self.budget = ByteBudget(parts.clock, BLOCK_BYTES_MAX, name="blocks being restored")
        self._opened: dict[JobId, asyncio.Task[Source | DwError]] = {}
        self._choosing = asyncio.Lock()

    async def reader(self, repo: str) -> Reader:
        return Reader(await open_named(self.parts, repo))

    async def of(self, job: JobId, arguments: Mapping[str, str]) -> Source:
        """Returns the job's source. Opening may take longer than a request waits, and goes on without it."""
        opening = self._opened.get(job)
        if opening is None:
            opening = self._opened[job] = self.parts.objects.tasks.spawn(self._open(job, arguments), name="restore")
        found = await asyncio.shield(opening)
        if isinstance(found, DwError):
            raise found
        return found

    async def state(self, job: JobId, arguments: Mapping[str, str]) -> View | None:
        """Returns the state that a job chose, or else the one that it would choose. None: it cannot be restored."""
        row = self.parts.meta.view.job(job)
        if row is None or row.over or row.step_name != BEGIN:  # that step chooses anew if it is repeated
            with suppress(NotFound):
                return (await self.of(job, arguments)).view
        wish = parse_wish(arguments)
        try:
            async with self._choosing:
                return await wished_view(await self.reader(wish.repo), wish)
        except NotFound as error:
            if error.code not in _GONE:
                raise
        return None

    async def open(self, record: Restoration, arguments: Mapping[str, str]) -> Source:
        """Opens the state that a restore chose. Raises what reading the repository raises."""
        reader, wish = await self.reader(record.repo), parse_wish(arguments)
        view = await reader.view(await reader.manifest(record.backup), record.recovered)
        return Source(self.parts, wish, view, job=record.job, started=record.started, earlier=record.earlier)

    def forget_ended(self) -> None:
        """Lets go of the sources of jobs that are over."""
        live = {row.job for row in self.parts.meta.view.live_jobs()}
        self._opened = {job: opening for job, opening in self._opened.items() if job in live or not opening.done()}

    def forget(self, job: JobId) -> None:
        self._opened.pop(job, None)

    async def _open(self, job: JobId, arguments: Mapping[str, str]) -> Source | DwError:
        try:
            return await self.open(await record_of(self.parts, job), arguments)
        except DwError as error:
            self.forget(job)
            return error
