"""Builds and parses multipart upload IDs. An ID encodes the region that stores the upload's parts.

    [22 random hex digits][MARK][number of the region, 2 hex digits]

All 32 digits are random if the cluster is not part of a multi-region federation, or if release 1.1 or earlier created
the ID.
"""

import re

from dwd.base.regions import Federation, Region

MARK = "d3d0fede"
_MARKED = re.compile(rf"[0-9a-f]{{22}}{MARK}([0-9a-f]{{2}})")


def build_upload_id(random_digits: str, federation: Federation | None) -> str:
    """Builds a new upload's ID from 32 random hex digits. In a federation, it embeds this region's number."""
    return random_digits if federation is None else f"{random_digits[:22]}{MARK}{federation.own.number:02x}"


def find_upload_region(upload: str, federation: Federation | None) -> Region | None:
    """Returns the peer region where the upload began, if that region accepts writes or soon will again."""
    if federation is None or (marked := _MARKED.fullmatch(upload)) is None:
        return None
    home = next((peer for peer in federation.peers() if peer.number == int(marked[1], 16)), None)
    return home if home and can_continue_uploads(home, federation) else None


def can_continue_uploads(region: Region, federation: Federation) -> bool:
    """Returns whether uploads that began in the region can continue there."""
    return region.takes_writes or Federation(own=region, charter=federation.charter).is_in_planned_failover()
