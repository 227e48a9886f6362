"""Determines the stripe widths (fragments per block) that a layout must be balanced for.

A layout is the table that assigns blocks to devices.
"""

from collections.abc import Collection

from dwd.base.policy import Policy
from dwd.base.settings.declaration import TIER
from dwd.blocks.placement.core.choice import choose_profile
from dwd.blocks.placement.core.layout import Layout, LayoutDevice
from dwd.blocks.placement.core.profiles import Profile
from dwd.blocks.placement.goals import GOAL, group_buckets_by_policy
from dwd.blocks.placement.policies import device_domains
from dwd.blocks.placement.settings import DEFAULT_PROFILE
from dwd.meta.view import ControlView


def widths_in_use(view: ControlView, layout: Layout | None, devices: Collection[LayoutDevice] = ()) -> tuple[int, ...]:
    """Returns the fragment counts of every bucket's redundancy profile and of the default profile.

    A layout must be balanced for each of these counts. Replicas of small blocks are ignored: they use few bytes, and
    balancing for them would move much more data.

    The fragment count of the `auto` profile depends on the devices. It is computed for `devices`, the devices of the
    next layout, if given, and otherwise for the devices of `layout`.
    """
    return tuple(sorted({profile.fragments for profile in list_profiles_in_use(view, layout, devices)}))


def list_profiles_in_use(
    view: ControlView, layout: Layout | None, devices: Collection[LayoutDevice] = ()
) -> set[Profile]:
    """Returns the profiles of all buckets and the default one, on `devices` or else on those of `layout`."""
    if layout is None:
        return set()
    topology = view.topology()
    policies = set(group_buckets_by_policy(view))
    policies.add(Policy(profile=DEFAULT_PROFILE.effective_value(topology), goal=GOAL.effective_value(topology)))
    domains, tier = device_domains(devices or layout.devices), TIER.effective_value(topology)
    return {choose_profile(policy, domains, tier).profile for policy in policies}
