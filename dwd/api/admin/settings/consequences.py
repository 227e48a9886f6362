"""Tells what follows from a change of settings, besides the values that it moves."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator

from dwd.api.admin import profiles
from dwd.api.admin.context import AdminContext
from dwd.base.errors import Unavailable
from dwd.base.policy import Policy, tier_name
from dwd.base.settings.declaration import TIER
from dwd.base.settings.proposal import Proposal
from dwd.base.units import counted, first_few
from dwd.blocks.placement.core.choice import Choice, choose
from dwd.blocks.placement.goals import policy_of
from dwd.blocks.placement.settings import DEFAULT_PROFILE

BUCKETS_NAMED = 3


def consequences(context: AdminContext, proposal: Proposal) -> Iterator[str]:
    """Yields whole sentences."""
    tier = TIER.of(proposal.after)
    for setting, wanted in proposal.unmoved():
        show = setting.kind.show
        yield (
            f"{setting.name} stays {show(setting.of(proposal.after))}, because it is set; "
            f"tier {tier_name(tier)} calls for {show(wanted.value)}."
        )
    for setting, why in proposal.silenced():
        yield f"{setting.name} is set, and then has no effect: {why}."
    if tier is not TIER.of(proposal.before):
        yield from _storage(context, proposal)


def _storage(context: AdminContext, proposal: Proposal) -> Iterator[str]:
    try:
        domains = profiles.domains(context)
    except Unavailable:
        return

    def moved(policy: Policy) -> tuple[str, str]:
        before, after = (_words(choose(policy, domains, TIER.of(one))) for one in (proposal.before, proposal.after))
        return before, after

    buckets: defaultdict[tuple[str, str], list[str]] = defaultdict(list)
    for row in context.meta.view.buckets():
        buckets[moved(policy_of(row, proposal.after))].append(row.name)
    described = {first_few(names, BUCKETS_NAMED): move for move, names in buckets.items()}
    described["new buckets"] = moved(Policy(profile=DEFAULT_PROFILE.of(proposal.after)))
    lines = [
        f"New objects in {whose} are stored as {new}, no longer as {old}."
        for whose, (old, new) in described.items()
        if old != new
    ]
    if lines:
        yield from lines
        yield "Stored objects stay as they are; `dwctl bucket set-profile BUCKET auto` converts them."
    else:
        yield f"With {domains}, every bucket keeps its profile."


def _words(choice: Choice) -> str:
    profile = choice.meanwhile or choice.profile
    return (
        f"{profile.scheme} (survives {counted(profile.losses_survived, 'lost device')}, costs {profile.overhead:.2f}x)"
    )
