"""Decides whether the audit log may grow on a node, given its quota and the free space on the data disk."""

from collections.abc import Sequence
from enum import IntEnum

from dwd.base.frozen import frozen
from dwd.base.limits import ballast_bytes, disk_reserve_bytes
from dwd.base.units import format_bytes

ANONYMOUS_SHARE = 0.8
"""The fraction of the quota at which anonymous requests are refused.

This keeps them from filling the log and locking out authenticated callers.
"""


class Limit(IntEnum):
    """Which callers have their audited requests refused because the audit log is low on space."""

    NONE = 0
    ANONYMOUS = 1
    EVERYBODY = 2


@frozen
class Usage:
    """The size of one node's audit log replica, and the free and total space of its file system, in bytes."""

    used: int
    free: int
    total: int
    reusable: int = 0
    """The size of the database pages that trimming has freed. It has no effect on which requests are refused."""


@frozen
class Shortage:
    """One node's report that it is low on space.

    `voters` is the number of voters in the audit log's Raft group, as that node sees it.
    """

    limit: int = 0
    reason: str = ""
    voters: int = 1


def check_usage(usage: Usage, quota: int | None) -> tuple[Limit, str]:
    """Returns whose audited requests must be refused for lack of space, and why.

    Without a quota, the audit log may use half of the file system.
    """
    quota, reserve = quota or usage.total // 2, disk_reserve_bytes(usage.total)
    if usage.used >= quota:
        return Limit.EVERYBODY, f"the audit log has reached its quota of {format_bytes(quota)}"
    # The reserve is for the records of reads and deletes too. This limit leaves part of a released ballast to them.
    if usage.free < ballast_bytes(usage.total) * 3 // 4:
        return Limit.EVERYBODY, f"the data disk has nearly used up its reserve of {format_bytes(reserve)}"
    if usage.used >= ANONYMOUS_SHARE * quota:
        return Limit.ANONYMOUS, f"the audit log is near its quota of {format_bytes(quota)}"
    if usage.free < 2 * reserve + usage.used:
        return Limit.ANONYMOUS, "the data disk has too little space above its reserve for an audit log snapshot"
    return Limit.NONE, ""


def choose_cluster_limit(shortages: Sequence[Shortage]) -> Limit:
    """Returns whose audited requests the cluster refuses, given the voters' space shortages.

    Authenticated callers are still served while only a minority of voters is full.
    """
    full = [shortage for shortage in shortages if shortage.limit >= Limit.EVERYBODY]
    if full and 2 * len(full) >= max(shortage.voters for shortage in full):
        return Limit.EVERYBODY
    return Limit.ANONYMOUS if shortages else Limit.NONE
