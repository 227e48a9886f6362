"""Runs the queued repairs, most urgent first. Also marks the fragments that reads found damaged as missing.

A failed repair is deferred with a reason and retried later, so it never blocks other repairs. Every attempt is recorded
in the repair log.
"""

import asyncio
from collections import Counter, deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

import structlog

from dwd.base.blocks import Owner
from dwd.base.clock import Clock
from dwd.base.errors import Conflict, DwError, NotFound
from dwd.base.ids import BlockId, DeviceId, GroupId
from dwd.base.limits import BLOCK_COPY_SECONDS_MAX, CALL_SECONDS
from dwd.blocks.healing.core.needs import Cause, Urgency
from dwd.blocks.healing.heal_queue import WAITING, HealQueue, Item
from dwd.blocks.healing.presence import mark_fragments_missing
from dwd.blocks.healing.repair import Repairer
from dwd.blocks.healing.repair_log import Entry, RepairLog, RepairState
from dwd.blocks.healing.repair_result import Outcome, RepairResult
from dwd.blocks.healing.walker import Walker
from dwd.blocks.reports import Reports
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.core.shard.rows import OwnedBlock
from dwd.runtime.concurrency import run_all
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import UNTIL_CHANGE, Progress

BATCH_SECONDS = BLOCK_COPY_SECONDS_MAX
BATCHES_MAX = 24
"""A soft limit on running batches.

At the limit, a target device gets a new batch only if it has none running. A cluster with more devices can thus still
repair more at once.
"""
TARGETS_MAX = 256
TARGET_BATCHES_MAX = 3
"""The maximum number of concurrent batches per target device.

One batch can be rebuilt while a second is verified and a third is committed.
"""
TURN_SECONDS = 2.0
"""How long one `work` call dispatches batches.

The batches keep running after the call returns, so a slow target device does not block other devices.
"""
RATE_SECONDS = 10.0
"""How long after the last repair the rate counts as zero."""
RATE_STEPS = 60
"""The seconds with repairs over which the rate is averaged. They span several pauses and many batches."""
RECENT_MAX = 4_096
AWAY = "devices are unavailable or full"

_REPAIRS = metrics.counter(
    "dwd.blocks.repairs",
    "Blocks repaired, by cause and outcome",
    "{block}",
    labels=("cause", "outcome"),
    needed_by=Audience.ON_CALL,
)
_READ = metrics.counter("dwd.blocks.repair.read", "Bytes read by repair", "By", needed_by=Audience.PLANNERS)
_WRITTEN = metrics.counter(
    "dwd.blocks.repair.written", "Fragment bytes written by repair", "By", needed_by=Audience.ON_CALL
)
_SECONDS = metrics.histogram("dwd.blocks.repair.duration", "Time to repair a block", "s", needed_by=Audience.ON_CALL)
_log = structlog.get_logger("dwd.blocks")


@dataclass(slots=True, kw_only=True)
class Healed:
    """This node's repair statistics since it started."""

    blocks: int = 0
    read_bytes: int = 0
    written_bytes: int = 0
    failures: int = 0
    recent: deque[tuple[float, int]] = field(default_factory=lambda: deque(maxlen=RECENT_MAX))
    """The monotonic time and bytes written of each recent repair."""
    untold: Counter[tuple[Cause, GroupId]] = field(default_factory=Counter)
    """The fully repaired blocks that are not yet reported in the cluster's event history, by cause and shard."""

    progress: deque[tuple[float, int, int]] = field(default_factory=lambda: deque(maxlen=RATE_STEPS))
    """For each second of the present run of repairs: when it began, and the bytes and blocks written in it."""

    def record(self, now: float, written_bytes: int) -> None:
        """Counts a repaired block toward the rate."""
        if self.recent and now - self.recent[-1][0] > RATE_SECONDS:
            self.progress.clear()
        self.recent.append((now, written_bytes))
        is_same_second = self.progress and now - self.progress[-1][0] < 1
        began, size, blocks = self.progress.pop() if is_same_second else (now, 0, 0)
        self.progress.append((began, size + written_bytes, blocks + 1))

    def rate(self, now: float) -> tuple[float, float]:
        """Returns the rate of the present run of repairs as (bytes per second, blocks per second), or zeros."""
        if not self.progress or now - self.recent[-1][0] > RATE_SECONDS:
            return 0.0, 0.0
        span = max(1.0, now - self.progress[0][0])
        return sum(step[1] for step in self.progress) / span, sum(step[2] for step in self.progress) / span


class RepairWorker:
    """Dispatches repair batches and records their results. `close` cancels the running ones."""

    name = "blocks.repair"
    idle_seconds = 5.0
    quiet_seconds = UNTIL_CHANGE

    def __init__(
        self,
        *,
        repairer: Repairer,
        catalogue: BlockCatalogue,
        queue: HealQueue,
        walker: Walker,
        ledger: RepairLog,
        clock: Clock,
    ) -> None:
        self._repairer, self._catalogue, self._queue = repairer, catalogue, queue
        self._walker, self._repair_log, self._clock = walker, ledger, clock
        self._tasks = Tasks(self.name, lambda _name, _error: None)  # `work` raises what a batch raised
        self._batches: dict[asyncio.Task[None], tuple[DeviceId | None, bool]] = {}
        """The target device of each running batch, and whether the batch is urgent."""
        self.healed = Healed()

    async def work(self) -> Progress:
        """Keeps starting repair batches for every target device, until no work is left or TURN_SECONDS have passed."""
        until = self._clock.monotonic() + TURN_SECONDS
        while (seconds_left := until - self._clock.monotonic()) > 0:
            self._start_batches()
            if not self._batches:
                return Progress.IDLE
            events = [*self._batches, self._queue.watch_next_enqueue()]
            _ = await asyncio.wait(events, timeout=seconds_left, return_when=asyncio.FIRST_COMPLETED)
            for task in [task for task in self._batches if task.done()]:
                del self._batches[task]
                task.result()
        return Progress.BUSY

    async def close(self) -> None:
        await self._tasks.close()

    def _start_batches(self) -> None:
        """Starts as many repair batches as the limits allow.

        Urgent batches are counted separately, so they never wait for throttled work.
        """
        while True:
            urgent = self._queue.has_exposed_blocks()
            counts = Counter(target for target, exposed in self._batches.values() if exposed == urgent)
            per_target = TARGET_BATCHES_MAX if counts.total() < BATCHES_MAX else 1
            busy = {target for target, count in counts.items() if count >= per_target}
            items = self._queue.take_across_shards(busy) if len(counts) < TARGETS_MAX else []
            if not items:
                return
            self._batches[self._tasks.spawn(self._run_batch(items), name="batch")] = (items[0].target, urgent)

    async def _run_batch(self, items: Sequence[Item]) -> None:
        """Repairs one batch of queued blocks, and records each block's result."""
        began, retries = self._clock.monotonic(), self._queue.retries
        try:
            healed = await self._repair(items, began)
        except DwError as error:
            healed = [(item.owned, RepairResult(outcome=Outcome.FAILED, error=error)) for item in items]
        finally:
            for item in items:
                self._queue.mark_done(item)
        waiting = {item.block: item for item in items}
        self._record_metrics(waiting, healed, began)
        whole: list[tuple[GroupId, OwnedBlock]] = []
        for owned, result in healed:
            item = waiting.pop(owned.stored.block)
            if result.error is not None:
                self._record_failure(item, result.error, began)
            elif result.outcome is not Outcome.LATER:
                self._record_result(item, result, began)
            else:
                _ = self._queue.try_enqueue(item)
            if result.outcome is Outcome.WHOLE:
                whole.append((item.group, owned))
            if self._queue.retries != retries:
                _ = self._queue.retry_deferred(item.block)
        self._walker.record_repairs(whole)
        for block in waiting:  # deleted meanwhile, or another node's work now
            _ = self._queue.parked.pop(block, None)

    async def _repair(self, items: Sequence[Item], began: float) -> list[tuple[OwnedBlock, RepairResult]]:
        """Reloads the blocks' metadata rows, since the queued copies may be stale, and repairs the blocks."""
        led, by_group = set(self._catalogue.groups()), dict[GroupId, list[Item]]()
        for item in items:
            if item.group in led:
                by_group.setdefault(item.group, []).append(item)
        failed: list[tuple[OwnedBlock, RepairResult]] = []

        async def reload(group: GroupId, queued: Sequence[Item]) -> list[tuple[GroupId, OwnedBlock]]:
            try:
                rows = await self._catalogue.find(group, tuple(i.block for i in queued), deadline=began + CALL_SECONDS)
            except DwError as error:
                failed.extend((item.owned, RepairResult(outcome=Outcome.FAILED, error=error)) for item in queued)
                return []
            return [(group, owned) for owned in rows.blocks]

        pages = await run_all([reload(*entry) for entry in by_group.items()])
        blocks = sorted((entry for page in pages for entry in page), key=lambda entry: entry[1].stored.block)
        rows, urgent, deadline = (
            [owned for _, owned in blocks],
            items[0].urgency is Urgency.EXPOSED,
            began + BATCH_SECONDS,
        )
        if not blocks:
            return failed
        if len(by_group) == 1:
            results = await self._repairer.repair(next(iter(by_group)), rows, deadline=deadline, urgent=urgent)
        else:
            results = await self._repairer.repair_across_shards(blocks, deadline=deadline, urgent=urgent)
        return [*zip(rows, results, strict=True), *failed]

    def _record_metrics(
        self, items: Mapping[BlockId, Item], healed: Sequence[tuple[OwnedBlock, RepairResult]], began: float
    ) -> None:
        ended = [
            (items[owned.stored.block].cause, result) for owned, result in healed if result.outcome is not Outcome.LATER
        ]
        for (cause, outcome), count in Counter((cause, result.outcome) for cause, result in ended).items():
            _REPAIRS.add(count, cause=cause.value, outcome=outcome.value)
        results, seconds = [result for _, result in ended if result.error is None], self._clock.monotonic() - began
        _READ.add(sum(result.read_bytes for result in results))
        _WRITTEN.add(sum(result.written_bytes for result in results))
        for _ in results:
            _SECONDS.record(seconds)

    def _record_failure(self, item: Item, error: DwError, began: float) -> None:
        deferred = self._queue.defer(item, error.code, error.message)
        self.healed.failures += 1
        _log.warning(
            "block repair failed",
            block=item.block.hex(),
            cause=item.cause.value,
            error=str(error),
            hint="see `dwctl heal status`",
        )
        self._log_repair(
            item, RepairResult(), began, RepairState.FAILED, f"{error.code}: {error.message}", deferred.tries + 1
        )

    def _record_result(self, item: Item, result: RepairResult, began: float) -> None:
        self.healed.read_bytes += result.read_bytes
        self.healed.written_bytes += result.written_bytes
        if result.outcome is Outcome.WITHHELD:  # the scan queues the block again when there is space
            _ = self._queue.parked.pop(item.block, None)
            return
        if result.outcome in {Outcome.WAITING, Outcome.BETTER}:
            deferred = self._queue.defer(item, WAITING, AWAY)
            if result.outcome is Outcome.WAITING:
                self._log_repair(item, result, began, RepairState.PARKED, AWAY, deferred.tries + 1)
                return
        else:
            _ = self._queue.parked.pop(item.block, None)
        if result.written or result.decoded:  # else somebody had healed it already
            self.healed.record(self._clock.monotonic(), result.written_bytes)
            self.healed.blocks += result.outcome is Outcome.WHOLE
            self.healed.untold[item.cause, item.group] += result.outcome is Outcome.WHOLE
            self._log_repair(item, result, began, RepairState.DONE, result.outcome.value, 0)

    def _log_repair(
        self, item: Item, account: RepairResult, began: float, state: RepairState, reason: str, tries: int
    ) -> None:
        now = self._clock.unix_ms()
        self._repair_log.record(
            Entry(
                at_ms=now,
                block=item.block,
                group=item.group,
                bucket=item.owned.bucket,
                key=item.owned.key,
                state=state,
                cause=item.cause.value,
                margin=item.margin,
                reason=reason,
                decoded=account.decoded,
                read=tuple(sorted(account.read)),
                written=tuple(sorted(account.written)),
                read_bytes=account.read_bytes,
                written_bytes=account.written_bytes,
                waited_ms=max(0, now - item.since_ms),
                took_ms=int((self._clock.monotonic() - began) * 1000),
                tries=tries,
            )
        )


class ReportWorker:
    """Takes the fragments that reads found damaged, and marks them as missing in their blocks' metadata rows.

    The leader of the metadata shard, which may be another node, then repairs them.
    """

    name = "blocks.reports"
    idle_seconds = 5.0
    quiet_seconds = UNTIL_CHANGE

    def __init__(
        self,
        *,
        reports: Reports,
        catalogue: BlockCatalogue,
        group_of: Callable[[Owner], GroupId],
        clock: Clock,
        page: int = 64,
    ) -> None:
        self._reports, self._catalogue, self._group_of = reports, catalogue, group_of
        self._clock, self._page = clock, page

    async def work(self) -> Progress:
        """Marks one page of reported fragments as missing in their blocks' metadata rows."""
        waiting = deque(self._reports.take(self._page))
        while waiting:
            report = waiting.popleft()
            old, new = report.block, mark_fragments_missing(report.block, report.indexes)
            try:
                await self._catalogue.update_block(
                    self._group_of(report.owner), old, new, deadline=self._clock.monotonic() + CALL_SECONDS
                )
            except NotFound, Conflict:
                continue
            except DwError:
                self._reports.put_back((report, *waiting))
                raise
        return Progress.BUSY if len(self._reports) else Progress.IDLE
