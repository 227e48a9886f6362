"""The Lifecycle service: how long buckets keep objects, in which storage class, and how much of them."""

from __future__ import annotations

from dwd.api.admin.context import AdminContext
from dwd.api.admin.rpc.base import Context, Servicer
from dwd.api.admin.settings.changes import change, parse_edit
from dwd.api.admin.storage_classes import ClassView, set_remote_tier, set_storage_class, storage_classes
from dwd.api.admin.version_wait import propose
from dwd.base.errors import Conflict, InvalidArgument, NotFound
from dwd.base.frozen import frozen
from dwd.base.ids import CONTROL_GROUP
from dwd.meta.core.control.commands import NO_QUOTA, REPLACES_VERSION, Holder, Quota, SetQuota
from dwd.meta.core.control.queries import GetBucket, GetUser
from dwd.meta.core.control.rows import BucketRow, UserRow
from dwd.meta.usage import buckets_of, by_shard, conflict_bytes_in, usage
from dwd.net.middleware.current import changed
from dwd.net.rpc.guard import peer_of
from dwd.objects.lifecycle.core.days import DAY
from dwd.objects.lifecycle.core.rule_text import describe_rule
from dwd.objects.lifecycle.preview import PassStatus, PlannedAction, plan_of, preview
from dwd.pb.admin.v1 import lifecycle_pb2 as pb
from dwd.pb.admin.v1 import lifecycle_pb2_grpc

COMING_MAX = 1_000


@frozen
class QuotaView:
    """A quota, and how much of it is used, all versions and the bytes of conflict records counted."""

    quota: Quota
    bytes: int
    objects: int
    uncounted: int = 0
    """Buckets whose regions do not answer."""
    also_over_all_regions: bool = False


class LifecycleServicer(Servicer, lifecycle_pb2_grpc.LifecycleServicer):
    async def ShowLifecycle(self, request: pb.ShowLifecycleRequest, context: Context) -> pb.ShowLifecycleReply:
        meta, deadline = self._context.meta, self._context.deadline()
        plan = await plan_of(meta, request.bucket, deadline=deadline)
        reply = pb.ShowLifecycleReply(
            bucket=plan.bucket.name,
            rules=[
                pb.LifecycleRule(id=rule.id, enabled=rule.enabled, words=describe_rule(rule))
                for rule in plan.rules.rules
            ],
            passes=[_pass(status) for status in plan.standings],
            day_seconds=plan.calendar.day_ms / 1_000,
        )
        if request.preview:
            limit = min(request.limit or COMING_MAX, COMING_MAX)
            found = await preview(meta, self._context.clock, plan, limit=limit, deadline=deadline)
            reply.next_unix_ms, reply.scanned, reply.more = found.as_of_ms, found.scanned, found.more
            reply.coming.extend(map(_coming, found.coming))
        return reply

    async def SetLifecycleDay(self, request: pb.SetLifecycleDayRequest, context: Context) -> pb.SetLifecycleDayReply:
        requested = parse_edit(DAY, str(request.seconds) if request.seconds else None)
        await change(self._context, [requested], by=str(peer_of(context)))
        return pb.SetLifecycleDayReply()

    async def ListStorageClasses(
        self, request: pb.ListStorageClassesRequest, context: Context
    ) -> pb.ListStorageClassesReply:
        return pb.ListStorageClassesReply(classes=[_class(one) for one in storage_classes(self._context)])

    async def SetStorageClass(self, request: pb.SetStorageClassRequest, context: Context) -> pb.ListStorageClassesReply:
        if request.depot and request.profile:
            raise InvalidArgument("storage_class.both", "a storage class can have a profile or a remote tier, not both")
        if request.depot:
            await set_remote_tier(self._context, request.name, request.depot, by=str(peer_of(context)))
        else:
            await set_storage_class(self._context, request.name, request.profile, by=str(peer_of(context)))
        return await self.ListStorageClasses(pb.ListStorageClassesRequest(), context)

    async def ShowQuota(self, request: pb.ShowQuotaRequest, context: Context) -> pb.QuotaInfo:
        return _quota(
            await quota_of(self._context, _holder(request.holder), request.name, all_regions=request.all_regions)
        )

    async def SetQuota(self, request: pb.SetQuotaRequest, context: Context) -> pb.QuotaInfo:
        wanted = Quota(bytes=request.bytes, objects=request.objects)
        return _quota(
            await set_quota(
                self._context, _holder(request.holder), request.name, wanted, all_regions=request.all_regions
            )
        )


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
        raise NotFound(f"quota.no_such_{what}", f"{what} {name} not found", hint=f"see `dwctl {what} list`")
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


def _class(one: ClassView) -> pb.StorageClass:
    stored = one.choice.meanwhile or one.choice.profile
    return pb.StorageClass(
        name=one.name,
        profile=one.profile,
        stored_as=stored.scheme,
        overhead=stored.overhead,
        survives=one.choice.survives.devices,
        depot=one.depot,
    )


def _holder(name: str) -> Holder:
    if name not in _HOLDERS:
        raise InvalidArgument("quota.holder", f"a quota applies to a bucket or a user, not to {name[:40]!r}")
    return _HOLDERS[name]


_HOLDERS = {holder.name.lower(): holder for holder in Holder}


def _quota(found: QuotaView) -> pb.QuotaInfo:
    return pb.QuotaInfo(
        bytes=found.quota.bytes,
        objects=found.quota.objects,
        used_bytes=found.bytes,
        used_objects=found.objects,
        uncounted_buckets=found.uncounted or None,
        also_over_all_regions=found.also_over_all_regions or None,
    )


def _pass(status: PassStatus) -> pb.LifecyclePass:
    at = status.at
    if at is None:
        return pb.LifecyclePass(group=status.group)
    return pb.LifecyclePass(group=status.group, as_of_unix_ms=at.as_of_ms, ended=at.ended, key=at.key)


def _coming(one: PlannedAction) -> pb.LifecycleComing:
    return pb.LifecycleComing(
        key=one.key,
        version=one.version,
        size=one.size,
        action=one.action,
        rule=one.due.rule,
        due_unix_ms=one.due.at_ms,
        stays=one.stays,
    )
