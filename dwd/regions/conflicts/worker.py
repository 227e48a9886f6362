"""Automatically resolves conflicts between regions' writes, in the metadata shards that this node leads.

A shard has a record for each unresolved conflict, and each bucket has a strategy for resolving them. The worker scans
these records in rounds, taking one page from each bucket in turn. It keeps no state that a new leader would need. It
queries the shards only if one has changed or a resolution is due.
"""

import math
from collections import deque
from collections.abc import Awaitable, Callable
from dataclasses import replace

from dwd.base import backoff
from dwd.base.crdt.resolutions import is_conditional
from dwd.base.errors import DwError, InvariantViolation
from dwd.base.ids import GroupId, LogIndex, Stamp
from dwd.base.regions import Federation, FederationConfig
from dwd.meta.core.shard.replication.conflict_commands import ConflictsPage, CountConflicts, Keep
from dwd.objects.context import Context
from dwd.regions.conflicts.hook import Webhooks, merge_with_hook
from dwd.regions.conflicts.resolution import OpenConflict, default_conflict_suffix
from dwd.regions.conflicts.strategies import plan_resolution, resolver_region
from dwd.runtime.observability.metrics import Audience, gauge
from dwd.runtime.worker import Progress

LOOK_SECONDS = 1.0
STEP_SECONDS = 30.0
REST_MS_A_RECORD, REST_MS_MAX = 5, 300_000
"""How much each open conflict adds to the pause between rounds, and the longest pause.

Pausing limits the load on a busy shard.
"""
RETRY_MS_MIN, RETRY_MS_MAX = 2_000, 3_600_000
FAILED_MAX = 10_000
"""The maximum number of conflicts for which a retry backoff is tracked after a failed resolution."""
_STALE_RECORD_CODES = frozenset({"geo.conflict_changed", "geo.no_such_conflict"})

OPEN = gauge(
    "dwd.conflicts.open", "Open conflicts in the shards that this node leads", "{conflict}", needed_by=Audience.OWNERS
)
CONDITIONAL = gauge(
    "dwd.conflicts.conditional",
    "Open conflicts in which a conditional write lost, in the shards that this node leads",
    "{conflict}",
    needed_by=Audience.ON_CALL,
)


class Resolver:
    """The worker that resolves conflicts. `open_records` is the number of open conflicts in its last round.

    `conditional_records` counts those whose loser is a conditional write. Only the resolving region counts them.

    The callback `require_confirmed` raises if this region may have restarted on rolled-back disks. Such disks may list
    conflicts that have already been resolved.
    """

    name = "conflicts.resolve"
    idle_seconds = LOOK_SECONDS

    def __init__(self, context: Context, webhooks: Webhooks, require_confirmed: Callable[[], Awaitable[None]]) -> None:
        self._require_confirmed = require_confirmed
        self._context = context
        self._meta, self._clock = context.meta, context.clock
        self._webhooks = webhooks
        self.open_records = self.conditional_records = 0
        self._conditional_in_round = 0
        self._round: deque[tuple[GroupId, ConflictsPage]] = deque()
        self._positions: dict[GroupId, LogIndex] = {}
        self._due_unix_ms = self._rested_unix_ms = 0.0
        self._failed: dict[tuple[str, str, Stamp], tuple[int, int]] = {}
        """For each conflict whose resolution failed, the next retry time (Unix ms) and the current backoff (ms)."""
        self._last_error: DwError | None = None

    def on_control_changed(self) -> None:
        """Schedules a full recheck, since a strategy, a priority or the resolver region may have changed."""
        self._due_unix_ms = self._rested_unix_ms = 0.0
        self._failed.clear()

    async def work(self) -> Progress:
        """Processes one page of conflict records.

        The last error of a round is raised only when the round ends, so a failing bucket does not block other buckets.
        """
        federation = self._meta.view.federation()
        if federation is None:
            return Progress.IDLE
        if not self._round:
            await self._begin_round()
        if self._round:
            await self._require_confirmed()
            try:
                await self._process_page(federation, *self._round.popleft())
            except InvariantViolation:
                raise
            except DwError as error:
                self._last_error, self._due_unix_ms = error, 0.0
        if self._round:
            return Progress.BUSY
        last_error, self._last_error = self._last_error, None
        if last_error is None or self._conditional_in_round > self.conditional_records:
            self.conditional_records = self._conditional_in_round
        if last_error is not None:
            raise last_error
        return Progress.IDLE

    async def _begin_round(self) -> None:
        led = {group: self._meta.position(group) for group in self._meta.shards() if self._meta.leads(group)}
        now = self._clock.unix_ms()
        resting = now < self._rested_unix_ms and led.keys() == self._positions.keys()
        if resting or (led == self._positions and now < self._due_unix_ms):
            return
        counts = {
            group: await self._meta.read_group(group, CountConflicts(), deadline=self._new_deadline()) for group in led
        }
        buckets = [(group, count) for group, answer in counts.items() for count in answer.buckets]
        self._round.extend((group, ConflictsPage(bucket=count.bucket)) for group, count in buckets)
        self.open_records = sum(count.records for _, count in buckets)
        self._positions, self._due_unix_ms, self._conditional_in_round = led, math.inf, 0
        self._rested_unix_ms = now + min(self.open_records * REST_MS_A_RECORD, REST_MS_MAX)

    async def _process_page(self, federation: Federation, group: GroupId, query: ConflictsPage) -> None:
        view, config = self._meta.view, federation.charter
        row, settings = view.bucket(query.bucket), view.replication(query.bucket)
        if row is None or resolver_region(config, settings) != federation.own:
            return
        page = await self._meta.read_group(group, query, deadline=self._new_deadline())
        self._conditional_in_round += sum(is_conditional(record.loser) for record in page.records)
        for record in page.records:
            outdated = view.federation() != federation or view.replication(row.name) != settings
            if outdated or not self._meta.leads(group):
                self._due_unix_ms = 0.0
                return
            plan = plan_resolution(record, settings, config, row.versioning)
            if plan.keep is not None:
                who = f"strategy {settings.strategy}"
                case = OpenConflict(context=self._context, row=row, record=record, who=who, automatic=True)
                await self._resolve_if_due(case, plan.keep, plan.due_unix_ms, config)
        if page.more:
            last = page.records[-1]
            self._round.append((group, replace(query, after_key=last.key, after_dot=last.loser.dot)))

    async def _resolve_if_due(self, case: OpenConflict, keep: Keep, due_unix_ms: int, config: FederationConfig) -> None:
        """Resolves a conflict if its resolution is due.

        Retryable errors are raised, because the bucket's other conflicts would fail in the same way.
        """
        name = (case.row.name, case.record.key, case.record.loser.dot)
        retry_unix_ms, pause_ms = self._failed.get(name, (0, 0))
        if max(due_unix_ms, retry_unix_ms) > self._clock.unix_ms():
            self._due_unix_ms = min(self._due_unix_ms, max(due_unix_ms, retry_unix_ms))
            return
        self._failed.pop(name, None)
        try:
            await self._apply_resolution(case, keep, config)
        except InvariantViolation:
            raise
        except DwError as error:
            self._due_unix_ms = 0.0
            if error.code in _STALE_RECORD_CODES:
                return
            if len(self._failed) >= FAILED_MAX:
                del self._failed[next(iter(self._failed))]
            pause_ms = backoff.double_pause(pause_ms, RETRY_MS_MIN, RETRY_MS_MAX)
            self._failed[name] = (self._clock.unix_ms() + pause_ms, pause_ms)
            if error.retryable:
                raise
            self._last_error = error

    async def _apply_resolution(self, case: OpenConflict, keep: Keep, config: FederationConfig) -> None:
        if keep is Keep.MERGED:
            hook = self._meta.view.replication(case.row.name).hook
            await merge_with_hook(self._webhooks, hook, case, config, deadline=self._new_deadline())
        elif keep is Keep.BOTH:
            await case.keep_both(default_conflict_suffix(case.record, config), deadline=self._new_deadline())
        else:
            await case.keep_one(keep, deadline=self._new_deadline())

    def _new_deadline(self) -> float:
        return self._clock.monotonic() + STEP_SECONDS
