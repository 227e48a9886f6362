"""What is stored, by profile: what a change of layout would move, and what is at stake in it."""

from __future__ import annotations

from collections import Counter

from dwd.base.errors import Unavailable
from dwd.blocks.placement.core.layout import Layout
from dwd.blocks.placement.core.profiles import Profile
from dwd.blocks.placement.goals import policy_of
from dwd.blocks.placement.policies import choice_on
from dwd.blocks.placement.topology import Topology
from dwd.meta.client import MetaClient
from dwd.meta.usage import usage
from dwd.meta.view import ControlView


async def stored_by_profile(meta: MetaClient, layout: Layout, *, deadline: float) -> dict[Profile, int]:
    """Bytes in blocks, before they are coded, by what the profiles of their buckets mean on the layout; 0 for buckets
    without any. Raises Unavailable, DeadlineExceeded.
    """
    view, topology = meta.view, meta.view.topology()
    profiles = {row.name: choice_on(policy_of(row, topology), layout, topology).profile for row in view.buckets()}
    stored = dict.fromkeys(profiles.values(), 0)
    async for held in usage(meta, profiles, deadline=deadline):
        stored[profiles[held.bucket]] += held.stored
    return stored


def single_copy_buckets(view: ControlView, topology: Topology) -> int:
    """Counts the buckets whose profile, on the newest layout, has no redundancy."""
    try:
        layout = topology.layout()
    except Unavailable:
        return 0
    settings = view.topology()
    policies = Counter(policy_of(row, settings) for row in view.buckets())
    return sum(count for policy, count in policies.items() if not choice_on(policy, layout, settings).profile.parity)
