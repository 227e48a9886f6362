"""Finds the region that decides a bucket's conditional writes.

The role begins in the oldest region with a full copy, and follows the history of failovers.

Invariant: a failover moves the role only away from its source. That region is closed first, and in a planned failover
the target then gets all its changes, which include its reservations. `Region.successor` would not do: it is also
cleared when a third region fails over to a secondary.
"""

from collections.abc import Sequence

from dwd.base.failovers import Failover, FailoverKind, Outcome
from dwd.base.regions import FederationConfig, Region
from dwd.base.replication import Replication


def find_decider(charter: FederationConfig, settings: Replication) -> Region | None:
    """Returns the deciding region, or None if every region with a full copy is closed."""
    added = dict(settings.added)
    since = {region: added.get(region.name, 0) for region in charter.regions if settings.is_full_replica(region)}
    candidates = sorted(since, key=lambda region: (max(since[region], region.joined_unix_ms), region.number))
    while candidates:
        holders = [candidates[0]]
        for failover in charter.failovers:
            if failover.outcome is Outcome.DONE and failover.source == holders[-1].number:
                others = [one for one in candidates if one != holders[-1] and since[one] <= failover.began_unix_ms]
                holders.append(_find_heir(failover, holders, others))
        if is_in_service(charter, holders[-1]):
            return holders[-1]
        candidates.remove(holders[-1])
    return None


def is_in_service(charter: FederationConfig, region: Region) -> bool:
    """Returns whether the region accepts writes, or is closed by a failover that has not ended."""
    running = (failover.source for failover in charter.failovers if failover.outcome is Outcome.RUNNING)
    return region.takes_writes or region.number in running


def _find_heir(failover: Failover, holders: Sequence[Region], others: Sequence[Region]) -> Region:
    """Returns the region that has the role after a failover of the last of `holders`."""
    target = [region for region in others if region.number == failover.target]
    if failover.manner is FailoverKind.BACK:
        heirs = [region for region in target if region in holders]
    elif failover.manner is FailoverKind.PLANNED:
        heirs = target
    else:  # the source stays closed
        heirs = [*target, *others]
    return heirs[0] if heirs else holders[-1]
