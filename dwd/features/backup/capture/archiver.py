"""Runs the worker that ships the changes of continuous policies, on the leader of the control group.

Each policy has its own task, so a slow target blocks no other.
"""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, replace

import structlog

from dwd.base.errors import DwError
from dwd.base.ids import CONTROL_GROUP, Stamp, stamp_ms
from dwd.base.units import DAY_MS
from dwd.features.backup.capture.blocked import is_blocked, start_prune
from dwd.features.backup.capture.policies import schedule_name
from dwd.features.backup.capture.policy_cursors import (
    ANY_MAP,
    RUN_KIND,
    TRACK_KIND,
    PolicyCursor,
    is_outdated,
    live_runs,
    policy_cursors,
)
from dwd.features.backup.capture.shipper import Shipper
from dwd.features.backup.catalogue.entries import Policy, policies
from dwd.features.backup.context import DrContext
from dwd.features.backup.repository.targets.port import is_full
from dwd.features.backup.schedules import schedules
from dwd.meta.core.control.state import Part
from dwd.runtime.worker import Progress

_log = structlog.get_logger("dwd.dr")

RETRY_SECONDS = 2.0
RUN_AGAIN_SECONDS = 60.0
AUTOMATIC_AGAIN_SECONDS = 3600.0
UNSCHEDULED_MS = DAY_MS
"""A policy without a schedule gets a backup so often, because only the archive before a backup can be pruned."""


@dataclass(slots=True)
class _PolicyTask:
    """The archiver's work in progress for one policy."""

    shipper: Shipper | None = None
    task: asyncio.Task[None] | None = None
    not_before: float = 0.0
    next_run: float = 0.0
    next_automatic_run: float = 0.0


class Archiver:
    """Gives each continuous policy that has a backup a turn every second."""

    name = "backup.archive"
    idle_seconds = 1.0

    def __init__(self, dr: DrContext) -> None:
        self._dr, self._cursors = dr, policy_cursors(dr)
        self._tasks: dict[str, _PolicyTask] = {}
        self._known: tuple[int, dict[str, tuple[Policy, PolicyCursor]]] = (-1, {})

    async def work(self) -> Progress:
        meta = self._dr.meta
        wanted = await self._wanted() if meta.leads(CONTROL_GROUP) and meta.view.has_records(TRACK_KIND) else {}
        for name in self._tasks.keys() - wanted:
            if task := self._tasks.pop(name).task:
                _ = task.cancel()
        for name, (policy, track) in wanted.items():
            state = self._tasks.setdefault(name, _PolicyTask())
            if (state.task is None or state.task.done()) and self._dr.clock.monotonic() >= state.not_before:
                state.task = self._dr.objects.tasks.spawn(self._turn(state, name, policy, track), name=self.name)
        return Progress.IDLE

    async def _wanted(self) -> dict[str, tuple[Policy, PolicyCursor]]:
        revision = self._dr.meta.view.revision({Part.RECORDS})
        if self._known[0] != revision:
            begun = {kept.name: kept.value async for kept in self._cursors.each() if kept.value.last}
            found = [kept async for kept in policies(self._dr).each() if kept.value.continuous]
            self._known = (
                revision,
                {kept.name: (kept.value, begun[kept.name]) for kept in found if kept.name in begun},
            )
        return self._known[1]

    async def _turn(self, state: _PolicyTask, name: str, policy: Policy, track: PolicyCursor) -> None:
        trouble, blocked, full = "", False, False
        try:
            if track.archive:
                await self._ship(state, name, policy, track)
                await self._start_automatic_run(state, name, track)
            else:
                await self._start_run(state, name)
        except DwError as error:
            trouble, state.not_before = error.message, self._dr.deadline(RETRY_SECONDS)
            full = is_full(error)
            blocked = is_blocked(error) or (track.archiver_blocked and error.code == "backup.pruning")
        if (trouble, blocked) != (track.trouble, track.archiver_blocked):
            if trouble:
                _log.warning("the archiver cannot ship", policy=name, reason=trouble)
            try:
                if full and not track.archiver_blocked:
                    await start_prune(self._dr, policy.repo)
                await self._cursors.update(
                    name, lambda old: replace(old or PolicyCursor(), trouble=trouble, archiver_blocked=blocked)
                )
            except DwError as error:
                _log.info("the archiver's state was not recorded", policy=name, reason=error.message)

    async def _ship(self, state: _PolicyTask, name: str, policy: Policy, track: PolicyCursor) -> None:
        if state.shipper is None or state.shipper.serves != (policy, track.archive):
            state.shipper, state.next_run = Shipper(self._dr, name, policy, track), 0.0
        last_backup = track.last.cut if track.last else Stamp(0)
        while await state.shipper.ship(last_backup, track.wanted) and self._known[1].get(name) == (policy, track):
            pass

    async def _start_automatic_run(self, state: _PolicyTask, name: str, track: PolicyCursor) -> None:
        """Starts a backup if the archive is long and no schedule ends it, or if it would not outlive a split."""
        dr, outdated = self._dr, is_outdated(self._dr, track.source)
        long = track.last is not None and stamp_ms(track.last.cut) + UNSCHEDULED_MS < dr.clock.unix_ms()
        due = outdated or (long and track.source.shard_map_epoch == ANY_MAP)
        if not due or dr.clock.monotonic() < state.next_automatic_run or live_runs(dr, name):
            return
        if outdated or await schedules(dr).find(schedule_name(name)) is None:
            arguments = {"policy": name, "automatic": "true"}
            await dr.jobs.start(RUN_KIND, arguments, asked_by="archiver", deadline=dr.deadline())
        state.next_automatic_run = dr.deadline(AUTOMATIC_AGAIN_SECONDS)

    async def _start_run(self, state: _PolicyTask, name: str) -> None:
        """Starts the backup with which a new archive begins."""
        dr = self._dr
        if dr.clock.monotonic() >= state.next_run and not live_runs(dr, name):
            kept = await self._cursors.find(name)  # a run may just have ended
            if kept is not None and not kept.value.archive:
                await dr.jobs.start(RUN_KIND, {"policy": name}, asked_by="archiver", deadline=dr.deadline())
                state.next_run = dr.deadline(RUN_AGAIN_SECONDS)
