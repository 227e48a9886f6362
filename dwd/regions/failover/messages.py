"""The health and failover messages that regions exchange."""

from typing import ClassVar

from dwd.base.frozen import frozen
from dwd.base.ids import RegionId
from dwd.regions.failover.core.reports import Arrears, Outlook
from dwd.regions.membership.ports import Ask, Audience


@frozen
class Probe(Ask[Outlook]):
    """A health probe, which asks a region for its reachability report.

    The region also relays its copies of the reports of the `missing` regions, which the caller cannot reach.
    """

    audience: ClassVar[Audience] = Audience.STALE
    missing: tuple[RegionId, ...] = ()
    epoch: int = 0
    """The calling region's epoch, a number that increases each time the region is forcibly failed over.

    It is 0 unless a response will renew the caller's lease on accepting writes. A region that knows a newer epoch for
    the caller rejects the probe, so that it does not renew the lease.
    """


@frozen
class RegionStanding:
    """The responding region's replication status toward the requested target regions."""

    mark: int
    """The timestamp up to which changes were counted in the backlog.

    It is `AskStanding.mark` if that was set, or else a timestamp that covers all current changes. In the second case,
    it is 0 while a shard has not yet queued all objects of a bucket for replication.
    """
    arrears: Arrears
    accounts_differ: bool
    stranded: tuple[str, ...]
    """A sample of the buckets that this region stores and no target does."""
    bytes_per_second: int = 0
    """The lowest current bandwidth limit toward the targets, or 0 if there is none."""
    clashing: tuple[str, ...] = ()
    """A sample of the bucket names that refer to different buckets in this region and in another."""

    @property
    def is_caught_up(self) -> bool:
        return not self.arrears.operations and not self.accounts_differ


@frozen
class AskStanding(Ask[RegionStanding]):
    """Asks a region to apply the federation config (`charter`) to its shards, and to report its replication backlog.

    `towards` lists the destination regions whose backlog is counted.
    """

    charter: bytes
    towards: tuple[RegionId, ...]
    mark: int = 0
    """The timestamp after which changes are not counted, or 0 to count all current changes.

    Without this limit, the backlog might never be empty, because even a closed region relays other regions' changes.
    """
    without_parked: bool = False
    """Whether to leave out the changes that need an operator.

    These are dead letters (rejected changes), and changes to a bucket that shares its name with a different bucket in
    another region.
    """
    without_accounts: bool = False
    """Whether to skip comparing users, access keys and buckets.

    The comparison needs a call in the reverse direction, which can fail briefly after a region joins.
    """
    check_disks: bool = False
    """Whether to fail with geo.old_disks if the responding region has restarted on rolled-back disks.

    The request fails until that region has caught up. The regions in `towards` are asked whether the responding
    region's disks were rolled back.
    """
    bucket: str = ""
    """Limits the backlog to this bucket."""


@frozen
class ActiveVersion:
    """The active version of a region's control group."""

    version: int


@frozen
class AskActiveVersion(Ask[ActiveVersion]):
    """Asks a region for its active version. Releases before 1.4 lack this request."""


@frozen
class EncodedInventory:
    """A region's `Inventory` as JSON."""

    document: bytes


@frozen
class AskInventory(Ask[EncodedInventory]):
    """Asks a data region for its local, unreplicated configuration."""

    audience: ClassVar[Audience] = Audience.STALE


@frozen
class EncodedTrials:
    """A region's `TrialReport` as JSON."""

    document: bytes


@frozen
class AskTrials(Ask[EncodedTrials]):
    """Asks a data region to try reads and writes without the others."""

    audience: ClassVar[Audience] = Audience.STALE
    time_limit_ms: int
    age_ms_max: int = 0
    """The age up to which the last successes are good enough."""
