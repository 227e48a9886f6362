"""The BucketRegions service, which shows and changes a bucket's multi-region settings."""

import asyncio
from dataclasses import replace

from dwd.api.admin.context import OPERATOR
from dwd.api.admin.rpc.base import Context, Servicer
from dwd.base.errors import InvalidArgument, SafetyRefused
from dwd.base.regions import Federation
from dwd.base.replication import (
    REPLICATION,
    Consistency,
    Replication,
    RpoGuard,
    Rule,
    decode_replication,
    encode_replication,
    parse_consistency,
)
from dwd.base.strong_buckets import PactState
from dwd.meta.freshness import FRESHNESS_SECONDS
from dwd.meta.view import ControlView
from dwd.objects.read_through import open_seeding
from dwd.objects.removed_regions import record_removals
from dwd.objects.replication import refuse_stale_copies, require_catch_up_sources, validate_data_regions
from dwd.pb.admin.v1 import bucket_regions_pb2 as pb
from dwd.pb.admin.v1 import bucket_regions_pb2_grpc
from dwd.regions.strong.core import bucket_config

RPO_SECONDS_MIN = 5
"""The shortest recovery point objective (RPO) that a bucket may have.

A bucket's writes can be slowed while its replication lag exceeds its RPO. Lag is measured only once a second, so a
shorter RPO would also slow down a bucket that is not lagging.
"""
SWITCH_SECONDS = 8.0
"""How long a call waits for strong consistency to turn on or off. Background workers then finish the switch."""


class BucketRegionsServicer(Servicer, bucket_regions_pb2_grpc.BucketRegionsServicer):
    async def GetBucketRegions(self, request: pb.GetBucketRegionsRequest, context: Context) -> pb.BucketRegionsInfo:
        return await self._describe_bucket(request.bucket)

    async def SetBucketRegions(self, request: pb.SetBucketRegionsRequest, context: Context) -> pb.BucketRegionsInfo:
        federation, settings = await self._read_replication(request.bucket)
        await self._allow_vote_recovery(request)
        if request.regions and request.everywhere:
            raise InvalidArgument("geo.invalid_region", "specify either a list of regions or all regions, not both")
        if request.regions or request.everywhere:
            after = replace(settings, regions=validate_data_regions(federation, request.regions), rules=())
            settings = await self._change_regions(request, federation, settings, after)
        if request.redirect and not any(
            region.s3_url for region in federation.charter.members() if settings.is_full_replica(region)
        ):
            raise InvalidArgument(
                "geo.no_s3_url",
                "none of the bucket's regions has an S3 URL configured",
                hint="run `dwctl region set REGION --s3-url URL` first",
            )
        if request.HasField("redirect"):
            settings = replace(settings, redirect=request.redirect)
        if request.HasField("read_through"):
            settings = replace(settings, read_through=request.read_through)
        level = parse_consistency(request.consistency) if request.consistency else None
        if level is not None and level is not Consistency.STRONG:
            settings = replace(settings, consistency=level)
        if request.survive_region:
            self._require_survives_region_loss(request.bucket, federation, settings, level)
        settings = _apply_rpo(settings, request)
        document, deadline = encode_replication(settings), self._context.deadline()
        await self._context.objects.set_document(OPERATOR, request.bucket, REPLICATION, document, deadline=deadline)
        return await self._describe_bucket(
            request.bucket, await self._switch_strong_consistency(request.bucket, settings, level, deadline)
        )

    async def _switch_strong_consistency(
        self, bucket: str, settings: Replication, level: Consistency | None, deadline: float
    ) -> str:
        """Turns strong consistency on or off, and returns what the switch is still waiting for."""
        switch, strong_config = (
            self._context.regions.strong,
            self._context.regions.objects.meta.view.get_strong_config(bucket),
        )
        if level is Consistency.STRONG:
            await switch.turn_on(bucket, settings, deadline=deadline)
        elif level is not None and strong_config is not None:
            await switch.turn_off(strong_config, deadline=deadline)
        waits_for = await switch.finish_transition(bucket, patience_seconds=SWITCH_SECONDS, deadline=deadline)
        if (
            level is Consistency.STRONG
            and not waits_for
            and (strong_config is None or strong_config.state is PactState.OPENING)
        ):
            await asyncio.sleep(FRESHNESS_SECONDS)  # until then a node may not know it, and read at the earlier level
        return waits_for

    async def _allow_vote_recovery(self, request: pb.SetBucketRegionsRequest) -> None:
        if not request.relearn_without:
            return
        regions = self._context.regions
        strong_config = regions.objects.meta.view.get_strong_config(request.bucket)
        if strong_config is None:
            raise InvalidArgument(
                "geo.invalid_level", f"bucket {request.bucket} does not use strong consistency, so it has no voters"
            )
        await regions.strong.describe_absent_voters(strong_config, relearn_without=request.relearn_without)

    async def _change_regions(
        self, request: pb.SetBucketRegionsRequest, federation: Federation, before: Replication, after: Replication
    ) -> Replication:
        objects, deadline = self._context.regions.objects, self._context.deadline()
        if not request.with_stale_copies:
            await refuse_stale_copies(objects, federation, request.bucket, before, after, deadline=deadline)
        await require_catch_up_sources(objects, federation, before, after)
        await record_removals(objects, federation, request.bucket, before, after)
        return after.plan_seeding(before, federation, objects.clock.unix_ms())

    def _require_survives_region_loss(
        self, bucket: str, federation: Federation, settings: Replication, level: Consistency | None
    ) -> None:
        strong_config, reason = (
            self._context.regions.objects.meta.view.get_strong_config(bucket),
            "it does not use strong consistency",
        )
        if level is Consistency.STRONG or (
            level is None and strong_config is not None and strong_config.state is PactState.ACTIVE
        ):
            config = federation.charter
            survives, reason = bucket_config.assess_region_loss(
                config, strong_config or bucket_config.build_config(config, bucket, 0, settings)
            )
            if survives:
                return
        raise SafetyRefused(
            "geo.no_survival",
            f"bucket {bucket} does not meet the survival goal `region`: {reason}",
            hint="turn on --consistency strong with three regions, one of which can be a witness",
        )

    async def _describe_bucket(self, bucket: str, waits_for: str = "") -> pb.BucketRegionsInfo:
        federation, settings = await self._read_replication(bucket)
        regions, config = self._context.regions, federation.charter
        info = _build_info(regions.objects.meta.view, bucket, federation, settings)
        if strong_config := regions.objects.meta.view.get_strong_config(bucket):
            if strong_config.state is not PactState.ACTIVE and not waits_for:
                waits_for = await regions.strong.find_blocker(strong_config, deadline=self._context.deadline())
            survives, survival = bucket_config.assess_region_loss(config, strong_config)
            strong = pb.StrongBucketInfo(
                state=strong_config.state.name.lower(),
                waits_for=waits_for,
                voters=[config.region_by_number(number).name for number in strong_config.voters],
                majority=strong_config.majority,
                survives_region=survives,
                survival=survival,
                absent=""
                if strong_config.state is PactState.OPENING
                else await regions.strong.describe_absent_voters(strong_config),
            )
            info.MergeFrom(pb.BucketRegionsInfo(consistency=Consistency.STRONG, strong=strong))
        return info

    async def _read_replication(self, bucket: str) -> tuple[Federation, Replication]:
        deadline = self._context.deadline()
        federation = await self._context.regions.paxos.read_federation(deadline=deadline)
        document = await self._context.objects.document(OPERATOR, bucket, REPLICATION, deadline=deadline)
        return federation, decode_replication(document)


def _apply_rpo(settings: Replication, request: pb.SetBucketRegionsRequest) -> Replication:
    seconds = request.rpo_seconds if request.HasField("rpo_seconds") else settings.rpo_seconds
    guard = request.rpo_guard or (settings.rpo_guard if seconds else RpoGuard.OFF)
    if guard not in tuple(RpoGuard):
        raise InvalidArgument("geo.invalid_rpo", f"the RPO guard must be one of {', '.join(RpoGuard)}")
    if 0 < seconds < RPO_SECONDS_MIN:
        raise InvalidArgument(
            "geo.invalid_rpo",
            f"the RPO must be at least {RPO_SECONDS_MIN} s",
            hint="for zero data loss, use --consistency quorum",
        )
    if guard != RpoGuard.OFF and not seconds:
        raise InvalidArgument("geo.invalid_rpo", "the RPO guard requires an RPO", hint="pass --rpo SECONDS")
    return replace(settings, rpo_seconds=seconds, rpo_guard=RpoGuard(guard))


def _build_info(view: ControlView, bucket: str, federation: Federation, settings: Replication) -> pb.BucketRegionsInfo:
    holders = [region.name for region in federation.charter.members() if settings.is_stored_in(region)]
    return pb.BucketRegionsInfo(
        bucket=bucket,
        regions=holders,
        everywhere=not settings.regions,
        consistency=settings.consistency,
        rpo_seconds=settings.rpo_seconds,
        rpo_guard=settings.rpo_guard,
        quorum=sum(map(settings.is_full_replica, federation.charter.members())) // 2 + 1,
        read_through=settings.read_through,
        redirect=settings.redirect,
        partial=None if settings.is_full_replica(federation.own) else True,
        seeding=bool(open_seeding(view, federation.own, settings, bucket)),
        rules=[
            _describe_rule(rule)
            for region in filter(settings.is_filtered, federation.charter.members())
            for rule in settings.rules
            if rule.region == region.name
        ],
    )


def _describe_rule(rule: Rule) -> str:
    tags = "".join(f", tag {key!r} = {value!r}" for key, value in rule.tags)
    return f"{rule.region} receives prefix {rule.prefix!r}{tags}{'' if rule.enabled else ' (disabled)'}"
