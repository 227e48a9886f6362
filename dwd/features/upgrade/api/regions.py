"""Implements the admin service "RegionUpgrades" on top of `dwd.features.upgrade.regions`."""

from contextlib import suppress
from typing import Any

import grpc

from dwd.api.admin.job_access import require_job_permission
from dwd.api.admin.rpc.jobs import job_info
from dwd.base.errors import NotFound
from dwd.base.ids import JobId, job_name
from dwd.features.context import FeatureContext
from dwd.features.upgrade.regions.core.values import REGIONS, RegionStep
from dwd.features.upgrade.regions.store import RolloutStore
from dwd.features.upgrade.regions.weight import Weight
from dwd.features.upgrade.wiring import region_agent
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import region_upgrades_pb2 as pb
from dwd.pb.admin.v1 import region_upgrades_pb2_grpc

Context = grpc.aio.ServicerContext[Any, Any]


class RegionUpgradesServicer(region_upgrades_pb2_grpc.RegionUpgradesServicer):
    def __init__(self, context: FeatureContext) -> None:
        self._context, self._agent = context, region_agent(context)
        self._rollouts, self._weight = RolloutStore(context.meta, context.clock), Weight(context.meta, context.clock)

    async def ShowRegionUpgrade(self, request: pb.ShowRegionUpgradeRequest, context: Context) -> pb.RegionUpgrade:
        return await self._read_status()

    async def ApproveRegionWeight(self, request: pb.ApproveRegionWeightRequest, context: Context) -> pb.RegionUpgrade:
        """Approves a region's traffic weight, in percent, during a multi-region upgrade."""
        peer = peer_of(context)
        require_job_permission(self._context.role_of(peer), REGIONS)
        await self._rollouts.approve(request.region, request.percent, by=str(peer))
        return await self._read_status()

    async def AllowRegionUpgrade(self, request: pb.AllowRegionUpgradeRequest, context: Context) -> pb.RegionUpgrade:
        await self._agent.allow_upgrade(request.target, by=str(peer_of(context)), waivable=request.waivable)
        return await self._read_status()

    async def WithdrawFromRegionUpgrade(
        self, request: pb.WithdrawFromRegionUpgradeRequest, context: Context
    ) -> pb.RegionUpgrade:
        await self._agent.withdraw()
        return await self._read_status()

    async def _read_status(self) -> pb.RegionUpgrade:
        consent, rollout = await self._agent.read_consent(), await self._rollouts.newest()
        here = pb.RegionConsent(
            allows=consent.target, allowed_by=consent.by, percent=await self._weight.compute_percent()
        )
        here.waivable.extend(consent.waivable)
        if (claim := consent.live_claim) is not None:
            here.steered_by = f"{job_name(JobId(claim.warrant.job))} of region {claim.region}"
        if rollout is None:
            return pb.RegionUpgrade(here=here)
        reply = pb.RegionUpgrade(target=rollout.target, legs=map(_encode_step, rollout.legs), here=here)
        with suppress(NotFound):
            row = await self._context.jobs.get(JobId(rollout.job), deadline=self._context.deadline())
            reply.job.CopyFrom(job_info(self._context, row))
        return reply


def _encode_step(leg: RegionStep) -> pb.RegionLeg:
    return pb.RegionLeg(
        region=leg.region,
        stage=leg.stage.value,
        percent=leg.percent,
        in_place=leg.in_place,
        awaits=leg.awaits,
        approvals=[
            pb.WeightApproval(percent=approval.percent, by=approval.by, unix_ms=approval.unix_ms)
            for approval in leg.approvals
        ],
        reason=leg.reason,
    )
