"""The keys under which control keeps the values that operators set.

    heal.pace                    for the cluster
    heal.pace@node/1f03…         for one node, by its id
    survival.goal@bucket/photos  for one bucket
    geo.bandwidth.2              for what is sent to one region, by its number

Hazard: commands of control depend on these forms, and daemons of earlier releases read the last. They must not change.
"""

from __future__ import annotations

import re
from enum import StrEnum

from dwd.base.frozen import frozen
from dwd.base.ids import NodeId, RegionId, hex_id

_OWNED = re.compile(r"(.+?)(?:@node/([0-7][0-9a-f]{15})|@bucket/(.+)|\.([0-9]{1,9}))")


class Level(StrEnum):
    """The source of a value. The last three override the cluster, which overrides the tier and the default."""

    DEFAULT = "default"
    TIER = "tier"
    CLUSTER = "cluster"
    BUCKET = "bucket"
    NODE = "node"
    REGION = "region"


@frozen
class Scope:
    """Whom a value is for. With nothing named, that is the whole cluster."""

    node: NodeId | None = None
    bucket: str = ""
    region: RegionId | None = None

    @property
    def level(self) -> Level:
        return next((one for one in (Level.NODE, Level.BUCKET, Level.REGION) if self.suffix(one)), Level.CLUSTER)

    def suffix(self, level: Level | None) -> str:
        """Returns how keys end for the node, the bucket or the region; it is empty where the scope names none."""
        if level is Level.NODE and self.node is not None:
            return f"@node/{hex_id(self.node)}"
        if level is Level.BUCKET and self.bucket:
            return f"@bucket/{self.bucket}"
        if level is Level.REGION and self.region is not None:
            return f".{self.region}"
        return ""


CLUSTER = Scope()


def split_key(key: str) -> tuple[str, Scope]:
    """Returns the name of the setting, and whom the value under that key is for."""
    found = _OWNED.fullmatch(key)
    if found is None:
        return key, CLUSTER
    name, node, bucket, region = found.groups()
    return name, Scope(
        node=NodeId(int(node, 16)) if node else None,
        bucket=bucket or "",
        region=RegionId(int(region)) if region else None,
    )
