"""The ClusterSettings service, which lists, explains, changes and rolls back cluster-wide settings.

It converts gRPC messages, and delegates the work to `dwd.api.admin.settings`.
"""

from collections import defaultdict
from collections.abc import Iterator
from functools import partial

from dwd.api.admin import profiles
from dwd.api.admin.admin_only import require_admin_for
from dwd.api.admin.context import AdminContext
from dwd.api.admin.points import SETTINGS_RISKS
from dwd.api.admin.rpc.base import Context, Servicer
from dwd.api.admin.rpc.cluster_settings import certificates, queries
from dwd.api.admin.rpc.cluster_settings.in_use import CURRENT, check_on_nodes, report_local_values
from dwd.api.admin.settings.changes import Plan, apply_plan, make_plan, parse_edit, plan_edits, plan_rollback
from dwd.api.admin.settings.names import format_scope, look_up_setting, require_scope, resolve_setting_scope
from dwd.api.admin.settings.snapshot import Snapshot
from dwd.base.errors import InvalidArgument, Unavailable
from dwd.base.policy import Policy, tier_name
from dwd.base.settings.declaration import TIER
from dwd.base.settings.proposal import Proposal
from dwd.base.units import counted, join_first_few
from dwd.blocks.placement.core.choice import Choice, choose_profile
from dwd.blocks.placement.goals import group_buckets_by_policy
from dwd.blocks.placement.settings import DEFAULT_PROFILE
from dwd.meta.core.control.settings.commands import SettingEdit
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import settings_pb2 as pb
from dwd.pb.admin.v1 import settings_pb2_grpc

BUCKETS_NAMED = 3


class ClusterSettingsServicer(Servicer, settings_pb2_grpc.ClusterSettingsServicer):
    async def ListClusterSettings(
        self, request: pb.ListClusterSettingsRequest, context: Context
    ) -> pb.ListClusterSettingsReply:
        return await queries.list_values(self._context, request)

    async def ExplainSetting(self, request: pb.ExplainSettingRequest, context: Context) -> pb.SettingExplanation:
        return await queries.explain(self._context, request)

    async def ListSettingVersions(
        self, request: pb.ListSettingVersionsRequest, context: Context
    ) -> pb.ListSettingVersionsReply:
        return await queries.list_versions(self._context, request)

    async def PlanSettings(self, request: pb.SettingsChangeRequest, context: Context) -> pb.SettingsChange:
        return self._describe_plan(
            await make_plan(
                self._context, partial(self._plan_request, request), expected=_get_expected_version(request)
            )
        )

    async def ChangeSettings(self, request: pb.SettingsChangeRequest, context: Context) -> pb.SettingsChange:
        peer = peer_of(context)

        def plan_and_authorize(snapshot: Snapshot) -> Plan:
            """Plans the change, and then checks the caller's permissions.

            The plan comes first, because only the plan shows which settings a rollback changes.
            """
            plan = self._plan_request(request, snapshot)
            require_admin_for(self._context, peer, "change", plan.proposal.edits)
            return plan

        plan, version = await apply_plan(
            self._context,
            plan_and_authorize,
            by=str(peer),
            reason=request.reason,
            expected=_get_expected_version(request),
        )
        reply = self._describe_plan(plan)
        keys = [effect.setting.key_for_scope(effect.scope) for effect in plan.proposal.effects()]
        nodes = await check_on_nodes(self._context, keys, plan.proposal.after, version, catch_up=True)
        reply.version, reply.nodes = version, len(nodes)
        reply.pending.extend(node for node in nodes if node.state != CURRENT)
        return reply

    async def StoreTlsCertificate(
        self, request: pb.StoreTlsCertificateRequest, context: Context
    ) -> pb.StoredS3Certificate:
        return await certificates.store_certificate(self._context, request, self._describe_plan)

    async def ListTlsCertificates(
        self, request: pb.ListTlsCertificatesRequest, context: Context
    ) -> pb.ListTlsCertificatesReply:
        return certificates.list_certificates(self._context)

    async def TellSettingsInUse(self, request: pb.SettingsInUseRequest, context: Context) -> pb.SettingsInUse:
        """Returns the setting values that this node uses. Nodes call it on each other."""
        return await report_local_values(self._context, request)

    def _plan_request(self, request: pb.SettingsChangeRequest, snapshot: Snapshot) -> Plan:
        if request.HasField("rollback") == bool(request.wishes):
            raise InvalidArgument(
                "settings.request",
                "a request must contain either setting changes or a rollback",
                hint="specify exactly one of them",
            )
        if request.wishes:
            return plan_edits(self._context, [self._parse_edit(requested) for requested in request.wishes], snapshot)
        rollback = request.rollback
        name = rollback.name and look_up_setting(self._context, rollback.name).name
        skip = {look_up_setting(self._context, skipped).name for skipped in rollback.skip}
        return plan_rollback(self._context, rollback.to if rollback.HasField("to") else None, name, skip, snapshot)

    def _parse_edit(self, requested: pb.SettingWish) -> SettingEdit:
        setting = look_up_setting(self._context, requested.name)
        scope = resolve_setting_scope(
            self._context, node=requested.node, bucket=requested.bucket, region=requested.region
        )
        require_scope(setting, scope)
        text = requested.value if requested.HasField("value") else None
        return parse_edit(setting, text, node=scope.node, bucket=scope.bucket, region=scope.region)

    def _describe_plan(self, plan: Plan) -> pb.SettingsChange:
        moves = (
            pb.SettingMove(
                name=effect.setting.name,
                scope=format_scope(self._context, effect.scope),
                before=effect.setting.kind.show(effect.before.value),
                after=effect.setting.kind.show(effect.after.value),
                before_source=effect.before.level,
                after_source=effect.after.level,
            )
            for effect in plan.proposal.effects()
        )
        return pb.SettingsChange(
            base_version=plan.version,
            changes=bool(plan.proposal.edits),
            effects=moves,
            notes=(*plan.notes, *describe_side_effects(self._context, plan.proposal)),
            dangers=plan.proposal.list_warnings(),
            risks=[risk for hook in SETTINGS_RISKS.load_all() for risk in hook(self._context, plan.proposal)],
        )


def describe_side_effects(context: AdminContext, proposal: Proposal) -> Iterator[str]:
    """Yields sentences that describe the side effects of a proposed change."""
    tier = TIER.effective_value(proposal.after)
    for setting, wanted in proposal.find_overridden_defaults():
        show = setting.kind.show
        yield (
            f"{setting.name} remains {show(setting.effective_value(proposal.after))} because it is set explicitly; "
            f"tier {tier_name(tier)} would use {show(wanted.value)}."
        )
    for setting, why in proposal.find_newly_ineffective():
        yield f"{setting.name} is set but will have no effect: {why}."
    if tier is not TIER.effective_value(proposal.before):
        yield from _describe_profile_changes(context, proposal)


def _get_expected_version(request: pb.SettingsChangeRequest) -> int | None:
    return request.if_version if request.HasField("if_version") else None


def _describe_profile_changes(context: AdminContext, proposal: Proposal) -> Iterator[str]:
    try:
        domains = profiles.get_failure_domains(context)
    except Unavailable:
        return

    def compare_profiles(policy: Policy) -> tuple[str, str]:
        before, after = (
            _describe_choice(choose_profile(policy, domains, TIER.effective_value(settings)))
            for settings in (proposal.before, proposal.after)
        )
        return before, after

    buckets: defaultdict[tuple[str, str], list[str]] = defaultdict(list)
    for policy, names in group_buckets_by_policy(context.meta.view, proposal.after).items():
        buckets[compare_profiles(policy)] += names
    described = {join_first_few(sorted(names), BUCKETS_NAMED): move for move, names in buckets.items()}
    described["new buckets"] = compare_profiles(Policy(profile=DEFAULT_PROFILE.effective_value(proposal.after)))
    lines = [
        f"New objects in {bucket_names} will be stored as {new} instead of {old}."
        for bucket_names, (old, new) in described.items()
        if old != new
    ]
    if lines:
        yield from lines
        yield "Existing objects change only to gain protection; `dwctl bucket set-profile BUCKET auto` converts all."
    else:
        yield f"With {domains}, every bucket keeps its profile."


def _describe_choice(choice: Choice) -> str:
    profile = choice.meanwhile or choice.profile
    return (
        f"{profile.scheme} (survives {counted(profile.losses_survived, 'lost device')}, costs {profile.overhead:.2f}x)"
    )
