"""Takes one group to a version under a job's lease, a paced batch at a time.

It keeps nothing: where the group stands is in its ledger, so any runner goes on where another one died.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from dwd.base.clock import Clock
from dwd.base.errors import Conflict
from dwd.base.ids import GroupId
from dwd.base.limits import CALL_SECONDS
from dwd.features.upgrade.migrations.ports import MigratingMeta
from dwd.meta.core.command_versions import TOO_EARLY
from dwd.meta.core.migrations.commands import VERSION_ACTIVE, GetLedger, Ledger, MigrateRows
from dwd.meta.core.migrations.stepper import Stepper
from dwd.meta.core.versions import Versions
from dwd.meta.jobs.kinds import RunningJob
from dwd.runtime.pacing import TokenBucket

ROWS_PER_SECOND = 30_000
"""The pass that verifies takes a fifth of this pace."""
BATCH_ROWS = 250
"""A client's command waits for one batch at most. This many rows cost about as much as three small writes."""
BATCH_ROWS_MAX = 1_000
"""Where entries take long to commit, batches grow to keep the pace. Past this size the walk slows down instead."""
OVERLOADED_SECONDS = 0.2
"""An entry that takes longer has met an overloaded node. Clients come first then, so batches are small again."""
BATCHES_PER_SECOND_MIN = 10

Walked = Callable[[int], Awaitable[None]]
"""Is told how many rows a batch has walked. It is also called before each entry, so it has to check the lease."""


class Walker:
    """Its coroutine raises what asking and proposing raise, and what a migration earns."""

    def __init__(
        self, meta: MigratingMeta, clock: Clock, known: Versions, job: RunningJob, *, rows_per_second: int, by: str = ""
    ) -> None:
        self._meta, self._clock, self._known, self._job, self._by = meta, clock, known, job, by
        self._batch_rows = max(1, min(BATCH_ROWS, rows_per_second // BATCHES_PER_SECOND_MIN))
        self._rows_per_second = rows_per_second
        self._pace = TokenBucket(
            clock, rate=rows_per_second, burst=min(2 * BATCH_ROWS_MAX, 2 * rows_per_second / BATCHES_PER_SECOND_MIN)
        )

    async def take(self, group: GroupId, target: int, walked: Walked, *, version_only: bool = False) -> bool:
        """Returns whether there was anything to do. With `version_only` it leaves the walks of `target` for later."""
        stepper = Stepper(self._known, target, batch_rows=self._batch_rows, by=self._by)
        ledger, moved = await self._ledger(group), False
        while (command := stepper.next(ledger)) and not (version_only and ledger.version == target):
            moved = True
            if isinstance(command, MigrateRows):
                while seconds := self._pace.take(command.limit):
                    await self._job.wait(max(seconds, 0.001))
            await walked(0)
            sent = self._clock.monotonic()
            try:
                receipt = await self._meta.migrate(
                    group, command, active=ledger.version, deadline=self._soon(), fence=self._job.fence
                )
            except Conflict as error:  # the first two say that a worker, or an earlier try, has changed the version
                if error.code not in {VERSION_ACTIVE, TOO_EARLY} and not stepper.narrows(command, error):
                    raise Conflict(error.code, f"in group {group}, {error.message}", hint=error.hint) from error
            else:
                stepper.passed(self._rows_after(self._clock.monotonic() - sent))
                await walked(receipt.count)
                if receipt.more:
                    continue
            ledger = await self._ledger(group)
        return moved

    def _rows_after(self, seconds: float) -> int:
        """Returns the size of batches, after an entry that took so long."""
        if seconds > OVERLOADED_SECONDS:
            return self._batch_rows
        return max(self._batch_rows, min(BATCH_ROWS_MAX, int(self._rows_per_second * seconds)))

    async def _ledger(self, group: GroupId) -> Ledger:
        return await self._meta.read_group(group, GetLedger(), deadline=self._soon())

    def _soon(self) -> float:
        return self._clock.monotonic() + CALL_SECONDS
