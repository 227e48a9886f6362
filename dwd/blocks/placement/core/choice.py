"""Chooses the redundancy profile for a bucket's blocks, as requested or automatically, and explains the choice.

The profile `auto` lets dwd choose the redundancy. In the names of other profiles, replica-N means N copies, and rs-K-M
means Reed-Solomon with K data and M parity fragments. `auto` chooses in two steps.

1. It looks up how many losses a block must survive, by customer tier and the bucket's criticality:

       tier            low   normal   high   critical
       individual       1      1       2        2
       smb              1      2       2        3       (the default tier)
       enterprise       2      2       3        4
       high-stakes      3      3       4        4
       hyperscale       2      4       4        4

2. It picks the cheapest profile that survives that many losses on the available failure domains. The domains are
   the nodes, or the devices if there is only one node. Each entry below gives a minimum number of domains and a
   profile. The choice is the last entry in the column for which the cluster has enough domains:

       survives 1         survives 2         survives 3         survives 4
        1  none            1  none            1  none            1  none
        2  replica-2       2  replica-2       2  replica-2       2  replica-2
        4  rs-2-1          3  replica-3       3  replica-3       3  replica-3
        7  rs-4-1          4  rs-2-2          4  replica-4       4  replica-4
                           5  rs-3-2          5  rs-2-3          5  replica-5
                           6  rs-4-2          6  rs-3-3          6  rs-2-4
                          12  rs-10-2 *       7  rs-4-3          7  rs-3-4
                                              9  rs-6-3          8  rs-4-4
                                                                10  rs-6-4
                                                                12  rs-8-4
                                                                20  rs-16-4 *

   * for the tier hyperscale only: wide stripes use the least space, but cost the most to rebuild.

Every entry keeps accepting writes while one of at least three domains is down, or two of at least six. Those writes
still survive one more loss.

In a cluster with several zones, `auto` can also consider the loss of a zone. It does so for the tier enterprise and
above, and for the criticality high and above. It then chooses among the entries that survive the loss of a zone, if
there are any. A bucket's survival goal likewise limits the choice to the entries that meet the goal.

If too few devices accept data for a profile, equivalent profiles are tried in order. They survive as many losses with
fewer fragments, so they are just as durable but use more space. Weaker profiles with plain replicas are tried last, and
only if the bucket allows that. A fallback is never a single copy, but see `dwd.blocks.placement.one_node_writes`.
"""

from functools import lru_cache

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import frozen
from dwd.base.policy import AUTO, Criticality, Goal, Policy, Tier, tier_name
from dwd.base.settings.declaration import TIER
from dwd.base.units import counted
from dwd.blocks.placement.core.domains import Domains, Survived, compute_spread, compute_tolerance, meets_goal
from dwd.blocks.placement.core.profiles import COPIES_MAX, Kind, Profile, parse_profile

TIER_DEFAULT = TIER.default

_BY_CRITICALITY = (Criticality.LOW, Criticality.NORMAL, Criticality.HIGH, Criticality.CRITICAL)
LOSSES: dict[Tier, dict[Criticality, int]] = {
    tier: dict(zip(_BY_CRITICALITY, losses, strict=True))
    for tier, losses in {
        Tier.INDIVIDUAL: (1, 1, 2, 2),
        Tier.SMB: (1, 2, 2, 3),
        Tier.ENTERPRISE: (2, 2, 3, 4),
        Tier.HIGH_STAKES: (3, 3, 4, 4),
        Tier.HYPERSCALE: (2, 4, 4, 4),
    }.items()
}
LADDERS: dict[int, tuple[tuple[int, str], ...]] = {
    1: ((1, "none"), (2, "replica-2"), (4, "rs-2-1"), (7, "rs-4-1")),
    2: ((1, "none"), (2, "replica-2"), (3, "replica-3"), (4, "rs-2-2"), (5, "rs-3-2"), (6, "rs-4-2"), (12, "rs-10-2")),
    3: (
        (1, "none"),
        (2, "replica-2"),
        (3, "replica-3"),
        (4, "replica-4"),
        (5, "rs-2-3"),
        (6, "rs-3-3"),
        (7, "rs-4-3"),
        (9, "rs-6-3"),
    ),
    4: (
        (1, "none"),
        (2, "replica-2"),
        (3, "replica-3"),
        (4, "replica-4"),
        (5, "replica-5"),
        (6, "rs-2-4"),
        (7, "rs-3-4"),
        (8, "rs-4-4"),
        (10, "rs-6-4"),
        (12, "rs-8-4"),
        (20, "rs-16-4"),
    ),
}
WIDE = frozenset({"rs-10-2", "rs-16-4"})
ZONES_MATTER = frozenset({Tier.ENTERPRISE, Tier.HIGH_STAKES, Tier.HYPERSCALE})


@frozen
class Choice:
    """A chosen profile and the reasons for it.

    `survives` is the failure tolerance on the given domains, which may be below the profile's maximum. `shortfall`
    describes what the cluster lacks for the profile, or is empty. `meanwhile` is the fallback used during a shortfall.
    """

    profile: Profile
    meanwhile: Profile | None
    reasons: tuple[str, ...]
    survives: Survived
    shortfall: str


@lru_cache(maxsize=1024)
def choose_profile(policy: Policy, domains: Domains, tier: Tier = TIER_DEFAULT) -> Choice:
    """Resolves a policy to a profile for these domains. `tier` is the cluster default. Raises InvalidArgument."""
    if policy.profile in {"", AUTO}:
        profile, reasons = _choose_auto(policy.tier or tier or TIER_DEFAULT, policy, domains)
    else:
        profile, reasons = parse_profile(policy.profile), _explain_requested_profile(policy.profile)
    if policy.thrifty:
        profile, reasons = _choose_cheapest(profile, policy.goal, domains, reasons)
    missing = describe_shortfall(profile, domains)
    meanwhile = choose_fallback(profile, domains, allow_fallback=policy.allow_fallback)
    written = meanwhile or profile
    return Choice(
        profile=profile,
        meanwhile=meanwhile,
        reasons=reasons,
        survives=compute_tolerance(domains, data=written.data, parity=written.parity),
        shortfall=missing,
    )


def validate(policy: Policy, domains: Domains, tier: Tier = TIER_DEFAULT) -> Choice:
    """Returns the choice for a policy that is being set, after checking that the cluster can satisfy it.

    Raises InvalidArgument: blocks.unknown_profile, blocks.too_few_devices unless the bucket allows a fallback, or
    blocks.against_goal if the profile misses the bucket's survival goal.
    """
    chosen = choose_profile(policy, domains, tier)
    if chosen.shortfall and not policy.allow_fallback:
        profile = chosen.profile
        raise InvalidArgument(
            "blocks.too_few_devices",
            f"{profile.name} {chosen.shortfall}",
            hint="add devices, choose a profile with fewer fragments (`dwctl profile list`), or allow a fallback",
            devices_min=profile.devices_min,
            devices=domains.devices,
            nodes=domains.nodes,
        )
    written = chosen.meanwhile or chosen.profile
    if not profile_meets_goal(policy.goal, written, domains):
        raise InvalidArgument(
            "blocks.against_goal",
            f"{written.name} on {domains} does not meet the bucket's goal of surviving the loss of a {policy.goal}",
            hint="choose the auto profile, or lower the goal with `dwctl bucket survive BUCKET GOAL`",
        )
    return chosen


@lru_cache(maxsize=1024)
def describe_shortfall(profile: Profile, domains: Domains) -> str:
    """Describes what the domains lack for this profile, or returns an empty string.

    Every fragment needs its own device. With several nodes, no node may hold more fragments than can be lost.
    """
    if domains.devices < profile.fragments:
        return f"needs {profile.fragments} devices, but the cluster has {domains.devices}"
    if not profile.parity or domains.nodes <= 1:
        return ""
    fullest = compute_spread(domains, profile.fragments).nodes[0]
    if fullest <= profile.parity:
        return ""
    nodes = -(-profile.fragments // profile.parity)
    return (
        f"needs {profile.fragments} devices on at least {nodes} nodes, at most {profile.parity} per node: "
        f"with {domains}, one node would store {fullest} of {profile.fragments} fragments, but only "
        f"{profile.parity} can be lost"
    )


@lru_cache(maxsize=512)
def list_equivalent_profiles(profile: Profile) -> tuple[Profile, ...]:
    """Returns the profiles that tolerate as many losses with fewer fragments, best first. They use more space."""
    if profile.kind is not Kind.REED_SOLOMON:
        return ()
    names = [f"rs-{k}-{profile.parity}" for k in range(profile.data - 1, 1, -1)]
    if profile.parity < COPIES_MAX:
        names.append(f"replica-{profile.parity + 1}")
    return tuple(candidate for candidate in map(parse_profile, names) if candidate.fragments < profile.fragments)


@lru_cache(maxsize=512)
def list_weaker_profiles(profile: Profile) -> tuple[Profile, ...]:
    """Returns the replication profiles that tolerate fewer losses, in order of preference."""
    copies_max = min(profile.parity, COPIES_MAX)
    candidates = (parse_profile(f"replica-{n}") for n in range(copies_max, 1, -1))
    return tuple(candidate for candidate in candidates if candidate.fragments < profile.fragments)


def fallbacks(profile: Profile) -> tuple[Profile, ...]:
    """Returns the profiles that may be used instead if the bucket allows a fallback."""
    return list_equivalent_profiles(profile) + list_weaker_profiles(profile)


def choose_fallback(profile: Profile, domains: Domains, *, allow_fallback: bool) -> Profile | None:
    """Returns the fallback to use while the domains cannot hold the profile, or None if none is needed or allowed.

    Without `allow_fallback`, the profile itself is used as long as there is a device for each fragment.
    """
    if not describe_shortfall(profile, domains) or (not allow_fallback and domains.devices >= profile.fragments):
        return None
    candidates = fallbacks(profile) if allow_fallback else list_equivalent_profiles(profile)
    return next((candidate for candidate in candidates if not describe_shortfall(candidate, domains)), None)


def _explain_requested_profile(name: str) -> tuple[str, ...]:
    scheme = parse_profile(name).scheme
    return (f"{name} was requested explicitly",) if scheme == name else (f"{name} is an alias for {scheme}",)


def _choose_auto(tier: Tier, policy: Policy, domains: Domains) -> tuple[Profile, tuple[str, ...]]:
    wanted = LOSSES[tier][policy.criticality]
    one_node = domains.nodes <= 1
    available = domains.devices if one_node else domains.nodes
    tier_label = f"{tier_name(tier)}{'' if policy.tier else ' (cluster default)'}"
    reasons = [
        f"{domains}: {counted(available, 'failure domain')}{', the devices of the only node' if one_node else ''}",
    ]
    rows = [
        parse_profile(name)
        for domains_min, name in LADDERS[wanted]
        if max(available, 1) >= domains_min and (tier is Tier.HYPERSCALE or name not in WIDE)
    ]
    viable = [row for row in rows if profile_meets_goal(policy.goal, row, domains)]
    if policy.goal is not Goal.NONE:
        reasons.append(
            f"the goal is to survive the loss of a {policy.goal}{'' if viable else '; no profile can on this cluster'}"
        )
    rows = viable or rows
    zoned = [
        p for p in rows if len(domains.zones) > 1 and compute_tolerance(domains, data=p.data, parity=p.parity).zones
    ]
    asks_for_zones = tier in ZONES_MATTER or policy.criticality in {Criticality.HIGH, Criticality.CRITICAL}
    chosen = rows[-1]
    if len(domains.zones) > 1:
        if not asks_for_zones and policy.goal is not Goal.ZONE:
            reasons.append("zone loss is considered only for tier enterprise or criticality high and above")
        elif zoned:
            chosen = zoned[-1]
            reasons.append(f"one of the {len(domains.zones)} zones can be lost with all its nodes")
        else:
            reasons.append("no auto profile survives the loss of a zone on this cluster")
    aim = f"must survive {_format_losses(wanted)}"
    if chosen.parity < wanted:
        aim = f"would survive {_format_losses(wanted)} on a larger cluster"
        reasons.append(
            f"a stronger profile than {chosen.scheme} needs more failure domains: {_explain_minimum(wanted, available)}"
        )
    return chosen, (f"tier {tier_label} and criticality {policy.criticality.name.lower()}: {aim}", *reasons)


def _choose_cheapest(
    profile: Profile, goal: Goal, domains: Domains, reasons: tuple[str, ...]
) -> tuple[Profile, tuple[str, ...]]:
    """Returns the most space-efficient profile that survives as many losses as `profile`, and the updated reasons.

    The result is `profile` itself if no such profile uses less space.
    """
    available = domains.devices if domains.nodes <= 1 else domains.nodes
    rows = (parse_profile(name) for domains_min, name in LADDERS.get(profile.parity, ()) if available >= domains_min)
    zones = compute_tolerance(domains, data=profile.data, parity=profile.parity).zones
    candidates = (
        row
        for row in rows
        if row.parity == profile.parity
        and profile_meets_goal(goal, row, domains)
        and compute_tolerance(domains, data=row.data, parity=row.parity).zones >= zones
    )
    cheapest = min(candidates, key=lambda row: row.overhead, default=profile)
    if cheapest.overhead >= profile.overhead:
        return profile, (*reasons, "no equally durable profile uses less space on this cluster")
    return cheapest, (*reasons, f"{cheapest.scheme} is as durable as {profile.scheme} and uses less space")


def profile_meets_goal(goal: Goal, profile: Profile, domains: Domains) -> bool:
    return meets_goal(goal, domains, data=profile.data, parity=profile.parity)


def _explain_minimum(wanted: int, available: int) -> str:
    needed = next((d for d, name in LADDERS[wanted] if d > available and parse_profile(name).parity >= wanted), 0)
    return f"surviving {_format_losses(wanted)} requires at least {needed}" if needed else "no auto profile qualifies"


def _format_losses(count: int) -> str:
    return "1 loss" if count == 1 else f"{count} losses"
