"""Sends one round of a bucket's changes to a region, from one of three independent queues.

    FEED    follows the shard's changes: deletions, edits and inline objects. The rest goes to the retry queue.
    SMALL   sends retry-queue entries of up to one block.
    LARGE   sends the other entries in turns, a few blocks at a time.

Invariant: progress is recorded only after the region has answered. A sender that dies in between only sends again.
"""

from __future__ import annotations

from dataclasses import replace
from enum import Enum

from dwd.base.ids import GroupId, Stamp, stamp_ms
from dwd.meta.core.shard.replication.commands import AdvanceFeed, SettleDebts
from dwd.meta.core.shard.replication.queries import DueDebts, FeedPage
from dwd.meta.core.shard.replication.rows import HERE, Debt, Parcel
from dwd.regions.replication.horizon_check import OUTLIVED_BUCKET, has_outlived_bucket, vouch_for
from dwd.regions.replication.messages import OFFERED_MAX, REASON_CHARACTERS_MAX, Acknowledgement, Reception
from dwd.regions.replication.object_replicator import LOCAL_SECONDS, ObjectReplicator
from dwd.runtime.concurrency import for_each_concurrent

RELAY_MS = 3_000
"""Bytes that came from another region are passed on only after this: their own region is sending them too."""
DEFERRED_MS_MIN, DEFERRED_MS_MAX = 250, 60_000
"""A change that was deferred waits half its age, within these bounds."""
PARKED_MS = 600_000
"""Dead letters are tried again this often: a lock may have ended, or a quota grown."""
KEY_REFUSALS = ("objects.no_such_named_key", "objects.named_key_disabled")
"""A young change with one of these is tried again sooner, because the key or its new state may be on its way."""
SMALL_AT_ONCE = 32
LARGE_AT_ONCE = 2


class SendQueue(Enum):
    """A queue of changes that never waits for the others."""

    FEED = "feed"
    SMALL = "small"
    LARGE = "large"


async def send_feed(replicator: ObjectReplicator, group: GroupId, cursor: Stamp) -> None:
    """Offers the next page of the feed, and advances the cursor. Raises as `ObjectReplicator` and `MetaClient` do."""
    meta, clock = replicator.context.meta, replicator.context.clock
    bucket, region = replicator.row.name, replicator.region.number
    query = FeedPage(bucket=bucket, region=region, after=cursor)
    page = await meta.read_group(group, query, deadline=clock.monotonic() + LOCAL_SECONDS)
    owed: list[Debt] = []
    for parcel, answer in zip(page.parcels, await replicator.offer(page.parcels), strict=True):
        if answer.reception is not Reception.TAKEN:
            earliest = clock.unix_ms() + (0 if parcel.entry.source == HERE else RELAY_MS)
            owed.append(_again(Debt(slot=parcel.entry.slot, changed=parcel.entry.changed), answer, earliest))
    if cursor < page.sifted:
        owed = await vouch_for(replicator, owed, page.sifted)
    advance = AdvanceFeed(bucket=bucket, region=region, after=cursor, until=page.until, owed=tuple(owed))
    await meta.shard(group, advance, deadline=clock.monotonic() + LOCAL_SECONDS)


async def send_queued(replicator: ObjectReplicator, group: GroupId, *, large: bool) -> None:
    """Sends the entries that have been due longest. Raises as `ObjectReplicator` and `MetaClient` do."""
    meta, clock = replicator.context.meta, replicator.context.clock
    bucket, region = replicator.row.name, replicator.region.number
    limit = LARGE_AT_ONCE if large else OFFERED_MAX
    query = DueDebts(bucket=bucket, region=region, large=large, now_unix_ms=clock.unix_ms(), limit=limit)
    due = await meta.read_group(group, query, deadline=clock.monotonic() + LOCAL_SECONDS)
    # Asking first costs a round trip, and saves the bytes that have come by another road.
    answers = dict(zip(due.debts, await replicator.offer([Parcel(entry=one) for one in due.entries]), strict=True))
    for debt in due.debts:
        if has_outlived_bucket(debt.reason) and not debt.forced and answers[debt].reception is not Reception.TAKEN:
            answers[debt] = OUTLIVED_BUCKET

    async def carry(debt: Debt) -> None:
        answers[debt] = await replicator.carry(debt.slot, forced=debt.forced)

    wanted = [debt for debt, answer in answers.items() if answer.reception is Reception.WANTED]
    await for_each_concurrent(wanted, carry, at_once=min(len(wanted), SMALL_AT_ONCE))
    paid = tuple(debt for debt, answer in answers.items() if answer.reception is Reception.TAKEN)
    owed = tuple(
        _again(debt, one, clock.unix_ms()) for debt, one in answers.items() if one.reception is not Reception.TAKEN
    )
    settle = SettleDebts(bucket=bucket, region=region, paid=paid, owed=owed)
    await meta.shard(group, settle, deadline=clock.monotonic() + LOCAL_SECONDS)


def _again(debt: Debt, answer: Acknowledgement, earliest_unix_ms: int) -> Debt:
    """Returns the queue entry with the time and the reason of its next attempt."""
    age_ms = earliest_unix_ms - stamp_ms(debt.changed)
    awaits_key = any(code in answer.reason for code in KEY_REFUSALS)
    pause_ms = {
        Reception.WANTED: 0,
        Reception.DEFERRED: min(max(age_ms // 2, DEFERRED_MS_MIN), DEFERRED_MS_MAX),
        Reception.REFUSED: min(max(age_ms // 2, DEFERRED_MS_MIN), PARKED_MS) if awaits_key else PARKED_MS,
    }[answer.reception]
    parked, reason = answer.reception is Reception.REFUSED, answer.reason[:REASON_CHARACTERS_MAX]
    return replace(debt, due_unix_ms=earliest_unix_ms + pause_ms, reason=reason, parked=parked)
