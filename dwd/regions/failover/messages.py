"""What regions ask each other about health and failover."""

from __future__ import annotations

from typing import ClassVar

from dwd.base.frozen import frozen
from dwd.base.ids import RegionId
from dwd.regions.failover.core.reports import Arrears, Outlook
from dwd.regions.membership.ports import Ask, Audience


@frozen
class Probe(Ask[Outlook]):
    """Asks a region for its own report, and for those it has of the regions that the caller does not reach."""

    audience: ClassVar[Audience] = Audience.STALE
    missing: tuple[RegionId, ...] = ()
    epoch: int = 0
    """Unless 0, an answer renews the caller's lease. A region that knows of a later epoch of the caller gives none."""


@frozen
class RegionStanding:
    """What the regions that were asked about lack of the one that answers."""

    mark: int
    """The mark that was asked for; else one above all changes so far, or 0 while some bucket has no full feed."""
    arrears: Arrears
    accounts_differ: bool
    stranded: tuple[str, ...]
    """Some buckets that it holds, and none of them does."""
    bytes_per_second: int = 0
    """The lowest limit of bandwidth towards them that holds now; 0: none."""
    clashing: tuple[str, ...] = ()
    """Some names that it and another region have each given to a bucket of their own."""

    @property
    def is_settled(self) -> bool:
        return not self.arrears.operations and not self.accounts_differ


@frozen
class AskStanding(Ask[RegionStanding]):
    """Has a region apply the federation config to all its shards, then report what the regions `towards` lack."""

    charter: bytes
    towards: tuple[RegionId, ...]
    mark: int = 0
    """Changes after this position of the feeds do not count: a closed region still passes on those of others."""
    without_parked: bool = False
    """What waits for an operator does not count: dead letters, and buckets whose names clash."""
    without_accounts: bool = False
    """Accounts are not compared. That takes a call back, which may fail for a moment after a region has joined."""
    check_disks: bool = False
    """It refuses with geo.old_disks while it catches up, or if one of `towards` proves that it has to."""
    bucket: str = ""
    """Only the changes of this bucket count. Release 1.1 counts those of all buckets."""


@frozen
class EncodedInventory:
    """A region's `Inventory` as JSON."""

    document: bytes


@frozen
class AskInventory(Ask[EncodedInventory]):
    """Asks a data region what it has configured for itself."""

    audience: ClassVar[Audience] = Audience.STALE
