"""Sends the blocks of one object version to another region, without waiting for each block's acknowledgment.

The send window (`send_window.py`) limits how many bytes are unacknowledged.

Invariant: a block counts against the window until it and all earlier blocks are acknowledged. After a failure, the
transfer resumes at the first block that the receiver lacks. At most one window of data is therefore sent again.
"""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable, Hashable
from dataclasses import dataclass, field
from functools import partial

from dwd.base.errors import DwError
from dwd.meta.core.shard.rows import PlacedBlock
from dwd.regions.replication.messages import TAKEN, Acknowledgement
from dwd.regions.replication.send_window import Reservation, SendWindow
from dwd.runtime.concurrency import first_error


@dataclass(slots=True)
class BlockProgress:
    """Signals when a block has been sent and acknowledged. The task for the next block waits for these events."""

    sent: asyncio.Event = field(default_factory=asyncio.Event)
    acknowledged: asyncio.Event = field(default_factory=asyncio.Event)

    @classmethod
    def completed(cls) -> BlockProgress:
        """Returns an instance with both events set, because the first block has no earlier block to wait for."""
        progress = cls()
        progress.sent.set()
        progress.acknowledged.set()
        return progress


SendOneBlock = Callable[[PlacedBlock, BlockProgress, BlockProgress], Awaitable[Acknowledgement]]
"""A function that sends one block.

It receives the block, the previous block's progress and this block's progress. It sets this block's `sent` event.
"""


class _BlockRejected(Exception):
    def __init__(self, answer: Acknowledgement) -> None:
        self.answer = answer


async def send_blocks(
    blocks: AsyncIterator[PlacedBlock], send: SendOneBlock, window: SendWindow, flow: Hashable
) -> Acknowledgement:
    """Sends the blocks in order, and returns TAKEN if the other region accepted all of them.

    Otherwise, returns the rejection or raises the error of the earliest block that failed, and cancels the later
    blocks.
    """

    async def send_and_confirm(
        placed: PlacedBlock, room: Reservation, previous: BlockProgress, own: BlockProgress
    ) -> None:
        try:
            answer = await send(placed, previous, own)
        except DwError:
            await previous.acknowledged.wait()
            raise
        await previous.acknowledged.wait()
        if answer != TAKEN:
            raise _BlockRejected(answer)
        window.record_delivery(room)
        own.acknowledged.set()

    def release(room: Reservation, _task: object) -> None:
        window.release(room)

    previous = BlockProgress.completed()
    try:
        async with asyncio.TaskGroup() as tasks:
            async for placed in blocks:
                room, own = await window.reserve(placed.content.length, flow), BlockProgress()
                # A callback also runs for a task that is cancelled before its first step.
                tasks.create_task(send_and_confirm(placed, room, previous, own)).add_done_callback(
                    partial(release, room)
                )
                previous = own
    except BaseExceptionGroup as failures:
        if isinstance(error := first_error(failures), _BlockRejected):
            return error.answer
        raise error from failures
    return TAKEN
