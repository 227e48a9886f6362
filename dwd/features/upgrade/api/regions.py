"""The RegionUpgrades service: messages in, messages out; the work stands in `dwd.features.upgrade.regions`."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

import grpc

from dwd.api.admin.job_access import require_job
from dwd.api.admin.rpc.jobs import job_info
from dwd.base.errors import NotFound
from dwd.base.ids import JobId, job_name
from dwd.features.context import FeatureContext
from dwd.features.upgrade.regions.core.values import REGIONS, RegionStep
from dwd.features.upgrade.wiring import node_upgrades
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import region_upgrades_pb2 as pb
from dwd.pb.admin.v1 import region_upgrades_pb2_grpc

Context = grpc.aio.ServicerContext[Any, Any]


class RegionUpgradesServicer(region_upgrades_pb2_grpc.RegionUpgradesServicer):
    """One a node."""

    def __init__(self, context: FeatureContext) -> None:
        self._context = context

    async def ShowRegionUpgrade(self, request: pb.ShowRegionUpgradeRequest, context: Context) -> pb.RegionUpgrade:
        return await self._status()

    async def ApproveRegionWeight(self, request: pb.ApproveRegionWeightRequest, context: Context) -> pb.RegionUpgrade:
        peer = peer_of(context)
        require_job(self._context.role_of(peer), REGIONS)
        await node_upgrades(self._context).regions.rollouts.approve(request.region, request.percent, by=str(peer))
        return await self._status()

    async def AllowRegionUpgrade(self, request: pb.AllowRegionUpgradeRequest, context: Context) -> pb.RegionUpgrade:
        await node_upgrades(self._context).regions.agent.allow(
            request.target, by=str(peer_of(context)), waivable=request.waivable
        )
        return await self._status()

    async def WithdrawFromRegionUpgrade(
        self, request: pb.WithdrawFromRegionUpgradeRequest, context: Context
    ) -> pb.RegionUpgrade:
        await node_upgrades(self._context).regions.agent.withdraw()
        return await self._status()

    async def _status(self) -> pb.RegionUpgrade:
        parts = node_upgrades(self._context).regions
        consent, itinerary = await parts.agent.consent(), await parts.rollouts.newest()
        here = pb.RegionConsent(allows=consent.target, allowed_by=consent.by, percent=await parts.weight.percent())
        here.waivable.extend(consent.waivable)
        if (claim := consent.live_claim) is not None:
            here.steered_by = f"{job_name(JobId(claim.warrant.job))} of region {claim.region}"
        if itinerary is None:
            return pb.RegionUpgrade(here=here)
        reply = pb.RegionUpgrade(target=itinerary.target, legs=map(_leg, itinerary.legs), here=here)
        with suppress(NotFound):
            row = await self._context.jobs.get(JobId(itinerary.job), deadline=self._context.deadline())
            reply.job.CopyFrom(job_info(self._context, row))
        return reply


def _leg(leg: RegionStep) -> pb.RegionLeg:
    return pb.RegionLeg(
        region=leg.region,
        stage=leg.stage.value,
        percent=leg.percent,
        in_place=leg.in_place,
        awaits=leg.awaits,
        approvals=[pb.WeightApproval(percent=one.percent, by=one.by, unix_ms=one.unix_ms) for one in leg.approvals],
        reason=leg.reason,
    )
