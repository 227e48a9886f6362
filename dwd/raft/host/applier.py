"""Applies committed entries to one Raft group's state machine, on a dedicated work queue.

Entries committed during a batch join the next batch. Database checkpoints and snapshot installs use the same queue, so
they never run concurrently with a batch.

If nothing waits for the results, as on a follower without reads, a batch starts at most every GATHER_SECONDS. One
transaction then covers several commits, which leaves the CPU to the log writes that the leader waits for. Entries that
the state machine expects to be costly are not delayed, because the next read would wait for all of them.

Invariant: entries are applied once each, in order. Results are reported in that order on the event loop.
"""

import asyncio
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path

import structlog

from dwd.base.clock import Clock
from dwd.base.errors import Busy, InvariantViolation, NoSpace
from dwd.base.ids import CONTROL_GROUP, GroupId, LogIndex
from dwd.raft.core.types import Entry, SnapshotMeta
from dwd.raft.host.open_machines import OpenMachines
from dwd.raft.ports import CostlyEntries, StateMachine
from dwd.raft.telemetry import APPLY_BATCH, APPLY_SECONDS, COMMITS
from dwd.runtime import changes
from dwd.runtime.serial import Lane

SPACE_RETRY_SECONDS = 0.5
GATHER_SECONDS = 0.1
CONTROL_GATHER_SECONDS = 0.02
"""The batching delay of the control group, which is the Raft group for cluster-wide state.

Nodes usually read that state directly from their own replica. Unlike a linearizable read, such a read does not end the
delay early. The delay is shorter than GATHER_SECONDS to keep these reads fresh.
"""
GATHER_ENTRIES = 128
"""A batch starts without delay once this many entries are queued."""

_log = structlog.get_logger("dwd.raft")


class Applier:
    """Applies entries in batches, and calls `on_applied` and `on_failed` on the event loop.

    A batch that lacks disk space is retried at once in smaller parts. If a single entry does not fit, or a resource
    such as file descriptors runs out, it is retried after a pause, and `refusal` holds the error meanwhile.
    """

    def __init__(
        self,
        group: GroupId,
        machine: StateMachine,
        lane: Lane,
        *,
        open_machines: OpenMachines,
        applied: LogIndex,
        entries_max: int,
        bytes_max: int,
        clock: Clock,
        on_applied: Callable[[Sequence[Entry], Sequence[object]], None],
        on_failed: Callable[[BaseException], None],
    ) -> None:
        self.machine = machine
        self.applied = applied
        self.refusal: NoSpace | Busy | None = None
        self.refused_at = float("-inf")
        """When the current series of failed attempts began (see `refusal`), in monotonic seconds."""
        self._halted = machine.quarantined() is not None
        """Whether applying is suspended.

        If the state is quarantined (no longer trusted), entries stay queued until a snapshot replaces it.
        """
        self._is_costly = machine.expects_costly_entries if isinstance(machine, CostlyEntries) else None
        self._group = group
        self._lane = lane
        self._open_machines = open_machines
        open_machines.mark_used(self)
        self._entries_max = entries_max
        self._batch_limit = entries_max
        """The most entries in the next batch. It shrinks when the disk lacks space for a batch, and then recovers."""
        self._bytes_max = bytes_max
        self._clock = clock
        self._on_applied = on_applied
        self._on_failed = on_failed
        self._loop = asyncio.get_running_loop()
        self._queue: deque[Entry] = deque()
        self._running = False
        self._installing = False
        self._pausing = False
        self._closed = False
        self._soon = False
        self._gather_seconds = CONTROL_GATHER_SECONDS if group == CONTROL_GROUP else GATHER_SECONDS
        self._batch_began = float("-inf")
        self._gathering: asyncio.TimerHandle | None = None

    def add(self, entries: Sequence[Entry], *, soon: bool = True) -> None:
        """Queues `entries`. `soon` skips the batching delay because a caller is waiting."""
        self._queue.extend(entries)
        self._soon = self._soon or soon
        self._schedule_batch()

    def apply_now(self) -> None:
        """Applies the queued entries without the batching delay."""
        self._soon = True
        self._schedule_batch()

    async def run[T](self, work: Callable[[], T]) -> T:
        """Runs `work` on the machine's work queue, after the batch that is being applied."""
        self._open_machines.mark_used(self)
        return await self._lane.submit(work)

    async def install(self, source: Path, meta: SnapshotMeta) -> None:
        """Replaces the machine's state with a snapshot, and skips the queued entries that it covers."""
        self._installing = True
        try:
            await self.run(partial(self.machine.install_snapshot, source, meta))
        finally:
            self._installing = False
        while self._queue and self._queue[0].index <= meta.index:
            self._queue.popleft()
        self.applied = max(self.applied, meta.index)
        changes.notify()
        self.resume()

    def halt(self) -> None:
        """Stops applying after the current batch, until `resume` is called or a snapshot is installed."""
        self._halted = True

    def resume(self) -> None:
        self._halted = False
        self._start_batch()

    def rest(self) -> None:
        """Closes the state machine's files in the background. The next use reopens them."""
        if not self._closed:
            self._open_machines.mark_closed(self)
            self._lane.submit(self.machine.rest).add_done_callback(self._on_files_closed)

    def close(self) -> None:
        """Stops applying, and closes the machine once its work queue is idle. It does not wait."""
        self._closed = True
        self._open_machines.mark_closed(self)
        self._queue.clear()
        if self._gathering is not None:
            self._gathering.cancel()
        self._lane.close(self.machine.close)

    async def wait_closed(self) -> None:
        """Waits until `close` has finished closing the machine."""
        await self._lane.closed()

    def _schedule_batch(self) -> None:
        """Starts a batch now, or after the batching delay."""
        if self._soon or len(self._queue) >= GATHER_ENTRIES or (self._is_costly and self._is_costly()):
            self._start_batch()
        elif self._queue and self._gathering is None:
            wait = self._batch_began + self._gather_seconds - self._clock.monotonic()
            if wait <= 0:
                self._start_batch()
            else:
                self._gathering = self._loop.call_later(wait, self._on_delay_elapsed)

    def _on_delay_elapsed(self) -> None:
        self._gathering = None
        self._start_batch()

    def _start_batch(self) -> None:
        if self._halted or self._running or self._installing or self._closed or self._pausing or not self._queue:
            return
        batch = self._pop_batch()
        self._open_machines.mark_used(self)
        self._running = True
        self._soon = self._soon and bool(self._queue)
        self._batch_began = self._clock.monotonic()
        future = self._lane.submit(partial(self._apply, batch))
        future.add_done_callback(partial(self._finish_batch, batch))

    def _pop_batch(self) -> list[Entry]:
        queue, batch, size = self._queue, list[Entry](), 0
        while queue and len(batch) < self._batch_limit and size < self._bytes_max:
            entry = queue.popleft()
            size += len(entry.payload)
            batch.append(entry)
        return batch

    def _apply(self, batch: list[Entry]) -> Sequence[object]:
        began = self._clock.monotonic()
        results = self.machine.apply(batch)
        APPLY_SECONDS.record(self._clock.monotonic() - began, group=self._group)
        if len(results) != len(batch):
            raise InvariantViolation("the state machine must return one result per entry", group=self._group)
        return results

    def _finish_batch(self, batch: list[Entry], done: asyncio.Future[Sequence[object]]) -> None:
        self._running = False
        error = done.exception()
        if self._closed:
            return
        if isinstance(error, NoSpace):
            self._batch_limit = max(1, len(batch) // 4)
            if len(batch) > 1:
                self._queue.extendleft(reversed(batch))
                self.apply_now()
                return
        if isinstance(error, (NoSpace, Busy)):
            self._retry_batch_later(batch, error)
            return
        if error is not None:
            self._on_failed(error)
            return
        self.refusal = None
        self._batch_limit = min(self._entries_max, 2 * self._batch_limit)
        APPLY_BATCH.record(len(batch), group=self._group)
        COMMITS.add(len(batch), group=self._group)
        self.applied = max(self.applied, batch[-1].index)
        changes.notify()
        self._on_applied(batch, done.result())
        self._schedule_batch()

    def _on_files_closed(self, done: asyncio.Future[None]) -> None:
        error = done.exception()
        if error is not None and not isinstance(error, Busy) and not self._closed:
            self._on_failed(error)

    def _retry_batch_later(self, batch: list[Entry], error: NoSpace | Busy) -> None:
        """Requeues a batch that had no effect, and retries it shortly."""
        if self.refusal is None:
            self.refused_at = self._clock.monotonic()
            _log.error(
                "state machine is temporarily unable to apply entries",
                group=self._group,
                code=error.code,
                error=error.message,
            )
        self.refusal = error
        self._queue.extendleft(reversed(batch))
        self._pausing = True
        _ = self._loop.call_later(SPACE_RETRY_SECONDS, self._on_retry_due)

    def _on_retry_due(self) -> None:
        self._pausing = False
        self._start_batch()
