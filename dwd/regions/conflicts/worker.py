"""The worker that carries out the strategies of buckets, for the shards that are led here.

It goes over the open records in rounds, a page of each bucket in turn. It keeps nothing that a new leader would miss.
While no shard changes and nothing is due, it asks nothing.
"""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Awaitable, Callable
from dataclasses import replace

from dwd.base import backoff
from dwd.base.errors import DwError, InvariantViolation
from dwd.base.ids import GroupId, LogIndex, Stamp
from dwd.base.regions import Federation, FederationConfig
from dwd.base.replication import Strategy
from dwd.meta.core.shard.replication.conflict_commands import ConflictsPage, CountConflicts, Keep
from dwd.objects.context import Context
from dwd.regions.conflicts.hook import Webhooks, merge_by
from dwd.regions.conflicts.resolution import OpenConflict, usual_suffix
from dwd.regions.conflicts.strategies import plan_for, resolver_region
from dwd.runtime.observability.metrics import Audience, gauge
from dwd.runtime.worker import Progress

LOOK_SECONDS = 1.0
STEP_SECONDS = 30.0
REST_MS_A_RECORD, REST_MS_MAX = 5, 300_000
"""Rounds are the rarer the more records are open, so that a full inbox does not load a busy shard."""
RETRY_MS_MIN, RETRY_MS_MAX = 2_000, 3_600_000
FAILED_MAX = 10_000
"""The pauses of so many records are remembered."""
_OUTRUN = frozenset({"geo.conflict_changed", "geo.no_such_conflict"})

OPEN = gauge(
    "dwd.conflicts.open", "Open conflicts in the shards that this node leads", "{conflict}", needed_by=Audience.OWNERS
)


class Resolver:
    """Implements `Worker`. `open_records` is what the last round counted.

    `require_confirmed` raises where the records may stem from old disks, and may have been decided since.
    """

    name = "conflicts.resolve"
    idle_seconds = LOOK_SECONDS

    def __init__(self, context: Context, webhooks: Webhooks, require_confirmed: Callable[[], Awaitable[None]]) -> None:
        self._require_confirmed = require_confirmed
        self._context = context
        self._meta, self._clock = context.meta, context.clock
        self._webhooks = webhooks
        self.open_records = 0
        self._round: deque[tuple[GroupId, ConflictsPage]] = deque()
        self._positions: dict[GroupId, LogIndex] = {}
        self._due_unix_ms = self._rested_unix_ms = 0.0
        self._failed: dict[tuple[str, str, Stamp], tuple[int, int]] = {}
        """The Unix ms of the next try, and the pause before it, of each record that failed."""
        self._trouble: DwError | None = None

    def control_changed(self) -> None:
        """Has all records checked again, since a strategy, a priority or the resolver region may have changed."""
        self._due_unix_ms = self._rested_unix_ms = 0.0
        self._failed.clear()

    async def work(self) -> Progress:
        """Raises a round's last failure at its end, so that it holds up no other bucket."""
        federation = self._meta.view.federation()
        if federation is None:
            return Progress.IDLE
        if not self._round:
            await self._begin_round()
        if self._round:
            await self._require_confirmed()
            try:
                await self._take_page(federation, *self._round.popleft())
            except InvariantViolation:
                raise
            except DwError as error:
                self._trouble, self._due_unix_ms = error, 0.0
        if self._round:
            return Progress.BUSY
        trouble, self._trouble = self._trouble, None
        if trouble is not None:
            raise trouble
        return Progress.IDLE

    async def _begin_round(self) -> None:
        led = {group: self._meta.position(group) for group in self._meta.shards() if self._meta.leads(group)}
        now = self._clock.unix_ms()
        resting = now < self._rested_unix_ms and led.keys() == self._positions.keys()
        if resting or (led == self._positions and now < self._due_unix_ms):
            return
        counts = {group: await self._meta.read_group(group, CountConflicts(), deadline=self._soon()) for group in led}
        found = [(group, one) for group, answer in counts.items() for one in answer.buckets]
        self._round.extend((group, ConflictsPage(bucket=one.bucket)) for group, one in found)
        self.open_records = sum(one.records for _, one in found)
        self._positions, self._due_unix_ms = led, math.inf
        self._rested_unix_ms = now + min(self.open_records * REST_MS_A_RECORD, REST_MS_MAX)

    async def _take_page(self, federation: Federation, group: GroupId, query: ConflictsPage) -> None:
        view, charter = self._meta.view, federation.charter
        row, settings = view.bucket(query.bucket), view.replication(query.bucket)
        if row is None or settings.strategy is Strategy.MANUAL or resolver_region(charter, settings) != federation.own:
            return
        page = await self._meta.read_group(group, query, deadline=self._soon())
        for record in page.records:
            outdated = view.federation() != federation or view.replication(row.name) != settings
            if outdated or not self._meta.leads(group):
                self._due_unix_ms = 0.0
                return
            plan = plan_for(record, settings, charter, row.versioning)
            if plan.keep is not None:
                who = f"strategy {settings.strategy}"
                case = OpenConflict(context=self._context, row=row, record=record, who=who, automatic=True)
                await self._try(case, plan.keep, plan.due_unix_ms, charter)
        if page.more:
            last = page.records[-1]
            self._round.append((group, replace(query, after_key=last.key, after_dot=last.loser.dot)))

    async def _try(self, case: OpenConflict, keep: Keep, due_unix_ms: int, charter: FederationConfig) -> None:
        """Raises what other records of the bucket would meet too, like a hook that is away."""
        name = (case.row.name, case.record.key, case.record.loser.dot)
        retry_unix_ms, pause_ms = self._failed.get(name, (0, 0))
        if max(due_unix_ms, retry_unix_ms) > self._clock.unix_ms():
            self._due_unix_ms = min(self._due_unix_ms, max(due_unix_ms, retry_unix_ms))
            return
        self._failed.pop(name, None)
        try:
            await self._carry_out(case, keep, charter)
        except InvariantViolation:
            raise
        except DwError as error:
            self._due_unix_ms = 0.0
            if error.code in _OUTRUN:
                return
            if len(self._failed) >= FAILED_MAX:
                del self._failed[next(iter(self._failed))]
            pause_ms = backoff.doubled(pause_ms, RETRY_MS_MIN, RETRY_MS_MAX)
            self._failed[name] = (self._clock.unix_ms() + pause_ms, pause_ms)
            if error.retryable:
                raise
            self._trouble = error

    async def _carry_out(self, case: OpenConflict, keep: Keep, charter: FederationConfig) -> None:
        if keep is Keep.MERGED:
            hook = self._meta.view.replication(case.row.name).hook
            await merge_by(self._webhooks, hook, case, charter, deadline=self._soon())
        elif keep is Keep.BOTH:
            await case.keep_both(usual_suffix(case.record, charter), deadline=self._soon())
        else:
            await case.keep_one(keep, deadline=self._soon())

    def _soon(self) -> float:
        return self._clock.monotonic() + STEP_SECONDS
