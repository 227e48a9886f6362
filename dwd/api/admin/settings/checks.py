"""Validates proposed setting values against the cluster's current state, such as its devices and regions.

A setting's own declaration cannot make these checks, because it sees only the value.
"""

from collections.abc import Callable, Mapping
from functools import partial

from dwd.api.admin import profiles
from dwd.api.admin.context import AdminContext
from dwd.base.errors import InvalidArgument
from dwd.base.ids import CONTROL_GROUP
from dwd.base.policy import AUTO, Goal, Policy
from dwd.base.settings.declaration import TIER, AnySetting, Values
from dwd.base.settings.proposal import no_effect_error
from dwd.blocks.devices.core.scrub_schedule import PERIOD_DAYS, WINDOW, YEARLY_BUDGET
from dwd.blocks.healing.core.heal_settings import PACE
from dwd.blocks.placement.core.choice import validate
from dwd.blocks.placement.core.remote_tiers import is_remote_tier
from dwd.blocks.placement.goals import GOAL, policy_of, with_goal
from dwd.blocks.placement.one_node_writes import ONE_NODE_WRITES, Mode, explain_demand
from dwd.blocks.placement.settings import CLASS_PLACES, DEFAULT_PROFILE
from dwd.cluster.survival.core.forecast import require_achievable
from dwd.cluster.survival.core.goals import BucketGoal
from dwd.meta.core.control.lookup import node_name
from dwd.meta.settings import VERSION_MAX
from dwd.regions.replication.schedule import BANDWIDTH

Check = Callable[[AdminContext, Values], None]
"""A function that validates the proposed values for the scope being changed. It raises a DwError to refuse them."""


def _require_usable_profile(setting: AnySetting, context: AdminContext, values: Values) -> None:
    place = values[setting]
    if place in {None, AUTO}:
        return
    if not is_remote_tier(place):
        validate(Policy(profile=place, goal=values[GOAL]), profiles.get_failure_domains(context), values[TIER])
    elif not values.stored.setting(place):
        raise InvalidArgument(
            "settings.no_such_depot",
            f"{setting.name} would refer to a remote tier that does not exist",
            hint="run `dwctl storage-class set CLASS --remote REMOTE/BUCKET` to create one",
        )


def _require_achievable_goal(context: AdminContext, values: Values) -> None:
    """Checks that the cluster can meet the survival goal, which names the kind of failure that data must survive.

    A goal for the whole cluster is checked for each bucket that it would apply to, and for a new bucket with
    default settings.
    """
    goal, bucket, meta = values[GOAL], values.scope.bucket, context.meta
    if goal is Goal.NONE:
        return
    if bucket:
        policies = {policy_of(row, values.stored): bucket for row in (meta.view.bucket(bucket),) if row}
    else:
        policies = {Policy(profile=values[DEFAULT_PROFILE], goal=goal): ""}
        for policy, names in meta.view.buckets_by_policy().items():
            affected = (name for name in reversed(names) if GOAL.effective_value(values.stored, bucket=name) is goal)
            if example := next(affected, ""):
                policies[with_goal(policy, goal)] = example
    shards = meta.holders(bucket) if bucket else meta.shards()
    aims = [BucketGoal(bucket=name, policy=policy, shards=shards) for policy, name in policies.items()]
    require_achievable(aims, meta.view.topology(), context.topology.devices().values(), context.topology.layout())


def _require_no_demand_for_two_copies(context: AdminContext, values: Values) -> None:
    row = context.meta.view.bucket(values.scope.bucket) if values.scope.bucket else None
    if row is None or values[ONE_NODE_WRITES] is not Mode.ON:
        return
    if demand := explain_demand(row.name, policy_of(row, values.stored), values.stored):
        raise no_effect_error(
            ONE_NODE_WRITES, f"bucket {row.name} {demand}", hint=f"see `dwctl bucket show {row.name}`"
        )


def _require_devices(setting: AnySetting, context: AdminContext, values: Values) -> None:
    node, topology = values.scope.node, context.meta.view.topology()
    if node is not None and not any(row.node == node for row in topology.devices):
        raise no_effect_error(setting, f"{node_name(topology, node)} has no devices", hint="see `dwctl device list`")


def _require_peer_region(context: AdminContext, values: Values) -> None:
    federation = context.meta.view.federation()
    if federation is None:
        raise no_effect_error(BANDWIDTH, "this cluster has no other regions", hint="see `dwctl region --help`")
    if values.scope.region == federation.own.number:
        raise no_effect_error(BANDWIDTH, "a region does not replicate to itself", hint="specify the destination region")


def _require_no_downgrade(context: AdminContext, values: Values) -> None:
    limit, active = values[VERSION_MAX], context.meta.version(CONTROL_GROUP)
    if limit is not None and limit < active:
        raise no_effect_error(
            VERSION_MAX,
            f"version {active} is already active, and a setting cannot lower it",
            hint=f"specify {active} or higher",
        )


CHECKED_WHEN_UNSET = frozenset({GOAL.name})
"""The settings that are also validated when they are unset.

When a bucket's own value is unset, the bucket inherits the cluster's value. That value may not be valid for this
bucket.
"""
CHECKS: Mapping[AnySetting, Check] = {
    **{setting: partial(_require_usable_profile, setting) for setting in CLASS_PLACES.values()},
    BANDWIDTH: _require_peer_region,
    DEFAULT_PROFILE: partial(_require_usable_profile, DEFAULT_PROFILE),
    GOAL: _require_achievable_goal,
    ONE_NODE_WRITES: _require_no_demand_for_two_copies,
    **{setting: partial(_require_devices, setting) for setting in (PACE, PERIOD_DAYS, WINDOW, YEARLY_BUDGET)},
    VERSION_MAX: _require_no_downgrade,
}
