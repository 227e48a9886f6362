"""Reads only the names of buckets, for readers that must cover all of them and cannot afford to decode each row."""

from __future__ import annotations

from dwd.base.policy import Criticality, Policy, Tier
from dwd.meta.core.tx import Reader


def group_by_policy(reader: Reader) -> dict[Policy, tuple[str, ...]]:
    """Returns the sorted names of the buckets with each storage policy. A bucket's name has no slash."""
    rows = reader.rows(
        "SELECT profile, tier, criticality, allow_fallback, group_concat(name, '/') FROM buckets GROUP BY 1, 2, 3, 4"
    )
    return {
        Policy(
            profile=profile, tier=Tier(tier), criticality=Criticality(criticality), allow_fallback=bool(fallback)
        ): tuple(sorted(names.split("/")))
        for profile, tier, criticality, fallback, names in rows
    }
