"""Checks that two nodes support a common wire protocol version.

The caller sends its range of versions in the gRPC metadata, as `dwd-wire: LEAST-MOST` in decimal. A caller that sends
no range is assumed to support only version 1. If the two nodes have no version in common, the call is refused with an
error that names both ranges.
"""

import re
from collections.abc import Iterable

from dwd.base.errors import InvalidArgument, VersionRefused
from dwd.base.frozen import frozen

METADATA_KEY = "dwd-wire"
_RANGE = re.compile(r"([1-9][0-9]{0,8})-([1-9][0-9]{0,8})", re.ASCII)


@frozen
class WireVersions:
    least: int
    most: int

    def __str__(self) -> str:
        return f"{self.least}-{self.most}"

    def metadata(self) -> tuple[str, str]:
        return (METADATA_KEY, str(self))

    def require_common(self, other: WireVersions) -> None:
        """Raises VersionRefused when no version lies in both ranges."""
        if min(self.most, other.most) < max(self.least, other.least):
            raise VersionRefused(
                "rpc.wire_version",
                f"incompatible wire versions: the caller supports {other}, and this node {self}",
                hint="upgrade dwd on the older of the two nodes",
            )


WIRE = WireVersions(least=1, most=1)
"""The versions that this release supports."""
UNSTATED = WireVersions(least=1, most=1)


def parse_wire_versions(metadata: Iterable[tuple[str, str | bytes]]) -> WireVersions:
    """Returns the caller's version range from its metadata. Raises InvalidArgument if it is malformed."""
    for key, value in metadata:
        if key == METADATA_KEY:
            match = _RANGE.fullmatch(value) if isinstance(value, str) else None
            if match is None or int(match[1]) > int(match[2]):
                raise InvalidArgument("rpc.wire_malformed", "the caller sent no valid wire version range")
            return WireVersions(least=int(match[1]), most=int(match[2]))
    return UNSTATED
