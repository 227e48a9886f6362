"""Implements group commit for a journal: writes all queued records (frames) as one batch, with one fdatasync.

One worker thread owns the file. Submissions that arrive during a sync form the next batch. After the sync, the thread
makes one call into the event loop, which completes every submission of the batch. The loop tracks the queued bytes and
frames, so the two threads share only a queue.

Invariants:
* Batch n+1 is written only after batch n is synced, so only the last batch can be torn. Sequence numbers rise by one.
* A failed submission leaves nothing in the journal.
* When a batch fails, all submissions queued before the event loop learns of the failure fail too. Their callers assumed
  that the failed frames would be written. Writing only the later frames would leave a gap in their data.

Hazard: after a failed sync the device's contents are unknown (dwd.runtime.os_files). The writer then rejects all
appends and calls `on_fatal`. The node must stop and recover from what it can read back.
"""

import asyncio
import contextlib
import queue
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field

from dwd.base.errors import Busy, DwError, InvalidArgument, InvariantViolation, StorageFailed
from dwd.base.units import MIB
from dwd.runtime.journal.appender import Appender
from dwd.runtime.journal.frames import (
    BATCH_ALIGNMENT,
    BATCH_HEADER_BYTES,
    FRAME_BYTES_MAX,
    FRAMES_PER_BATCH_MAX,
    Frame,
    Position,
    frame_bytes,
)
from dwd.runtime.journal.segments import HEADER_BYTES
from dwd.runtime.mailbox import Mailbox, StartWorker, start_thread

QUEUE_BYTES_MAX = 64 * MIB
QUEUE_FRAMES_MAX = FRAMES_PER_BATCH_MAX - 1
"""The maximum number of queued frames. It is one below the limit of a batch, to leave room for the padding frame."""
BATCH_TARGET_BYTES = 16 * MIB
"""The size at which no more submissions are added to a batch. It is also the size limit of a single submission."""

Done = Callable[[Sequence[Position], DwError | None], None]


@dataclass(slots=True, kw_only=True)
class _Submission:
    frames: Sequence[Frame]
    bytes: int
    note: object
    done: Done | None
    future: asyncio.Future[Sequence[Position]]
    epoch: int
    positions: Sequence[Position] = field(default=())


class GroupCommitWriter:
    """Appends frames to a journal. All methods are called on the event loop's thread."""

    def __init__(
        self,
        *,
        appender: Appender,
        name: str,
        on_fatal: Callable[[DwError], None],
        queue_bytes_max: int = QUEUE_BYTES_MAX,
        batch_bytes_target: int = BATCH_TARGET_BYTES,
        start_worker: StartWorker = start_thread,
    ) -> None:
        """Starts the worker. If a sync fails, `on_fatal` is called once, on the event loop."""
        usable_bytes = appender.policy.segment_bytes - HEADER_BYTES
        if batch_bytes_target + BATCH_HEADER_BYTES + BATCH_ALIGNMENT > usable_bytes:
            raise InvalidArgument("journal.limits", "the largest batch must fit in a segment")
        self._appender = appender
        self._name = name
        self._on_fatal = on_fatal
        self._queue_bytes_max = queue_bytes_max
        self._batch_bytes_target = batch_bytes_target
        self._queued_bytes = 0
        self._queued_frames = 0
        self._terminal_error: DwError | None = None
        self._fatal_reported = False
        self._epoch = 0
        """A counter that tags each submission. The event loop increments it when it learns that a batch has failed."""
        self._failed_epoch = -1
        """The epoch of the last failed batch. The worker fails all submissions of this or an earlier epoch."""
        self._failure: DwError | None = None
        self._closed: asyncio.Future[None] | None = None
        self._loop = asyncio.get_running_loop()
        self._queue: Mailbox[_Submission | None] = start_worker(f"journal-{name}", self._commit_queued)

    async def append(self, frames: Sequence[Frame]) -> Sequence[Position]:
        """Appends the frames in order in one batch, and returns their payloads' positions once they are durable.

        The frames are written even if the caller is canceled. Raises InvalidArgument if the frames are too large, or
        StorageFailed. Raises NoSpace if the disk is full, and Busy if the queue is full or file descriptors run out.
        After NoSpace or Busy, nothing was written, and appends succeed again once the shortage ends.
        """
        return await self.submit(frames)

    def submit(
        self, frames: Sequence[Frame], *, note: object = None, done: Done | None = None
    ) -> asyncio.Future[Sequence[Position]]:
        """Queues the frames and returns a future with the same outcome as `append`.

        `note` is passed to the policy's `committed`. `done` is called on the loop with the outcome, in submission
        order, even if the future was canceled.
        """
        size = sum(map(frame_bytes, frames))
        self._check_can_queue(frames, size)
        future = self._loop.create_future()
        self._queued_bytes += size
        self._queued_frames += len(frames)
        self._queue.put(_Submission(frames=frames, bytes=size, note=note, done=done, future=future, epoch=self._epoch))
        return future

    async def close(self) -> None:
        """Writes the queued frames, stops the thread and closes the file. Later appends raise StorageFailed."""
        if self._closed is None:
            self._closed = self._loop.create_future()
            self._terminal_error = self._terminal_error or StorageFailed(
                "journal.closed", f"journal {self._name} is closed"
            )
            self._queue.put(None)
        await asyncio.shield(self._closed)

    def _check_can_queue(self, frames: Sequence[Frame], size: int) -> None:
        if self._terminal_error is not None:
            raise self._terminal_error
        has_huge_frame = size > FRAME_BYTES_MAX and max(map(frame_bytes, frames)) > FRAME_BYTES_MAX
        if not frames or size > self._batch_bytes_target or has_huge_frame:
            raise InvalidArgument("journal.append_size", f"invalid append size: {len(frames)} frames, {size} bytes")
        if self._queued_bytes + size > self._queue_bytes_max or self._queued_frames + len(frames) > QUEUE_FRAMES_MAX:
            raise Busy("journal.queue_full", f"journal {self._name} has {self._queued_bytes} bytes waiting")

    def _commit_queued(self, first: _Submission | None, more: Callable[[], _Submission | None]) -> bool:
        """Writes, syncs and completes queued submissions on the worker thread. Returns False after closing."""
        while first is not None:
            batch, first, closing = self._collect_batch(first, more)
            error = self._write(batch)
            self._call_on_loop(self._complete_batch, batch, error)
            if closing:
                break
            if first is None:
                return True
        self._appender.close()
        self._call_on_loop(self._signal_closed)
        return False

    def _collect_batch(
        self, first: _Submission, more: Callable[[], _Submission | None]
    ) -> tuple[list[_Submission], _Submission | None, bool]:
        """Returns the next batch, the submission that did not fit, and whether a close was requested."""
        batch, size = [first], first.bytes
        while True:
            try:
                submission = more()
            except queue.Empty:
                return batch, None, False
            if submission is None:
                return batch, None, True
            if size + submission.bytes > self._batch_bytes_target or submission.epoch != first.epoch:
                return batch, submission, False
            batch.append(submission)
            size += submission.bytes

    def _write(self, batch: list[_Submission]) -> DwError | None:
        if self._failure is not None and batch[0].epoch <= self._failed_epoch:
            return self._failure
        frames = [frame for submission in batch for frame in submission.frames]
        try:
            positions = self._appender.append(frames, [s.note for s in batch if s.note is not None])
        except DwError as error:
            self._failure = error
        except Exception as error:  # noqa: BLE001 - a bug here must not leave everyone waiting for ever
            self._failure = InvariantViolation(f"journal {self._name}: {error!r}")
            self._appender.fail(self._failure)
        else:
            start = 0
            for submission in batch:
                end = start + len(submission.frames)
                submission.positions = positions[start:end]
                start = end
            return None
        self._failed_epoch = batch[-1].epoch
        return self._failure

    def _call_on_loop(self, function: Callable[..., None], *arguments: object) -> None:
        """Schedules the call on the event loop, unless the loop is closed."""
        with contextlib.suppress(RuntimeError):
            self._loop.call_soon_threadsafe(function, *arguments)

    def _complete_batch(self, batch: list[_Submission], error: DwError | None) -> None:
        fatal = self._appender.failed
        if fatal is not None and not self._fatal_reported:
            self._terminal_error, self._fatal_reported = fatal, True
            self._on_fatal(fatal)
        if error is not None:
            self._epoch = max(self._epoch, batch[-1].epoch + 1)
        for submission in batch:
            self._queued_bytes -= submission.bytes
            self._queued_frames -= len(submission.frames)
            if submission.done is not None:
                submission.done(submission.positions, error)
            if submission.future.done():
                continue
            if error is None:
                submission.future.set_result(submission.positions)
            else:
                submission.future.set_exception(error)
                submission.future.exception()  # avoids a warning if the caller uses `done` and ignores the future

    def _signal_closed(self) -> None:
        if self._closed is not None and not self._closed.done():
            self._closed.set_result(None)
