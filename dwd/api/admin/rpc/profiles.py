"""The Profiles service, which lists redundancy profiles such as rs-4-2, and explains which one a bucket gets.

It converts gRPC messages, and delegates the work to `dwd.api.admin.profiles`.
"""

from dwd.api.admin import profiles
from dwd.api.admin.rpc.base import Context, Servicer
from dwd.api.admin.settings.changes import change, parse_edit
from dwd.base.limits import SMALL_BLOCK_BYTES
from dwd.base.policy import AUTO, tier_name
from dwd.base.settings.declaration import TIER
from dwd.blocks.placement.core.choice import describe_shortfall, fallbacks, list_equivalent_profiles
from dwd.blocks.placement.core.domains import Domains
from dwd.blocks.placement.core.profiles import Profile, parse_profile, scheme_for
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import profiles_pb2 as pb
from dwd.pb.admin.v1 import profiles_pb2_grpc


class ProfilesServicer(Servicer, profiles_pb2_grpc.ProfilesServicer):
    async def ListProfiles(self, request: pb.ListProfilesRequest, context: Context) -> pb.ListProfilesReply:
        domains = profiles.get_failure_domains(self._context)
        return pb.ListProfilesReply(
            profiles=[_describe_profile(parse_profile(name), domains) for name in profiles.LISTED],
            cluster=str(domains),
            tier=tier_name(profiles.tier(self._context)),
            default_profile=profiles.default_profile(self._context),
        )

    async def ExplainProfile(self, request: pb.ExplainProfileRequest, context: Context) -> pb.ProfileExplanation:
        policy = profiles.parse_policy(
            profile=AUTO, tier=request.tier, criticality=request.criticality, allow_fallback=False
        )
        domains = profiles.build_hypothetical_domains(devices=request.devices, nodes=request.nodes, zones=request.zones)
        what = request.what
        explanation = await profiles.explain(self._context, what, policy, domains, is_bucket=request.is_bucket)
        profile = explanation.choice.profile
        return pb.ProfileExplanation(
            bucket=explanation.bucket,
            profile=explanation.policy.profile or AUTO,
            tier=tier_name(explanation.policy.tier),
            criticality=explanation.policy.criticality.name.lower(),
            allow_fallback=explanation.policy.allow_fallback,
            stored_as=_describe_profile(profile, explanation.domains),
            reasons=explanation.choice.reasons,
            cluster=str(explanation.domains),
            survives_devices=explanation.choice.survives.devices,
            survives_nodes=explanation.choice.survives.nodes,
            survives_zones=explanation.choice.survives.zones,
            zones=len(explanation.domains.zones),
            small_as=scheme_for(profile, 1).scheme,
            small_bytes=SMALL_BLOCK_BYTES,
            meanwhile=explanation.choice.meanwhile.scheme if explanation.choice.meanwhile is not None else "",
            fallbacks=[alternative.scheme for alternative in fallbacks(profile)],
            stand_ins=[alternative.scheme for alternative in list_equivalent_profiles(profile)],
        )

    async def SetTier(self, request: pb.SetTierRequest, context: Context) -> pb.SetTierReply:
        """Sets the cluster's customer tier if one is given, and returns the current tier."""
        before = profiles.tier(self._context)
        if request.tier:
            await change(self._context, [parse_edit(TIER, request.tier)], by=str(peer_of(context)))
        after = profiles.tier(self._context)
        return pb.SetTierReply(tier=tier_name(after), changed=after is not before)


def _describe_profile(profile: Profile, domains: Domains) -> pb.ProfileView:
    return pb.ProfileView(
        name=profile.name,
        scheme=profile.scheme,
        kind=profile.kind.value,
        overhead=profile.overhead,
        survives=profile.losses_survived,
        devices_min=profile.devices_min,
        missing=describe_shortfall(profile, domains),
    )
