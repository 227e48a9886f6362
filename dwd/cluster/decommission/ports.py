"""The calls that node jobs make to other nodes. They read everything else from the local control state."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Protocol

from dwd.base.ids import DeviceId
from dwd.cluster.decommission.core.facts import GroupFacts, Space


class Fleet(Protocol):
    """Raises what calls raise; nodes that do not answer are left out."""

    async def groups(self) -> tuple[GroupFacts, ...]:
        """Returns every expected group as its leader sees it. An unreported one has no leader or members."""
        ...

    async def spaces(self) -> Mapping[DeviceId, Space]: ...

    async def troubles(self) -> tuple[str, ...]:
        """Returns the reasons why the cluster is not healthy, and none while it is."""
        ...
