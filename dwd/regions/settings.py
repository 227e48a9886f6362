"""The cluster settings for failover, for removing a region from a bucket, and for strongly consistent buckets."""

from enum import StrEnum

from dwd.base.replication import RETURN_MS
from dwd.base.settings.declaration import Setting
from dwd.base.settings.kinds import SWITCH, Duration, OneOf, Whole
from dwd.base.units import DAY_SECONDS

DEFAULT_ROWS = 10_000_000
"""The minimum for a strongly consistent bucket's limit on deleted keys, when that limit is derived from a quota.

Such a bucket keeps a metadata row for every deleted key. These rows accumulate over time, so a limit equal to a small
quota would soon block ordinary use.
"""


class WhenCutOff(StrEnum):
    """What a region does when it cannot reach a majority of regions."""

    SERVE = "serve"
    DIVERT = "divert"
    REFUSE_WRITES = "refuse-writes"


WHEN_CUT_OFF = Setting(
    name="regions.when_cut_off",
    kind=OneOf({mode.value: mode for mode in WhenCutOff}),
    default=WhenCutOff.DIVERT,
    affects=(
        "What this region does when it cannot reach a majority of three or more regions for 15 s. serve: keep "
        "serving. divert: fail /health/region, so that load balancers send clients elsewhere. refuse-writes: also "
        "reject writes; an unplanned failover waits until that is guaranteed."
    ),
    portable=False,
)

FALLBACK_ENDPOINTS = Setting(
    name="regions.fallback_endpoints",
    kind=SWITCH,
    default=True,
    affects=(
        "Whether regions use each other's remaining `listen.regions` listeners while no endpoint answers. If off, this "
        "region neither offers its listeners nor dials those of others."
    ),
    portable=False,
)

LEAVE_GRACE = Setting(
    name="regions.leave_grace",
    kind=Duration(least=0, most=RETURN_MS // 1_000),
    default=DAY_SECONDS,
    affects=(
        "How long this region keeps its copies of a bucket after it was removed from that bucket. Adding it back "
        "meanwhile keeps them. Locked versions stay until their locks end. A region that an S3 request removed "
        "keeps them until `dwctl geo drop-copies`."
    ),
)

DELETED_KEYS_MAX = Setting(
    name="regions.strong_deleted_keys_max",
    kind=Whole(least=0, most=10**10, unit="keys"),
    default=0,
    affects=(
        "Maximum number of deleted keys that a strong bucket tracks before this region rejects new keys in it. "
        "Each uses a row in every voter until strong consistency is turned off. dwctl status warns at half the "
        "limit. If 0, the limit is the smallest object quota of the bucket and its owner, in this region or "
        f"across all regions, but at least {DEFAULT_ROWS}. If those quotas limit only bytes, it is "
        f"{DEFAULT_ROWS}. Without a quota there is no limit, and the warning appears at {DEFAULT_ROWS // 2} keys."
    ),
)
