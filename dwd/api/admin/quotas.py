"""Quotas as operators see them: what a bucket or a user may store, and does."""

from __future__ import annotations

from dwd.api.admin.context import AdminContext
from dwd.api.admin.version_wait import propose
from dwd.base.errors import Conflict, NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP
from dwd.meta.core.control.commands import NO_QUOTA, REPLACES_VERSION, Holder, Quota, SetQuota
from dwd.meta.core.control.queries import GetBucket, GetUser
from dwd.meta.core.control.rows import BucketRow, UserRow
from dwd.meta.usage import buckets_of, by_shard, conflict_bytes_in, usage
from dwd.net.middleware.current import changed


@frozen
class QuotaView:
    """A quota, and how much of it is used, all versions and the bytes of conflict records counted."""

    quota: Quota
    bytes: int
    objects: int
    uncounted: int = 0
    """Buckets whose regions do not answer."""
    also_over_all_regions: bool = False


async def quota_of(context: AdminContext, holder: Holder, name: str, *, all_regions: bool = False) -> QuotaView:
    """Raises NotFound."""
    meta, deadline = context.meta, context.deadline()
    await meta.refresh_view(deadline=deadline)
    found: BucketRow | UserRow | None
    if holder is Holder.BUCKET:
        found, buckets = (await meta.read(GetBucket(name=name), deadline=deadline)).bucket, [name]
    else:
        found = (await meta.read(GetUser(name=name), deadline=deadline)).user
        buckets = await buckets_of(meta, name)
    if found is None:
        what = holder.name.lower()
        raise NotFound(f"quota.no_such_{what}", f"there is no {what} {name}", hint=f"see `dwctl {what} list`")
    sizes = objects = 0
    async for held in usage(meta, buckets, deadline=deadline):
        sizes, objects = sizes + held.bytes, objects + held.objects
    for group, names in by_shard(meta, buckets).items():
        conflicts = await conflict_bytes_in(meta, group, deadline=deadline)
        sizes += sum(conflicts.get(bucket, 0) for bucket in names)
    if all_regions:
        await context.regions.paxos.federation(deadline=deadline)
        abroad = context.regions.objects.quotas.abroad
        more = [] if abroad is None else list((await abroad(buckets, deadline)).values())
        return QuotaView(
            quota=meta.view.federal_quota(holder, name),
            bytes=sizes + sum(one.bytes for one in more if one),
            objects=objects + sum(one.objects for one in more if one),
            uncounted=more.count(None),
        )
    also = meta.view.federal_quota(holder, name) != NO_QUOTA
    return QuotaView(quota=meta.view.quota(holder, name), bytes=sizes, objects=objects, also_over_all_regions=also)


async def set_quota(
    context: AdminContext, holder: Holder, name: str, quota: Quota, *, all_regions: bool = False
) -> QuotaView:
    """Writes through other nodes go by it a moment later. Raises NotFound, InvalidArgument."""
    if all_regions:  # only in a region do all nodes know that field of the command
        await context.regions.paxos.federation(deadline=context.deadline())
    meta, deadline = context.meta, context.deadline()
    while True:  # until the deadline; the record must name the quota that this change has really replaced
        await meta.refresh_view(deadline=deadline)
        before = meta.view.federal_quota(holder, name) if all_regions else meta.view.quota(holder, name)
        replaces = before if meta.version(CONTROL_GROUP) >= REPLACES_VERSION else None
        command = SetQuota(holder=holder, name=name, quota=quota, all_regions=all_regions, replaces=replaces)
        try:
            await propose(context, command, deadline=deadline)
            break
        except Conflict as error:
            if error.code != "meta.quota_changed":
                raise
    changed("quota", before, quota)
    return await quota_of(context, holder, name, all_regions=all_regions)
