"""What is stored, by profile: what a change of layout would move, and what is at stake in it."""

from __future__ import annotations

from dwd.meta.client import MetaClient
from dwd.meta.usage import usage
from dwd.placement.core.layout import Layout
from dwd.placement.core.profiles import Profile
from dwd.placement.goals import policy_of
from dwd.placement.policies import choice_on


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
