"""Decides when to re-encode (convert) the stored blocks of a bucket that uses the `auto` profile, and to what.

The `auto` profile chooses the redundancy from the devices in the layout, the table that assigns blocks to devices. Its
choice can therefore change with the layout.

Invariants:
* The decision depends on the layout only. Devices that are down stay in the layout, so an outage changes nothing.
* A conversion never lowers the failures tolerated, unless the layout has too few devices for the block.
"""

from functools import lru_cache

from dwd.base.policy import AUTO, Goal, Policy, Tier
from dwd.blocks.placement.core.choice import choose_profile, list_equivalent_profiles, profile_meets_goal
from dwd.blocks.placement.core.domains import Domains, compute_tolerance
from dwd.blocks.placement.core.profiles import Kind, Profile

OVERHEAD_RATIO_MAX = 1.25
"""The threshold for rewriting a block only to save space.

The block must use more than this multiple of the space that it would use under the `auto` profile.
"""


def is_auto(policy: Policy) -> bool:
    return policy.profile in {"", AUTO}


@lru_cache(maxsize=1024)
def choose_required_profile(stored: Profile, policy: Policy, domains: Domains, tier: Tier) -> Profile | None:
    """Returns the profile that a block must be converted to, to fit the layout or to gain protection.

    Returns None if the block can keep its `stored` profile.
    """
    if not is_auto(policy) or stored.kind is Kind.DEPOT:
        return None
    target = choose_profile(policy, domains, tier).profile
    before, after = (
        compute_tolerance(domains, data=profile.data, parity=profile.parity) for profile in (stored, target)
    )
    is_too_wide = stored.fragments > domains.devices
    if not (is_too_wide or after.devices > before.devices or after.nodes > before.nodes):
        return None
    for candidate in (
        target,
        *list_equivalent_profiles(target),
        *(list_equivalent_profiles(stored) if is_too_wide else ()),
    ):
        if candidate.fragments <= domains.devices and _is_as_safe(candidate, stored, policy.goal, domains):
            return None if candidate.scheme == stored.scheme else candidate
    return target if is_too_wide else None


@lru_cache(maxsize=1024)
def choose_cheaper_profile(stored: Profile, policy: Policy, domains: Domains, tier: Tier) -> Profile | None:
    """Returns the profile that `auto` chooses, if that profile is as safe as `stored` and saves enough space.

    Without this, blocks converted to fewer fragments during a disk replacement would use extra space forever.
    """
    if not is_auto(policy) or stored.kind is Kind.DEPOT:
        return None
    target = choose_profile(policy, domains, tier).profile
    saves_space = stored.overhead > OVERHEAD_RATIO_MAX * target.overhead
    return target if saves_space and _is_as_safe(target, stored, policy.goal, domains) else None


def _is_as_safe(candidate: Profile, stored: Profile, goal: Goal, domains: Domains) -> bool:
    before, after = (
        compute_tolerance(domains, data=profile.data, parity=profile.parity) for profile in (stored, candidate)
    )
    return (
        candidate.parity >= stored.parity
        and after.nodes >= before.nodes
        and after.zones >= before.zones
        and profile_meets_goal(goal, candidate, domains) >= profile_meets_goal(goal, stored, domains)
    )
