"""Defines a bucket's storage policy: a redundancy profile, or the criteria for choosing one.

A profile is a replication or erasure-coding scheme, such as "rs-4-2".
"""

from enum import IntEnum, StrEnum

from dwd.base.frozen import frozen

AUTO = "auto"
"""The profile name that lets dwd choose a profile for each write.

The choice depends on the bucket's `Tier` and `Criticality`, and on the cluster's failure domains.
"""


class Tier(IntEnum):
    """A customer tier: the service class that selects a bucket's default redundancy."""

    CLUSTER = 0
    """Uses the cluster's setting."""
    INDIVIDUAL = 1
    SMB = 2
    ENTERPRISE = 3
    HIGH_STAKES = 4
    HYPERSCALE = 5


class Criticality(IntEnum):
    """How serious losing the data would be."""

    NORMAL = 0
    LOW = 1
    HIGH = 2
    CRITICAL = 3


class Goal(StrEnum):
    """A survival goal: the data must survive the loss of any one failure domain of this kind."""

    NONE = "none"
    DEVICE = "device"
    NODE = "node"
    RACK = "rack"
    ZONE = "zone"


@frozen
class Policy:
    """A bucket's redundancy requirements.

    `profile` is AUTO or a name from `dwd.blocks.placement.core.profiles`. Empty means AUTO. With `allow_fallback`, a
    write uses a weaker profile if too few devices are available, and its data is re-encoded later. Among equally
    durable profiles, `thrifty` picks the one that uses the least space, regardless of rebuild cost. `goal` comes from
    the bucket's setting (`dwd.blocks.placement.goals`).
    """

    profile: str = AUTO
    tier: Tier = Tier.CLUSTER
    criticality: Criticality = Criticality.NORMAL
    allow_fallback: bool = False
    thrifty: bool = False
    goal: Goal = Goal.NONE


TIERS = {tier.name.lower().replace("_", "-"): tier for tier in Tier if tier}
"""The tiers by their user-facing names."""
CRITICALITIES = {criticality.name.lower(): criticality for criticality in Criticality}


def tier_name(tier: Tier) -> str:
    """Returns the tier's user-facing name, or "" for `Tier.CLUSTER`."""
    return tier.name.lower().replace("_", "-") if tier else ""
