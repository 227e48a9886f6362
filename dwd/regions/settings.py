"""The cluster settings of failover and of strong consistency."""

from enum import StrEnum

from dwd.base.settings.declaration import Setting
from dwd.base.settings.kinds import OneOf, Whole

DEFAULT_ROWS = 10_000_000
"""The lowest limit that a quota sets. Deleted keys add up over time, so a small quota would soon stop ordinary use."""


class WhenCutOff(StrEnum):
    """The values of the setting."""

    SERVE = "serve"
    DIVERT = "divert"
    REFUSE_WRITES = "refuse-writes"


WHEN_CUT_OFF = Setting(
    name="regions.when_cut_off",
    kind=OneOf({one.value: one for one in WhenCutOff}),
    default=WhenCutOff.DIVERT,
    affects="What this region does once it has reached no majority of three or more regions for 15 s. With serve it "
    "goes on. With divert /health/region fails, so that load balancers send its clients elsewhere. With refuse-writes "
    "it also refuses writes, and an unplanned failover waits until that is certain.",
    portable=False,
)

DELETED_KEYS_MAX = Setting(
    name="regions.strong_deleted_keys_max",
    kind=Whole(least=0, most=10**10, unit="keys"),
    default=0,
    affects="How many deleted keys a strong bucket remembers before this region refuses new keys in it. Each takes a "
    "row in every voter, until strong is turned off. From half of this on, dwctl status names the bucket. With 0 "
    "each bucket's limit is the smallest object quota of the bucket and its owner, in this region or over all regions, "
    f"but at least {DEFAULT_ROWS}. If those quotas limit only bytes, it is {DEFAULT_ROWS}. Without a quota "
    f"nothing is refused, and the bucket is named from {DEFAULT_ROWS // 2} keys on.",
)
