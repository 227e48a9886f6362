"""Stops a region whose disks were rolled back to an older state from serving objects until it has caught up.

`dwd.regions.replication.rollback` detects that condition.
"""

from dwd.base.errors import Unavailable
from dwd.base.regions import Federation, Region
from dwd.meta.view import ControlView

BEHIND = "region-behind"
"""The type of the record, stored in the control Raft group, that says this region must catch up with a peer."""


def old_disks_error(own: Region, peer: Region) -> Unavailable:
    """Returns the error for requests that arrive while this region is catching up with the peer."""
    return Unavailable(
        "geo.old_disks",
        f"region {own.name} was started with outdated disks and is catching up with region {peer.name}",
        hint=f"use another region for now; resume any paused region; if {peer.name} is lost, fail it over or remove it",
    )


def require_caught_up(view: ControlView, federation: Federation) -> None:
    """Raises Unavailable geo.old_disks while this region is catching up with a peer."""
    for record in view.records(f"{BEHIND}/"):
        for peer in federation.peers():
            if record.path.endswith(peer.cluster):
                raise old_disks_error(federation.own, peer)
