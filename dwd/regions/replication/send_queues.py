"""Sends a bucket's changes to another region for one time slice (a turn), from one of three independent queues.

* FEED follows the metadata shard's ordered list of changes (its feed). It sends deletions, metadata edits and objects
  that are small enough to be stored in the metadata. It adds all other changes to the shard's retry queue.
* SMALL sends the objects in the retry queue that have at most one block, the small ones many in a request.
* LARGE sends the other objects in the retry queue. One object may take several turns.

An object that FEED hands over is due since it was written. Devices store blocks in that order, so even the objects of
a bucket that is replicated for the first time, which the feed lists by key, are read in disk order.

The batches of a turn overlap, so that the link does not idle while a batch is read or its result is recorded.

Invariant: progress is recorded only after the region has answered. If the sender dies before that, the changes are
simply sent again.
"""

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from enum import Enum

from dwd.base.errors import DwError
from dwd.base.ids import GroupId, Stamp, stamp_ms
from dwd.base.limits import BLOCK_BYTES
from dwd.meta.core.shard.queries import PAGE_BYTES_MAX
from dwd.meta.core.shard.replication.commands import STEP_ROWS, AdvanceFeed, SettleDebts
from dwd.meta.core.shard.replication.queries import DueDebts, FeedAnswer, FeedPage
from dwd.meta.core.shard.replication.rows import HERE, Debt, Parcel, SharedEntry, Slot
from dwd.regions.replication.horizon_check import OUTLIVED_BUCKET, force_filtered_entries, predates_bucket_deletion
from dwd.regions.replication.messages import (
    OFFERED_MAX,
    REASON_CHARACTERS_MAX,
    UNREADABLE,
    WANTED,
    Acknowledgement,
    Reception,
)
from dwd.regions.replication.object_replicator import DELEGATED_BYTES_MIN, LOCAL_SECONDS, ObjectReplicator
from dwd.runtime.concurrency import first_error, for_each_concurrent

RELAY_MS = 3_000
"""How long this region waits before it forwards data that it received from another region.

The region of origin is sending the same data, so forwarding may turn out to be unnecessary.
"""
DEFERRED_MS_MIN, DEFERRED_MS_MAX = 250, 60_000
"""The bounds on the retry delay of a deferred change. Between them, the delay is half the change's age."""
PARKED_MS = 600_000
"""The retry interval for rejected changes.

A retry may succeed, for example because an object lock has expired or a quota has been raised.
"""
KEY_REFUSALS = ("objects.no_such_named_key", "objects.named_key_disabled")
"""The codes of rejections for a missing or disabled encryption key.

A recent change that gets one is retried sooner than usual, because the key may still be replicating.
"""
CLIENT_SENDS_MS = 10_000
"""How long after a write its own request may well be sending it, in a bucket whose writes wait for other regions."""
SMALL_AT_ONCE = 32
LARGE_AT_ONCE = 2
"""The number of large objects in one batch, which are sent concurrently.

The number of concurrent batches equals the number of blocks that the send window allows in flight.
"""
SMALL_BATCHES_MAX = 4
PAGES_AT_ONCE = 3
REFILL_SECONDS, REFILL_EMPTY_SECONDS = 0.1, 0.5
"""How often a turn polls for more entries: normally, and after a poll that found none."""


class SendQueue(Enum):
    """One of the three queues of changes to replicate. Each is sent independently of the other two."""

    FEED = "feed"
    SMALL = "small"
    LARGE = "large"


async def send_feed(replicator: ObjectReplicator, group: GroupId, cursor: Stamp) -> None:
    """Offers the next pages of a shard's change feed to the other region, and advances the feed's cursor.

    Raises whatever `ObjectReplicator` and `MetaClient` raise.
    """
    meta, clock = replicator.context.meta, replicator.context.clock
    recorded: list[asyncio.Event] = []
    try:
        async with asyncio.TaskGroup() as tasks:
            while not recorded or replicator.may_continue():
                query = FeedPage(bucket=replicator.row.name, region=replicator.region.number, after=cursor)
                page = await meta.read_group(group, query, deadline=clock.monotonic() + LOCAL_SECONDS)
                previous = recorded[-1] if recorded else None
                recorded.append(asyncio.Event())
                _ = tasks.create_task(_send_page(replicator, group, cursor, page, previous=previous, own=recorded[-1]))
                if (
                    len(page.parcels) < STEP_ROWS
                    and sum(parcel.size_bytes for parcel in page.parcels) <= PAGE_BYTES_MAX
                ):
                    break
                cursor = page.until
                if len(recorded) >= PAGES_AT_ONCE:
                    await recorded[-PAGES_AT_ONCE].wait()
    except BaseExceptionGroup as failures:
        raise first_error(failures) from failures


async def _send_page(
    replicator: ObjectReplicator,
    group: GroupId,
    cursor: Stamp,
    page: FeedAnswer,
    *,
    previous: asyncio.Event | None,
    own: asyncio.Event,
) -> None:
    """Offers a page of changes immediately, but advances the feed's cursor only after the previous page has done so.

    `previous` signals that the previous page has advanced the cursor. This call sets `own` to signal the same.
    """
    try:
        advance = await _offer_page(replicator, cursor, page)
    except DwError:
        if previous is not None:
            await previous.wait()  # a page that always fails must not cancel those before it
        raise
    if previous is not None:
        await previous.wait()
    await replicator.context.meta.shard(group, advance, deadline=replicator.context.clock.monotonic() + LOCAL_SECONDS)
    own.set()


async def _offer_page(replicator: ObjectReplicator, cursor: Stamp, page: FeedAnswer) -> AdvanceFeed:
    clock, bucket, region = replicator.context.clock, replicator.row.name, replicator.region.number
    retries: list[Debt] = []
    for parcel, answer in zip(page.parcels, await replicator.offer(page.parcels), strict=True):
        if answer.reception is not Reception.TAKEN:
            earliest = clock.unix_ms() + (0 if parcel.entry.source == HERE else RELAY_MS)
            if answer.reception is Reception.WANTED and parcel.entry.source == HERE:
                earliest = min(earliest, stamp_ms(parcel.entry.register.dot))
            retries.append(
                _schedule_retry(Debt(slot=parcel.entry.slot, changed=parcel.entry.changed), answer, earliest)
            )
    if cursor < page.sifted:
        retries = await force_filtered_entries(replicator, retries, page.sifted)
    return AdvanceFeed(bucket=bucket, region=region, after=cursor, until=page.until, owed=tuple(retries))


async def send_queued(replicator: ObjectReplicator, group: GroupId, *, large: bool) -> None:
    """Sends the entries of the retry queue, most overdue first. Raises as `ObjectReplicator` and `MetaClient` do."""
    meta, clock = replicator.context.meta, replicator.context.clock
    bucket, region = replicator.row.name, replicator.region.number
    batch_size = LARGE_AT_ONCE if large else OFFERED_MAX
    sending: dict[asyncio.Task[None], list[Slot]] = {}
    try:
        async with asyncio.TaskGroup() as tasks:
            while True:
                batches = replicator.window.limit // BLOCK_BYTES if replicator.may_continue() else 1
                limit = batch_size * (batches if large else min(batches, SMALL_BATCHES_MAX))
                busy, pause = {slot for slots in sending.values() for slot in slots}, REFILL_SECONDS
                if (free := limit - len(busy)) >= batch_size:
                    query = DueDebts(
                        bucket=bucket, region=region, large=large, now_unix_ms=clock.unix_ms(), limit=limit
                    )
                    due = await meta.read_group(group, query, deadline=clock.monotonic() + LOCAL_SECONDS)
                    unsent = [pair for pair in zip(due.debts, due.entries, strict=True) if pair[0].slot not in busy]
                    del unsent[free:]
                    for first in range(0, len(unsent), batch_size):
                        batch = unsent[first : first + batch_size]
                        task = tasks.create_task(_send_batch(replicator, group, batch, large=large))
                        sending[task] = [queued.slot for queued, _ in batch]
                    pause = REFILL_SECONDS if unsent else REFILL_EMPTY_SECONDS
                if sending:
                    await asyncio.wait(sending, timeout=pause)
                sending = {task: slots for task, slots in sending.items() if not task.done()}
                if not sending or not replicator.may_continue():
                    break
    except BaseExceptionGroup as failures:
        raise first_error(failures) from failures


async def _offer_without_content(
    replicator: ObjectReplicator, batch: Sequence[tuple[Debt, SharedEntry]], *, large: bool
) -> list[Acknowledgement]:
    """Offers only the metadata of a batch, to avoid sending bytes that the region already got elsewhere.

    Large versions normally skip this step, because their transfer begins by asking where to resume. Their batch is
    still offered if one of them has failed before, or is the tombstone of a conflict whose content was saved in a new
    write. Small versions skip it if they can hardly have arrived since the feed offered them.
    """
    if large and not any(queued.reason or entry.register.replacement is not None for queued, entry in batch):
        return [WANTED] * len(batch)
    if not large and _is_only_source(replicator, batch):
        return [WANTED] * len(batch)
    return await replicator.offer([Parcel(entry=entry) for _, entry in batch])


def _is_only_source(replicator: ObjectReplicator, batch: Sequence[tuple[Debt, SharedEntry]]) -> bool:
    """Returns whether these are small versions that were never sent, and that no third region or client is sending."""
    federation, now_ms = replicator.context.meta.view.federation(), replicator.context.clock.unix_ms()
    return (
        federation is not None
        and len(federation.peers()) == 1
        and all(
            0 < entry.size < DELEGATED_BYTES_MIN
            and entry.source == HERE
            and not (queued.reason or queued.forced)
            and 0 < queued.due_unix_ms < now_ms - CLIENT_SENDS_MS
            for queued, entry in batch
        )
    )


async def _send_batch(
    replicator: ObjectReplicator, group: GroupId, batch: Sequence[tuple[Debt, SharedEntry]], *, large: bool
) -> None:
    meta, clock = replicator.context.meta, replicator.context.clock
    bucket, region, queued = replicator.row.name, replicator.region.number, [item for item, _ in batch]
    answers = dict(zip(queued, await _offer_without_content(replicator, batch, large=large), strict=True))
    for item in queued:
        if predates_bucket_deletion(item.reason) and not item.forced and answers[item].reception is not Reception.TAKEN:
            answers[item] = OUTLIVED_BUCKET

    async def send(item: Debt) -> None:
        answers[item] = await replicator.send_version(item.slot, forced=item.forced)

    unforced = [entry for item, entry in batch if answers[item].reception is Reception.WANTED and not item.forced]
    sent = await replicator.send_small_versions(group, unforced)
    wanted = [item for item, ack in answers.items() if ack.reception is Reception.WANTED and item.slot not in sent]
    answers.update({item: sent[item.slot] for item in queued if item.slot in sent})
    await for_each_concurrent(wanted, send, at_once=min(len(wanted), SMALL_AT_ONCE))
    delivered = tuple(item for item, answer in answers.items() if answer.reception is Reception.TAKEN)
    retries = tuple(
        _schedule_retry(item, ack, clock.unix_ms())
        for item, ack in answers.items()
        if ack.reception is not Reception.TAKEN
    )
    settle = SettleDebts(bucket=bucket, region=region, paid=delivered, owed=retries)
    await meta.shard(group, settle, deadline=clock.monotonic() + LOCAL_SECONDS)


def _schedule_retry(debt: Debt, answer: Acknowledgement, earliest_unix_ms: int) -> Debt:
    """Returns the queue entry with the time and the reason of its next attempt.

    A version that cannot be read twice in a row becomes a dead letter, so that nothing waits for it. One failure proves
    nothing, because repair may just have moved its block. It is retried as often as a deferred change.
    """
    age_ms = earliest_unix_ms - stamp_ms(debt.changed)
    awaits_key = any(code in answer.reason for code in KEY_REFUSALS)
    pause_ms = {
        Reception.WANTED: 0,
        Reception.DEFERRED: min(max(age_ms // 2, DEFERRED_MS_MIN), DEFERRED_MS_MAX),
        Reception.REFUSED: min(max(age_ms // 2, DEFERRED_MS_MIN), PARKED_MS) if awaits_key else PARKED_MS,
    }[answer.reception]
    refused, reason = answer.reception is Reception.REFUSED, answer.reason[:REASON_CHARACTERS_MAX]
    is_lost = reason.startswith(UNREADABLE) and debt.reason.startswith(UNREADABLE)
    return replace(debt, due_unix_ms=earliest_unix_ms + pause_ms, reason=reason, parked=refused or is_lost)
