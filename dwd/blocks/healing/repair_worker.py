"""Heals what the walk found, most urgent first, over all shards led here; and makes durable what reads found wrong.

A failed repair is deferred with a reason and retried later. It never blocks others. Every attempt is in the repair log.
"""

from __future__ import annotations

import asyncio
from collections import Counter, deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

import structlog

from dwd.base.blocks import Owner
from dwd.base.clock import Clock
from dwd.base.errors import Conflict, DwError, NotFound
from dwd.base.ids import DeviceId, GroupId
from dwd.base.limits import BLOCK_COPY_SECONDS_MAX, CALL_SECONDS
from dwd.blocks.healing.core.needs import Cause, Urgency
from dwd.blocks.healing.heal_queue import HealQueue, Item
from dwd.blocks.healing.presence import without
from dwd.blocks.healing.repair import Repairer
from dwd.blocks.healing.repair_log import Entry, RepairLog, RepairState
from dwd.blocks.healing.repair_result import Outcome, RepairResult
from dwd.blocks.healing.walker import Walker
from dwd.blocks.reports import Reports
from dwd.meta.catalogue import BlockCatalogue
from dwd.meta.core.shard.rows import OwnedBlock
from dwd.runtime.observability import metrics
from dwd.runtime.observability.metrics import Audience
from dwd.runtime.tasks import Tasks
from dwd.runtime.worker import UNTIL_CHANGE, Progress

BATCH_SECONDS = BLOCK_COPY_SECONDS_MAX
BATCHES_MAX = 24
"""Beyond so many batches, only a target that has none gets one. So the work under way grows with the devices."""
TARGETS_MAX = 256
TARGET_BATCHES_MAX = 3
"""A target has the next batch at hand while one is read back and the rows of another are changed."""
TURN_SECONDS = 2.0
"""How long one piece of work goes on handing out batches. They outlast it, so a slow target holds up no other."""
RATE_SECONDS = 10.0
"""What a rate is told over."""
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
    """Of this node since it started."""

    blocks: int = 0
    read_bytes: int = 0
    written_bytes: int = 0
    failures: int = 0
    recent: deque[tuple[float, int]] = field(default_factory=lambda: deque(maxlen=RECENT_MAX))
    """When (monotonic seconds) the last ones were healed, and the bytes written for each."""
    untold: Counter[tuple[Cause, GroupId]] = field(default_factory=Counter)
    """Blocks that were made whole, until the history of events takes note of them."""

    def rate(self, now: float) -> tuple[float, float]:
        """Bytes and blocks a second, of late."""
        seen = [(at, size) for at, size in self.recent if now - at <= RATE_SECONDS]
        if not seen:
            return 0.0, 0.0
        span = RATE_SECONDS if len(self.recent) < RECENT_MAX else max(1.0, now - seen[0][0])
        return sum(size for _, size in seen) / span, len(seen) / span


class RepairWorker:
    """Worker "blocks.repair". It hands out batches and takes their accounts; `close` ends those under way."""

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
        """The target of each batch under way, and whether its blocks are exposed."""
        self.healed = Healed()

    async def work(self) -> Progress:
        """Keep every target busy until nothing is left or this turn is over."""
        until = self._clock.monotonic() + TURN_SECONDS
        while (left := until - self._clock.monotonic()) > 0:
            self._hand_out()
            if not self._batches:
                return Progress.IDLE
            done, _ = await asyncio.wait(self._batches, timeout=left, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                del self._batches[task]
                task.result()
        return Progress.BUSY

    async def close(self) -> None:
        await self._tasks.close()

    def _hand_out(self) -> None:
        """Begin batches up to the limits. Those of exposed blocks are counted apart, to wait for no paced ones."""
        while True:
            urgent = self._queue.exposed_wait()
            counts = Counter(target for target, exposed in self._batches.values() if exposed == urgent)
            per_target = TARGET_BATCHES_MAX if counts.total() < BATCHES_MAX else 1
            busy = {target for target, count in counts.items() if count >= per_target}
            items = self._queue.take(busy) if len(counts) < TARGETS_MAX else []
            if not items:
                return
            self._batches[self._tasks.spawn(self._heal(items), name="batch")] = (items[0].target, urgent)

    async def _heal(self, items: Sequence[Item]) -> None:
        began, retries = self._clock.monotonic(), self._queue.retries
        try:
            healed = await self._repair(items, began) if items[0].group in self._catalogue.groups() else []
        except DwError as error:
            healed = [(item.owned, RepairResult(outcome=Outcome.FAILED, error=error)) for item in items]
        finally:
            for item in items:
                self._queue.done(item)
        waiting = {item.block: item for item in items}
        for owned, account in healed:
            item = waiting.pop(owned.stored.block)
            if account.error is not None:
                self._failed(item, account.error, began)
            elif account.outcome is not Outcome.LATER:
                self._account(item, owned, account, began)
            else:
                _ = self._queue.offer(item)
            if self._queue.retries != retries:
                _ = self._queue.unpark(item.block)
        for block in waiting:  # deleted meanwhile, or another node's work now
            _ = self._queue.parked.pop(block, None)

    async def _repair(self, items: Sequence[Item], began: float) -> list[tuple[OwnedBlock, RepairResult]]:
        """Repair the blocks by their rows as they are now: those in the queue may be old."""
        group, urgent = items[0].group, items[0].urgency is Urgency.EXPOSED
        found = await self._catalogue.find(group, tuple(item.block for item in items), deadline=began + CALL_SECONDS)
        accounts = await self._repairer.repair(group, found.blocks, deadline=began + BATCH_SECONDS, urgent=urgent)
        return list(zip(found.blocks, accounts, strict=True))

    def _failed(self, item: Item, error: DwError, began: float) -> None:
        parked = self._queue.park(item, error.code, error.message)
        self.healed.failures += 1
        _REPAIRS.add(1, cause=item.cause.value, outcome=Outcome.FAILED.value)
        _log.warning("block repair failed", block=item.block.hex(), cause=item.cause.value, error=str(error))
        self._note(item, RepairResult(), began, RepairState.FAILED, f"{error.code}: {error.message}", parked.tries + 1)

    def _account(self, item: Item, owned: OwnedBlock, account: RepairResult, began: float) -> None:
        _REPAIRS.add(1, cause=item.cause.value, outcome=account.outcome.value)
        _READ.add(account.read_bytes)
        _WRITTEN.add(account.written_bytes)
        _SECONDS.record(self._clock.monotonic() - began)
        self.healed.read_bytes += account.read_bytes
        self.healed.written_bytes += account.written_bytes
        if account.outcome in {Outcome.WAITING, Outcome.BETTER}:
            parked = self._queue.park(item, "blocks.waiting", AWAY)
            if account.outcome is Outcome.WAITING:
                self._note(item, account, began, RepairState.PARKED, AWAY, parked.tries + 1)
                return
        else:
            _ = self._queue.parked.pop(item.block, None)
        if account.written or account.decoded:  # else somebody had healed it already
            self.healed.recent.append((self._clock.monotonic(), account.written_bytes))
            self.healed.blocks += account.outcome is Outcome.WHOLE
            self.healed.untold[item.cause, item.group] += account.outcome is Outcome.WHOLE
            self._note(item, account, began, RepairState.DONE, account.outcome.value, 0)
        if account.outcome is Outcome.WHOLE:
            self._walker.healed(item.group, owned)

    def _note(
        self, item: Item, account: RepairResult, began: float, state: RepairState, reason: str, tries: int
    ) -> None:
        now = self._clock.unix_ms()
        self._repair_log.note(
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
    """Worker "blocks.reports": makes what reads found wrong durable, by naming it missing in the block's row.

    The leader of the shard repairs it from there, wherever that is.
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
        waiting = deque(self._reports.take(self._page))
        while waiting:
            report = waiting.popleft()
            old, new = report.block, without(report.block, report.indexes)
            try:
                await self._catalogue.update_block(
                    self._group_of(report.owner), old, new, deadline=self._clock.monotonic() + CALL_SECONDS
                )
            except (NotFound, Conflict):
                continue
            except DwError:
                self._reports.put_back((report, *waiting))
                raise
        return Progress.BUSY if len(self._reports) else Progress.IDLE
