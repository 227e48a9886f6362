"""Finishes an upgrade after its job has ended: finalizes it on a timer, and switches the last node of a rollback."""

from __future__ import annotations

from dataclasses import replace
from typing import Protocol

import structlog

from dwd.base.errors import DwError, Unavailable
from dwd.base.ids import CONTROL_GROUP
from dwd.base.releases import Release
from dwd.features.upgrade.abort import REASON_CHARACTERS_MAX
from dwd.features.upgrade.context import UpgradeContext
from dwd.features.upgrade.core.values import FINALIZE, UPGRADES, Straggler, Upgrade
from dwd.meta.core.control.rows import NodeRow
from dwd.meta.jobs.store import JobStore
from dwd.meta.records import RecordCopy
from dwd.runtime.worker import Progress

START_SECONDS = 180.0
TRIES_MAX = 3
"""A hook may kill the calling daemon without switching anything, so the control group counts each try beforehand."""

_log = structlog.get_logger("dwd.upgrade")


class Copy(RecordCopy, Protocol):
    def has_records(self, kind: str) -> bool: ...


class PostUpgradeWorker:
    """Worker "upgrade.tend", on every node. It makes no calls unless the local control replica shows work."""

    name = "upgrade.tend"
    idle_seconds = 5.0

    def __init__(self, context: UpgradeContext, *, copy: Copy, jobs: JobStore) -> None:
        self._context, self._store, self._copy, self._jobs = context, context.store, copy, jobs

    async def work(self) -> Progress:
        if not self._copy.has_records(UPGRADES):
            return Progress.IDLE
        known = self._store.read_cached_history(self._copy)[-1]
        if self._is_due(known) or self._own(known):
            upgrade = await self._store.require_newest()
            if await self._context.live_job(upgrade.job):
                return Progress.IDLE
            if self._is_due(upgrade):
                await self._finalize(upgrade)
            elif straggler := self._own(upgrade):
                await self._roll_back(upgrade, straggler)
        return Progress.IDLE

    def _is_due(self, upgrade: Upgrade) -> bool:
        due_ms = upgrade.finalize_unix_ms
        return (
            due_ms is not None and due_ms <= self._context.clock.unix_ms() and self._context.meta.leads(CONTROL_GROUP)
        )

    def _own(self, upgrade: Upgrade) -> Straggler | None:
        straggler, row = upgrade.straggler, self._context.meta.view.topology().node(self._context.node)
        return straggler if straggler and row and straggler.node == row.name and not straggler.ordered else None

    async def _finalize(self, upgrade: Upgrade) -> None:
        """Tries to start the finalize job until its plan is accepted. If it fails or is cancelled, operators decide."""
        by, deadline = f"{upgrade.by} (auto-finalize)", self._context.clock.monotonic() + START_SECONDS
        try:
            job, _ = await self._jobs.start(FINALIZE, {}, asked_by=by, deadline=deadline)
        except DwError as error:
            why = error.message[:REASON_CHARACTERS_MAX]
            await self._store.change(upgrade.number, lambda old: replace(old, auto_finalize_refusal=why), fence=None)
            raise
        await self._store.change(
            upgrade.number, lambda old: replace(old, auto_finalize_job=job, auto_finalize_refusal=""), fence=None
        )

    async def _roll_back(self, upgrade: Upgrade, straggler: Straggler) -> None:
        """Switches this node back before recording it, so a crash repeats the switch and never skips it.

        The daemon may be stopped before it writes the record. If an operator later activates this release again, the
        supervisor reports a newer switch, and the old request is just cleared. A hook reports no switches, so it is
        called at most TRIES_MAX times.
        """
        switcher, row = (
            self._context.switcher(upgrade.order.method),
            self._context.meta.view.topology().node(self._context.node),
        )
        if row is None:
            return
        installation = await switcher.look(row)
        if installation is None and straggler.tries >= TRIES_MAX:
            _log.error(
                "the hook did not roll back this node, so it stays on its current release", tries=straggler.tries
            )
        elif installation is None or straggler.switched_unix_ms in {None, installation.switched_unix_ms}:
            _log.info("this node is the last to be rolled back", release=upgrade.source)
            if installation is None:
                await self._call_hook(upgrade, straggler, row)
            else:
                await switcher.switch(row, Release.parse(upgrade.source))
        await self._save_straggler(upgrade, replace(straggler, ordered=True))

    async def _call_hook(self, upgrade: Upgrade, straggler: Straggler, row: NodeRow) -> None:
        """Counts an attempt and calls the hook. The attempt is refunded if the hook requests a retry."""
        await self._save_straggler(upgrade, replace(straggler, tries=straggler.tries + 1))
        try:
            await self._context.switcher(upgrade.order.method).switch(row, Release.parse(upgrade.source))
        except Unavailable:
            await self._save_straggler(upgrade, straggler)
            raise

    async def _save_straggler(self, upgrade: Upgrade, straggler: Straggler) -> None:
        await self._store.change(upgrade.number, lambda old: replace(old, straggler=straggler), fence=None)
