"""The Lifecycle service: how long buckets keep objects, in which storage class, and how much of them."""

from __future__ import annotations

from dwd.api.admin import quotas
from dwd.api.admin.rpc.base import Context, Servicer
from dwd.api.admin.settings.changes import change, parse_edit
from dwd.api.admin.storage_classes import ClassView, set_remote_tier, set_storage_class, storage_classes
from dwd.base.errors import InvalidArgument
from dwd.meta.core.control.commands import Holder, Quota
from dwd.net.rpc.guard import peer_of
from dwd.objects.lifecycle.core.days import DAY
from dwd.objects.lifecycle.core.rule_text import describe_rule
from dwd.objects.lifecycle.preview import PassStatus, PlannedAction, plan_of, preview
from dwd.pb.admin.v1 import lifecycle_pb2 as pb
from dwd.pb.admin.v1 import lifecycle_pb2_grpc

COMING_MAX = 1_000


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
            raise InvalidArgument("storage_class.both", "a class has a profile or a depot, not both")
        if request.depot:
            await set_remote_tier(self._context, request.name, request.depot, by=str(peer_of(context)))
        else:
            await set_storage_class(self._context, request.name, request.profile, by=str(peer_of(context)))
        return await self.ListStorageClasses(pb.ListStorageClassesRequest(), context)

    async def ShowQuota(self, request: pb.ShowQuotaRequest, context: Context) -> pb.QuotaInfo:
        return _quota(
            await quotas.quota_of(self._context, _holder(request.holder), request.name, all_regions=request.all_regions)
        )

    async def SetQuota(self, request: pb.SetQuotaRequest, context: Context) -> pb.QuotaInfo:
        wanted = Quota(bytes=request.bytes, objects=request.objects)
        return _quota(
            await quotas.set_quota(
                self._context, _holder(request.holder), request.name, wanted, all_regions=request.all_regions
            )
        )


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
        raise InvalidArgument("quota.holder", f"a quota is of a bucket or a user, not of {name[:40]!r}")
    return _HOLDERS[name]


_HOLDERS = {holder.name.lower(): holder for holder in Holder}


def _quota(found: quotas.QuotaView) -> pb.QuotaInfo:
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
