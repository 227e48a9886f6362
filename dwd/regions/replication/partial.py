"""Keeps the keys of a region that holds a part of a bucket up to date, also where no rule chooses their new versions.

Such a version is offered without content, and wanted if an earlier one is held. The earlier one may still be on its way
then. So the region offers back all that it takes, and a region that holds everything owes it what has followed.
"""

from __future__ import annotations

from dwd.base.crdt.register import Register, merge
from dwd.base.regions import Region
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.replication.commands import SettleDebts
from dwd.meta.core.shard.replication.filters import rank_of
from dwd.meta.core.shard.replication.queries import FindRelatives
from dwd.meta.core.shard.replication.rows import Debt, SharedEntry
from dwd.regions.replication.messages import Offered
from dwd.regions.replication.shard_config import readable_replication


async def follows_what_is_held(
    meta: MetaClient, bucket: str, one: Offered, here: Register | None, *, deadline: float
) -> bool:
    """Returns whether this region holds the version, or an earlier one of its key."""
    if here is not None and not here.deleted:
        return True
    return any(ahead < 0 for ahead, _ in await _relatives(meta, bucket, one, deadline))


async def owe_what_followed(meta: MetaClient, bucket: str, sender: Region, one: Offered, *, deadline: float) -> None:
    """Queues the next and the newest version of a key, and later edits, where the sender holds a part."""
    settings, federation = readable_replication(meta.view, bucket), meta.view.federation()
    if settings is None or not settings.rules or federation is None or one.register.deleted:
        return
    if settings.is_filtered(sender) and settings.holds_all(federation.own):
        owed = tuple(
            Debt(slot=entry.slot, changed=entry.changed, forced=True)  # it may be older than the tombstones there
            for ahead, entry in await _relatives(meta, bucket, one, deadline)
            if ahead > 0 or (ahead == 0 and merge(one.register, entry.register) != one.register)
        )
        if owed:
            command = SettleDebts(bucket=bucket, region=sender.number, owed=owed)
            await meta.shard(meta.view.group_of(bucket, one.slot.key), command, deadline=deadline)


def source_of(meta: MetaClient, bucket: str, sender: Region, one: Offered) -> Region:
    """Returns the region that the version need not be offered to: its sender, unless this region holds a part."""
    settings, federation = readable_replication(meta.view, bucket), meta.view.federation()
    if settings is None or not settings.rules or federation is None or one.register.deleted:
        return sender
    return federation.own if settings.is_filtered(federation.own) else sender


async def _relatives(meta: MetaClient, bucket: str, one: Offered, deadline: float) -> list[tuple[int, SharedEntry]]:
    """Returns versions of the key, each with how far it is ahead of the one that is offered."""
    if not (rank := rank_of(one.slot, one.register.dated)):
        return []
    query = FindRelatives(bucket=bucket, key=one.slot.key, rank=rank)
    answer = await meta.read_key(bucket, query.key, query, deadline=deadline)
    return [(rank_of(entry.slot, entry.register.dated) - rank, entry) for entry in answer.entries]
