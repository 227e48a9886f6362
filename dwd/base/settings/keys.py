"""Defines the keys under which settings are stored in the control group, the Raft group for cluster-wide state.

    heal.pace                    for the cluster
    heal.pace@node/1f03…         for one node, by its id
    survival.goal@bucket/photos  for one bucket
    geo.bandwidth.2              for traffic to one region, by the region's number

Hazard: these key formats must not change, because the control group's Raft commands depend on them. The per-region
format differs from the others, but must stay because earlier releases read it.
"""

import re
from enum import StrEnum

from dwd.base.frozen import frozen
from dwd.base.ids import NodeId, RegionId, hex_id

_SCOPED_KEY = re.compile(r"(.+?)(?:@node/([0-7][0-9a-f]{15})|@bucket/(.+)|\.([0-9]{1,9}))")


class Level(StrEnum):
    """The source of a value. BUCKET, NODE and REGION override CLUSTER, which overrides TIER and DEFAULT."""

    DEFAULT = "default"
    TIER = "tier"
    CLUSTER = "cluster"
    BUCKET = "bucket"
    NODE = "node"
    REGION = "region"


@frozen
class Scope:
    """The node, bucket or region to which a value applies. An empty scope means the whole cluster."""

    node: NodeId | None = None
    bucket: str = ""
    region: RegionId | None = None

    @property
    def level(self) -> Level:
        return next((level for level in (Level.NODE, Level.BUCKET, Level.REGION) if self.suffix(level)), Level.CLUSTER)

    def suffix(self, level: Level | None) -> str:
        """Returns the key suffix for `level`, or "" if the scope names nothing at that level."""
        if level is Level.NODE and self.node is not None:
            return f"@node/{hex_id(self.node)}"
        if level is Level.BUCKET and self.bucket:
            return f"@bucket/{self.bucket}"
        if level is Level.REGION and self.region is not None:
            return f".{self.region}"
        return ""


CLUSTER = Scope()


def split_key(key: str) -> tuple[str, Scope]:
    """Splits a storage key into the setting's name and scope."""
    match = _SCOPED_KEY.fullmatch(key)
    if match is None:
        return key, CLUSTER
    name, node, bucket, region = match.groups()
    return name, Scope(
        node=NodeId(int(node, 16)) if node else None,
        bucket=bucket or "",
        region=RegionId(int(region)) if region else None,
    )
