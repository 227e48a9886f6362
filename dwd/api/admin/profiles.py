"""Lists redundancy profiles, and explains which profile a bucket gets and why."""

from dwd.api.admin.context import AdminContext
from dwd.base.errors import InvalidArgument, NotFound, Unavailable
from dwd.base.frozen import frozen
from dwd.base.policy import AUTO, CRITICALITIES, TIERS, Criticality, Policy, Tier
from dwd.base.settings.declaration import TIER
from dwd.blocks.placement.core.choice import Choice, choose_profile
from dwd.blocks.placement.core.domains import Domains, build_even_domains
from dwd.blocks.placement.core.profiles import ALIASES, parse_profile
from dwd.blocks.placement.policies import layout_domains
from dwd.blocks.placement.settings import DEFAULT_PROFILE
from dwd.meta.core.control.queries import GetBucket

LISTED = (
    "none",
    "replica-2",
    "replica-3",
    "replica-4",
    "replica-5",
    "rs-2-1",
    "rs-4-2",
    "rs-6-3",
    "rs-8-4",
    "rs-10-2",
    "rs-16-4",
    "raid6-2",
    "raid6-4",
    "raid6-8",
    "raidz3-3",
    "raidz3-5",
    *ALIASES,
)
"""The profiles shown in listings: those that are typical or known from other systems."""


@frozen
class Explanation:
    """A profile choice and its inputs. `bucket` is empty if none was named. `domains` may be hypothetical."""

    bucket: str
    policy: Policy
    choice: Choice
    domains: Domains


def get_failure_domains(context: AdminContext) -> Domains:
    """Returns the cluster's failure domains. Raises Unavailable while the cluster has no device layout yet."""
    return layout_domains(context.topology.layout())


def tier(context: AdminContext) -> Tier:
    """Returns the cluster's customer tier, a setting that guides the automatic choice of redundancy profiles."""
    return TIER.effective_value(context.meta.view.topology())


def default_profile(context: AdminContext) -> str:
    return DEFAULT_PROFILE.effective_value(context.meta.view.topology())


async def explain(
    context: AdminContext, what: str, asked: Policy, imagined: Domains | None, *, is_bucket: bool = False
) -> Explanation:
    """Explains the choice of a redundancy profile. Raises NotFound or InvalidArgument.

    `what` names a profile or a bucket. If it could be either, it is a profile unless `is_bucket` is set. If `what` is
    empty, the choice follows the policy in `asked`. A customer tier or criticality in `asked` overrides that of the
    bucket. `imagined` gives hypothetical failure domains to use instead of the cluster's.
    """
    bucket, policy = "", asked
    if is_bucket or (what and not _is_profile(what)):
        row = (await context.meta.read(GetBucket(name=what), deadline=context.deadline())).bucket
        if row is None:
            raise NotFound(
                "objects.no_such_bucket",
                f"{what[:64]!r} is neither a profile nor a bucket",
                hint="run `dwctl profile list` or `dwctl bucket list` to see valid names",
            )
        bucket = row.name
        policy = Policy(
            profile=row.profile,
            tier=asked.tier or row.tier,
            criticality=asked.criticality or row.criticality,
            allow_fallback=row.allow_fallback,
            goal=context.topology.goal(row.name),
        )
    elif what:
        policy = Policy(profile=what, tier=asked.tier, criticality=asked.criticality)
    failure_domains = imagined or get_failure_domains(context)
    return Explanation(
        bucket=bucket,
        policy=policy,
        choice=choose_profile(policy, failure_domains, tier(context)),
        domains=failure_domains,
    )


def resolve_scheme(context: AdminContext, policy: Policy) -> str:
    """Returns the redundancy scheme, such as rs-4-2, that the policy currently selects.

    Returns "" while the cluster has no layout, which is the map that assigns blocks to devices.
    """
    try:
        failure_domains = get_failure_domains(context)
    except Unavailable:
        return ""
    chosen = choose_profile(policy, failure_domains, tier(context))
    return (chosen.meanwhile or chosen.profile).scheme


def build_hypothetical_domains(*, devices: int, nodes: int, zones: int) -> Domains | None:
    """Builds hypothetical failure domains, or returns None if all counts are 0. Raises InvalidArgument."""
    return build_even_domains(devices=devices, nodes=nodes, zones=zones) if devices or nodes or zones else None


def parse_policy(*, profile: str, tier: str, criticality: str, allow_fallback: bool) -> Policy:
    """Builds a policy from user-facing names. An empty name selects the default. Raises InvalidArgument."""
    return Policy(
        profile=profile,
        tier=parse_tier(tier) if tier else Tier.CLUSTER,
        criticality=_parse_criticality(criticality) if criticality else Criticality.NORMAL,
        allow_fallback=allow_fallback,
    )


def parse_tier(name: str) -> Tier:
    parsed_tier = TIERS.get(name.lower())
    if parsed_tier is None:
        raise InvalidArgument(
            "profile.no_such_tier", f"unknown tier {name[:40]!r}", hint=f"use one of {', '.join(TIERS)}"
        )
    return parsed_tier


def _parse_criticality(name: str) -> Criticality:
    criticality = CRITICALITIES.get(name.lower())
    if criticality is None:
        names = ", ".join(c for c in CRITICALITIES)
        raise InvalidArgument(
            "profile.no_such_criticality", f"unknown criticality {name[:40]!r}", hint=f"use one of {names}"
        )
    return criticality


def _is_profile(name: str) -> bool:
    if name == AUTO:
        return True
    try:
        parse_profile(name)
    except InvalidArgument:
        return False
    return True
