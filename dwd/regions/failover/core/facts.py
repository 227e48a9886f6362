"""What a region reports about its present state, so that others can judge a loss of regions.

Releases exchange these values as JSON, so new fields need defaults. They are never stored: a stale fact is unknown.
"""

from collections.abc import Mapping
from dataclasses import field

from dwd.base.frozen import frozen
from dwd.regions.failover.core.reports import Arrears
from dwd.regions.failover.core.trial_results import TrialReport

OLD_DISKS = "was started with outdated disks, and is catching up"


@frozen
class Weakness:
    """A part of a region's own protection that does not work, and the command that shows or fixes the cause."""

    check: str
    problem: str
    command: str
    without: str = ""
    """If set, the protection works now, but ends with the loss of the region of this name."""
    is_warning: bool = True
    fails_requests: bool = False
    """Whether some client requests fail because of it."""
    vault_of: str = ""
    """The node that cannot use Vault, if that is the problem. A later trial on that node can disprove it."""


@frozen
class RegionFacts:
    """The state of one data region at the moment when it was asked. Regions are given by name."""

    reaches: tuple[str, ...] = ()
    """The other regions that have just answered this one. Votes are not relayed, so only direct links count."""
    backlogs: Mapping[str, Mapping[str, Arrears]] = field(default_factory=dict)
    """For each bucket, the changes that each other region has not acknowledged."""
    are_backlogs_complete: bool = True
    """Whether a bucket without an entry in `backlogs` is known to have no backlog."""
    accounts_digest: str = ""
    """A digest of the users, access keys, buckets and bucket settings. It is equal in regions that agree on them."""
    absent_voters: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """For each strong bucket, the voters that cannot vote now, for example after a restart."""
    when_cut_off: str = "serve"
    """The `regions.when_cut_off` policy in force."""
    outage: str = ""
    """Why the region cannot serve all its data, or an empty string."""
    trials: TrialReport | None = None
    """What the region has tried. The asking region adds it."""

    @property
    def is_failing(self) -> bool:
        """Whether some requests are known to fail in the region."""
        return bool(self.outage) or (self.trials is not None and self.trials.has_failures)
