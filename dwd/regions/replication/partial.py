"""Keeps a partial replica, which is a region that stores only part of a bucket, from serving outdated versions.

Replication rules select the versions that such a region gets. Once it stores a key, it must also get the key's newer
versions, even if no rule selects them. Those versions are therefore offered without their content, and the receiver
requests the content if it stores an earlier version.

That check fails if the earlier version is still in flight. To cover this case, the partial replica offers every version
that it accepts back to its sender. A region with the whole bucket responds by queuing the key's later versions again.
"""

from __future__ import annotations

from dwd.base.crdt.register import Register, merge
from dwd.base.regions import Region
from dwd.meta.client import MetaClient
from dwd.meta.core.shard.replication.commands import SettleDebts
from dwd.meta.core.shard.replication.filters import version_sort_key
from dwd.meta.core.shard.replication.queries import FindRelatives
from dwd.meta.core.shard.replication.rows import Debt, SharedEntry
from dwd.regions.replication.messages import Offered
from dwd.regions.replication.shard_config import try_get_replication


async def has_same_or_earlier(
    meta: MetaClient, bucket: str, one: Offered, here: Register | None, *, deadline: float
) -> bool:
    """Returns whether this region stores the offered version `one`, or an earlier version of the same key."""
    if here is not None and not here.deleted:
        return True
    return any(ahead < 0 for ahead, _ in await _find_key_versions(meta, bucket, one, deadline))


async def queue_later_versions(meta: MetaClient, bucket: str, sender: Region, one: Offered, *, deadline: float) -> None:
    """If the sender stores only part of the bucket, queues newer changes to the offered key for that sender.

    These are the key's next and newest versions, and later edits of the offered version.
    """
    settings, federation = try_get_replication(meta.view, bucket), meta.view.federation()
    if settings is None or not settings.rules or federation is None or one.register.deleted:
        return
    if settings.is_filtered(sender) and settings.is_full_replica(federation.own):
        retries = tuple(
            Debt(slot=entry.slot, changed=entry.changed, forced=True)  # it may be older than the tombstones there
            for ahead, entry in await _find_key_versions(meta, bucket, one, deadline)
            if ahead > 0 or (ahead == 0 and merge(one.register, entry.register) != one.register)
        )
        if retries:
            command = SettleDebts(bucket=bucket, region=sender.number, owed=retries)
            await meta.shard(meta.view.group_of(bucket, one.slot.key), command, deadline=deadline)


def choose_source_region(meta: MetaClient, bucket: str, sender: Region, one: Offered) -> Region:
    """Returns the region to record as a received version's source. The version is not offered to that region.

    Normally this is the sender. A partial replica names itself, so that it offers the version back to the sender.
    """
    settings, federation = try_get_replication(meta.view, bucket), meta.view.federation()
    if settings is None or not settings.rules or federation is None or one.register.deleted:
        return sender
    return federation.own if settings.is_filtered(federation.own) else sender


async def _find_key_versions(
    meta: MetaClient, bucket: str, offered: Offered, deadline: float
) -> list[tuple[int, SharedEntry]]:
    """Returns local versions of the offered key, each with a number that orders it against the offered version.

    The number is negative for an earlier version, positive for a later one, and 0 for the same version.
    """
    if not (rank := version_sort_key(offered.slot, offered.register.client_dot)):
        return []
    query = FindRelatives(bucket=bucket, key=offered.slot.key, rank=rank)
    answer = await meta.read_key(bucket, query.key, query, deadline=deadline)
    return [(version_sort_key(entry.slot, entry.register.client_dot) - rank, entry) for entry in answer.entries]
