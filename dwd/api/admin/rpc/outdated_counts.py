"""Finds the shards whose leaders report block counts from before a failure that they have not learned of yet."""

from collections.abc import Collection, Sequence

from dwd.base.frozen import frozen
from dwd.pb.admin.v1 import admin_pb2 as pb


@frozen
class LeaderReport:
    """What one node says about the blocks of the `shards` that it leads."""

    shards: Sequence[int]
    blocks: int
    degraded: int
    stored: pb.StoredProtection


def list_outdated_shards(reports: Collection[LeaderReport], *, has_silent_devices: bool) -> set[int]:
    """Returns the shards whose counts may understate the damage, although their leaders take them as current.

    `has_silent_devices` is whether a node with devices did not respond, and is not yet declared down.
    """
    newest_ms = max((report.stored.devices_changed_ms for report in reports), default=0)
    return {
        group
        for report in reports
        if report.blocks and (has_silent_devices or _is_behind(report, newest_ms))
        for group in report.shards
    }


def _is_behind(report: LeaderReport, newest_ms: int) -> bool:
    return report.stored.HasField("devices_changed_ms") and report.stored.devices_changed_ms < newest_ms
