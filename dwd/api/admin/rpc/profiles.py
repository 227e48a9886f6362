"""The Profiles service: messages in, messages out; the verbs themselves stand in `dwd.api.admin.profiles`."""

from __future__ import annotations

from dwd.api.admin import profiles
from dwd.api.admin.rpc.base import Context, Servicer
from dwd.api.admin.settings.changes import change, parse_edit
from dwd.base.limits import SMALL_BLOCK_BYTES
from dwd.base.policy import AUTO, tier_name
from dwd.base.settings.declaration import TIER
from dwd.blocks.placement.core.choice import fallbacks, shortfall, stand_ins
from dwd.blocks.placement.core.domains import Domains
from dwd.blocks.placement.core.profiles import Profile, parse_profile, scheme_for
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import profiles_pb2 as pb
from dwd.pb.admin.v1 import profiles_pb2_grpc


class ProfilesServicer(Servicer, profiles_pb2_grpc.ProfilesServicer):
    async def ListProfiles(self, request: pb.ListProfilesRequest, context: Context) -> pb.ListProfilesReply:
        domains = profiles.domains(self._context)
        return pb.ListProfilesReply(
            profiles=[_view(parse_profile(name), domains) for name in profiles.LISTED],
            cluster=str(domains),
            tier=tier_name(profiles.tier(self._context)),
            default_profile=profiles.default_profile(self._context),
        )

    async def ExplainProfile(self, request: pb.ExplainProfileRequest, context: Context) -> pb.ProfileExplanation:
        asked = profiles.parse_policy(
            profile=AUTO, tier=request.tier, criticality=request.criticality, allow_fallback=False
        )
        imagined = profiles.imagine(devices=request.devices, nodes=request.nodes, zones=request.zones)
        what = request.what
        found = await profiles.explain(self._context, what, asked, imagined, is_bucket=request.is_bucket)
        profile = found.choice.profile
        return pb.ProfileExplanation(
            bucket=found.bucket,
            profile=found.policy.profile or AUTO,
            tier=tier_name(found.policy.tier),
            criticality=found.policy.criticality.name.lower(),
            allow_fallback=found.policy.allow_fallback,
            stored_as=_view(profile, found.domains),
            reasons=found.choice.reasons,
            cluster=str(found.domains),
            survives_devices=found.choice.survives.devices,
            survives_nodes=found.choice.survives.nodes,
            survives_zones=found.choice.survives.zones,
            zones=len(found.domains.zones),
            small_as=scheme_for(profile, 1).scheme,
            small_bytes=SMALL_BLOCK_BYTES,
            meanwhile=found.choice.meanwhile.scheme if found.choice.meanwhile is not None else "",
            fallbacks=[other.scheme for other in fallbacks(profile)],
            stand_ins=[other.scheme for other in stand_ins(profile)],
        )

    async def SetTier(self, request: pb.SetTierRequest, context: Context) -> pb.SetTierReply:
        before = profiles.tier(self._context)
        if request.tier:
            await change(self._context, [parse_edit(TIER, request.tier)], by=str(peer_of(context)))
        after = profiles.tier(self._context)
        return pb.SetTierReply(tier=tier_name(after), changed=after is not before)


def _view(profile: Profile, domains: Domains) -> pb.ProfileView:
    return pb.ProfileView(
        name=profile.name,
        scheme=profile.scheme,
        kind=profile.kind.value,
        overhead=profile.overhead,
        survives=profile.losses_survived,
        devices_min=profile.devices_min,
        missing=shortfall(profile, domains),
    )
