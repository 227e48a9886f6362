"""The cluster setting that limits what readiness trials cost."""

from dwd.base.settings.declaration import Setting
from dwd.base.settings.kinds import Whole

TRIAL_BUDGET = Setting(
    name="regions.trial_budget",
    kind=Whole(least=0, most=10**7, unit="requests"),
    default=3_000,
    affects=(
        "How many requests an hour this region may send to remote tiers and Vault, to try whether it could take over "
        "from another region. Repeats of recent successes use at most half. What cannot be tried within the budget "
        "becomes unknown, so that the region is not ready."
    ),
    portable=False,
)
