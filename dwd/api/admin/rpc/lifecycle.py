"""The Lifecycle service, which covers lifecycle rules, storage classes and quotas."""

from collections.abc import Mapping
from dataclasses import replace

from dwd.api.admin import users
from dwd.api.admin.context import AdminContext
from dwd.api.admin.rpc.base import Context, Servicer
from dwd.api.admin.settings.changes import change, parse_edit
from dwd.api.admin.storage_classes import (
    ClassView,
    list_tier_warnings,
    set_remote_tier,
    set_storage_class,
    storage_classes,
)
from dwd.base.errors import Conflict, InvalidArgument, NotFound
from dwd.base.frozen import frozen
from dwd.meta.core.control.commands import NO_QUOTA, Holder, Quota, SetQuota
from dwd.meta.core.control.iam.entities import Entity
from dwd.meta.core.control.queries import GetBucket, GetUser
from dwd.meta.core.control.rows import BucketRow, UserRow
from dwd.meta.replicated.release_1_4 import require_ordinary
from dwd.meta.usage import conflict_bytes_in, group_buckets_by_shard, iter_bucket_usage, list_user_buckets
from dwd.net.middleware.current import record_audit_change
from dwd.net.rpc.guard import peer_of
from dwd.objects.lifecycle.core.days import DAY
from dwd.objects.lifecycle.core.rule_text import describe_rule
from dwd.objects.lifecycle.preview import PassStatus, PlannedAction, preview, read_lifecycle_plan
from dwd.pb.admin.v1 import lifecycle_pb2 as pb
from dwd.pb.admin.v1 import lifecycle_pb2_grpc

COMING_MAX = 1_000


@frozen
class QuotaView:
    """A quota and its usage.

    The usage includes all object versions. It also includes the bytes of versions that are kept because of a write
    conflict between regions.
    """

    quota: Quota
    bytes: int
    objects: int
    uncounted: int = 0
    """The number of buckets that are missing from the usage, because their regions did not respond."""
    also_over_all_regions: bool = False


class LifecycleServicer(Servicer, lifecycle_pb2_grpc.LifecycleServicer):
    async def ShowLifecycle(self, request: pb.ShowLifecycleRequest, context: Context) -> pb.ShowLifecycleReply:
        meta, deadline = self._context.meta, self._context.deadline()
        plan = await read_lifecycle_plan(meta, request.bucket, deadline=deadline)
        reply = pb.ShowLifecycleReply(
            bucket=plan.bucket.name,
            rules=[
                pb.LifecycleRule(id=rule.id, enabled=rule.enabled, words=describe_rule(rule))
                for rule in plan.rules.rules
            ],
            passes=[_describe_lifecycle_pass(status) for status in plan.standings],
            day_seconds=plan.calendar.day_ms / 1_000,
        )
        if request.preview:
            limit = min(request.limit or COMING_MAX, COMING_MAX)
            forecast = await preview(meta, self._context.clock, plan, limit=limit, deadline=deadline)
            reply.next_unix_ms, reply.scanned, reply.more = forecast.as_of_ms, forecast.scanned, forecast.more
            reply.coming.extend(map(_describe_action, forecast.coming))
        return reply

    async def SetLifecycleDay(self, request: pb.SetLifecycleDayRequest, context: Context) -> pb.SetLifecycleDayReply:
        """Sets how many seconds count as one day in lifecycle rules. 0 restores the default."""
        requested = parse_edit(DAY, str(request.seconds) if request.seconds else None)
        await change(self._context, [requested], by=str(peer_of(context)))
        return pb.SetLifecycleDayReply()

    async def ListStorageClasses(
        self, request: pb.ListStorageClassesRequest, context: Context
    ) -> pb.ListStorageClassesReply:
        return pb.ListStorageClassesReply(classes=[_describe_class(view) for view in storage_classes(self._context)])

    async def SetStorageClass(self, request: pb.SetStorageClassRequest, context: Context) -> pb.ListStorageClassesReply:
        if request.depot and request.profile:
            raise InvalidArgument("storage_class.both", "a storage class can have a profile or a remote tier, not both")
        if request.remote_class and not request.depot:
            raise InvalidArgument("remote.storage_class", "only a remote tier can name the remote's storage class")
        if request.depot:
            by = str(peer_of(context))
            await set_remote_tier(self._context, request.name, request.depot, by=by, remote_class=request.remote_class)
        else:
            await set_storage_class(self._context, request.name, request.profile, by=str(peer_of(context)))
        reply = await self.ListStorageClasses(pb.ListStorageClassesRequest(), context)
        if request.depot:
            reply.warnings.extend(await list_tier_warnings(self._context, request.depot))
        return reply

    async def ShowQuota(self, request: pb.ShowQuotaRequest, context: Context) -> pb.QuotaInfo:
        if _parse_holder(request.holder) is Holder.USER:
            request.name = await users.resolve_name(self._context, request.name)
        return _describe_quota(
            await read_quota(
                self._context, _parse_holder(request.holder), request.name, all_regions=request.all_regions
            )
        )

    async def SetQuota(self, request: pb.SetQuotaRequest, context: Context) -> pb.QuotaInfo:
        if _parse_holder(request.holder) is Holder.USER:
            request.name = await users.resolve_name(self._context, request.name)
        given = {name: getattr(request, name) for name in ("bytes", "objects") if request.HasField(name)}
        limits = given or {"bytes": 0, "objects": 0}
        return _describe_quota(
            await set_quota(
                self._context, _parse_holder(request.holder), request.name, limits, all_regions=request.all_regions
            )
        )


async def read_quota(context: AdminContext, holder: Holder, name: str, *, all_regions: bool = False) -> QuotaView:
    """Returns the quota and usage of a bucket or user. Raises NotFound."""
    meta, deadline = context.meta, context.deadline()
    await meta.refresh_view(deadline=deadline)
    row: BucketRow | UserRow | None
    if holder is Holder.BUCKET:
        row, buckets = (await meta.read(GetBucket(name=name), deadline=deadline)).bucket, [name]
    else:
        row = (await meta.read(GetUser(name=name), deadline=deadline)).user
        buckets = await list_user_buckets(meta, name)
    if row is None:
        what = holder.name.lower()
        raise NotFound(f"quota.no_such_{what}", f"{what} {name} not found", hint=f"see `dwctl {what} list`")
    sizes = objects = 0
    async for used in iter_bucket_usage(meta, buckets, deadline=deadline):
        sizes, objects = sizes + used.bytes, objects + used.objects
    for group, names in group_buckets_by_shard(meta, buckets).items():
        conflicts = await conflict_bytes_in(meta, group, deadline=deadline)
        sizes += sum(conflicts.get(bucket, 0) for bucket in names)
    if all_regions:
        await context.regions.paxos.read_federation(deadline=deadline)
        fetch_remote_usage = context.regions.objects.quotas.abroad
        remote_usage = (
            [] if fetch_remote_usage is None else list((await fetch_remote_usage(buckets, deadline)).values())
        )
        return QuotaView(
            quota=meta.view.federal_quota(holder, name),
            bytes=sizes + sum(entry.bytes for entry in remote_usage if entry),
            objects=objects + sum(entry.objects for entry in remote_usage if entry),
            uncounted=remote_usage.count(None),
        )
    has_global_quota = meta.view.federal_quota(holder, name) != NO_QUOTA
    return QuotaView(
        quota=meta.view.quota(holder, name), bytes=sizes, objects=objects, also_over_all_regions=has_global_quota
    )


async def set_quota(
    context: AdminContext, holder: Holder, name: str, limits: Mapping[str, int], *, all_regions: bool = False
) -> QuotaView:
    """Sets the named limits of a quota, and keeps the others. Raises NotFound or InvalidArgument.

    Other nodes enforce the quota a moment later.
    """
    if holder is Holder.USER:
        require_ordinary(Entity.USER, name)
    if all_regions:  # only in a region do all nodes know that field of the command
        await context.regions.paxos.read_federation(deadline=context.deadline())
    meta, deadline = context.meta, context.deadline()
    while True:  # until the deadline; the record must name the quota that this change has really replaced
        await meta.refresh_view(deadline=deadline)
        before = meta.view.federal_quota(holder, name) if all_regions else meta.view.quota(holder, name)
        quota = replace(before, **limits)
        command = SetQuota(holder=holder, name=name, quota=quota, all_regions=all_regions, replaces=before)
        try:
            await context.meta.control(command, deadline=deadline)
            break
        except Conflict as error:
            if error.code != "meta.quota_changed":
                raise
    record_audit_change("quota", before, quota)
    await meta.refresh_view(deadline=deadline)
    return await read_quota(context, holder, name, all_regions=all_regions)


def _describe_class(view: ClassView) -> pb.StorageClass:
    stored = view.choice.meanwhile or view.choice.profile
    return pb.StorageClass(
        name=view.name,
        profile=view.profile,
        stored_as=stored.scheme,
        overhead=stored.overhead,
        survives=view.choice.survives.devices,
        depot=view.depot,
    )


def _parse_holder(name: str) -> Holder:
    if name not in _HOLDERS:
        raise InvalidArgument("quota.holder", f"a quota applies to a bucket or a user, not to {name[:40]!r}")
    return _HOLDERS[name]


_HOLDERS = {holder.name.lower(): holder for holder in Holder}


def _describe_quota(view: QuotaView) -> pb.QuotaInfo:
    return pb.QuotaInfo(
        bytes=view.quota.bytes,
        objects=view.quota.objects,
        used_bytes=view.bytes,
        used_objects=view.objects,
        uncounted_buckets=view.uncounted or None,
        also_over_all_regions=view.also_over_all_regions or None,
    )


def _describe_lifecycle_pass(status: PassStatus) -> pb.LifecyclePass:
    position = status.at
    if position is None:
        return pb.LifecyclePass(group=status.group)
    return pb.LifecyclePass(group=status.group, as_of_unix_ms=position.as_of_ms, ended=position.ended, key=position.key)


def _describe_action(planned: PlannedAction) -> pb.LifecycleComing:
    return pb.LifecycleComing(
        key=planned.key,
        version=planned.version,
        size=planned.size,
        action=planned.action,
        rule=planned.due.rule,
        due_unix_ms=planned.due.at_ms,
        stays=planned.stays,
    )
