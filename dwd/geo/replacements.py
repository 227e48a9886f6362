"""Delivers the tombstone of a conflict record after the write that keeps the record's contents, its replacement.

A receiver that lacks the replacement answers WANTED, so the tombstone stays a debt of the sender. It does so even
without the record: it may still make one, and it passes the tombstone on. Only the sender can end the wait.

The two may lie in different shards, so neither check is part of a command.
"""

from __future__ import annotations

from dwd.base.errors import Conflict, Unavailable
from dwd.base.ids import RegionId, Stamp, stamp_ms
from dwd.base.versions import NULL_VERSION, displaced_name
from dwd.crdt.clock import covers, region_of
from dwd.crdt.register import Register
from dwd.crdt.rulings import has_seen, restores
from dwd.geo.messages import TAKEN, Acknowledgement, Offered, failed
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.shared.queries import FindEntries, GetDelivery
from dwd.meta.core.shard.shared.rows import SharedEntry, Slot

STALLED_MS = 600_000
"""A replacement that lost in the receiver becomes a record once the winner comes here. If that takes longer than this,
the winner may have been refused. The tombstone is then a dead letter too, so that an operator sees it.
"""


async def is_missing(meta: MetaClient, bucket: str, one: Offered, *, deadline: float) -> bool:
    """Returns whether this region has to wait for a replacement before it merges what is offered."""
    if one.register.replacement is None or one.without_replacement:
        return False
    return not await _find(meta, bucket, one, deadline)


async def withhold(
    meta: MetaClient, bucket: str, one: Offered, region: RegionId, *, now_unix_ms: int, deadline: float
) -> Acknowledgement | None:
    """Returns what becomes of a tombstone whose replacement the region lacks. None: it is to be merged without."""
    federation, settings = meta.view.federation(), meta.view.replication(bucket)
    if federation is None:
        return TAKEN
    found = await _find(meta, bucket, one, deadline)
    for entry in found:
        query = GetDelivery(bucket=bucket, slot=entry.slot)
        delivery = await meta.read_key(bucket, entry.slot.key, query, deadline=deadline)
        reached = region in delivery.reached
        if region in delivery.left_out or (entry.register.deleted and reached):
            continue
        if reached and not settings.holds(federation.own):
            return TAKEN  # no winner comes to a former holder, so the record stays open there
        is_stalled = reached and now_unix_ms - stamp_ms(entry.changed) > STALLED_MS
        kind = Conflict if is_stalled or region in delivery.refused else Unavailable
        return failed(
            kind("geo.replacement_missing", "the region keeps the conflict record until it has its replacement")
        )
    if found or region_of(one.register.dot) == federation.own.number:
        return None
    # A partial region cannot tell a replacement that is gone from one that it never got. The others send the tombstone.
    return None if settings.holds_all(federation.own) else TAKEN


async def _find(meta: MetaClient, bucket: str, one: Offered, deadline: float) -> list[SharedEntry]:
    """Returns the replacement, as a version or as a conflict record, or what has knowingly taken its place."""
    if (replacement := one.register.replacement) is None:
        return []
    key, dot = one.slot.key + replacement.suffix, replacement.dot
    slots = tuple(Slot(key=key, name=name) for name in (NULL_VERSION, dot, displaced_name(dot)))
    answer = await meta.read_key(bucket, key, FindEntries(bucket=bucket, slots=slots), deadline=deadline)
    return [entry for entry in answer.entries if _includes(entry.register, dot)]


def _includes(register: Register, dot: Stamp) -> bool:
    """A ruling that restores another loser only puts the write aside, so the write's own record has to arrive."""
    return register.dot == dot or (has_seen(register, dot) if restores(register) else covers(register.vector, dot))
