"""Finalizes an upgrade automatically at its scheduled time, after the job that upgraded the nodes has ended.

Finalizing enables the data formats of the new release.
"""

from dataclasses import replace
from typing import Protocol

from dwd.base.errors import DwError
from dwd.base.ids import CONTROL_GROUP
from dwd.features.upgrade.abort import REASON_CHARACTERS_MAX
from dwd.features.upgrade.context import UpgradeContext
from dwd.features.upgrade.core.values import FINALIZE, UPGRADES, Upgrade
from dwd.meta.jobs.store import JobStore
from dwd.meta.records import RecordCopy
from dwd.runtime.worker import Progress

START_SECONDS = 180.0


class Copy(RecordCopy, Protocol):
    def has_records(self, kind: str) -> bool: ...


class PostUpgradeWorker:
    """The worker "upgrade.tend", which starts automatic finalization.

    It runs on every node, and reads the node's own replica of the control Raft group. It makes remote calls only if
    finalization is due and this node leads that group.
    """

    name = "upgrade.tend"
    idle_seconds = 5.0

    def __init__(self, context: UpgradeContext, *, copy: Copy, jobs: JobStore) -> None:
        self._context, self._store, self._copy, self._jobs = context, context.store, copy, jobs

    async def work(self) -> Progress:
        """Starts the finalize job if it is due and the upgrade's own job has ended."""
        if not self._copy.has_records(UPGRADES):
            return Progress.IDLE
        known = self._store.read_cached_history(self._copy)[-1]
        if self._is_due(known):
            upgrade = await self._store.require_newest()
            if not await self._context.live_job(upgrade.job) and self._is_due(upgrade):
                await self._finalize(upgrade)
        return Progress.IDLE

    def _is_due(self, upgrade: Upgrade) -> bool:
        due_ms = upgrade.finalize_unix_ms
        return (
            due_ms is not None and due_ms <= self._context.clock.unix_ms() and self._context.meta.leads(CONTROL_GROUP)
        )

    async def _finalize(self, upgrade: Upgrade) -> None:
        """Starts the finalize job. If the start is refused, the reason is stored and the worker tries again later.

        Once the job has started, the worker never starts another. If the job fails or is canceled, an operator decides
        what to do.
        """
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
