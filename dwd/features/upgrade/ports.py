"""Defines what an upgrade needs from the cluster. The plan is the same with slots, a hook or a platform."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Collection, Sequence
from typing import Protocol

from dwd.base.ids import NodeId
from dwd.base.installation import Fitness, Installation
from dwd.base.policy import Goal
from dwd.base.releases import Release
from dwd.features.slo.core.burns import Burn
from dwd.features.upgrade.core.canary import Served
from dwd.features.upgrade.core.snapshot import ClusterSnapshot
from dwd.meta.core.control.rows import NodeRow
from dwd.meta.jobs.kinds import RunningJob

SWITCH_VALID_SECONDS = 10.0
"""A switch request expires this long after its sender has confirmed the job's lease."""

Confirm = Callable[[], Awaitable[None]]
"""Raises DwError unless the caller may still switch the node."""


async def unconditionally() -> None:
    """Confirms a switch that belongs to no job."""


class Switcher(Protocol):
    """Changes the binary of a node.

    Every call has a deadline, may be repeated, and raises DwError. `Unavailable` means: ask again.
    """

    def sequence(self, nodes: Sequence[NodeRow], *, back: bool) -> tuple[NodeRow, ...] | None:
        """Returns the only order in which it can switch the nodes, or None where any order will do."""
        ...

    async def look(self, node: NodeRow) -> Installation | None:
        """Works while the daemon is down. Returns None where only the daemon can tell what it runs."""
        ...

    async def examine(self, node: NodeRow, release: Release) -> Fitness | None:
        """Asks the release whether it could run on the node, and changes nothing. None where it cannot be asked."""
        ...

    async def switch(self, node: NodeRow, release: Release, confirm: Confirm = unconditionally) -> None:
        """Has the daemon stopped in good order and the release started. Returns once that will happen whoever dies.

        It does nothing where the release is active already. It calls `confirm` just before it acts, and passes its
        errors on. The request's expiry or precondition is fixed before that call, so a stall cannot extend it.
        """
        ...


class Cluster(Protocol):
    """What is seen of the running cluster, and how its leaderships are moved. Every call has a deadline."""

    async def snapshot(self) -> ClusterSnapshot:
        """Asks every daemon. One that is silent raises nothing."""
        ...

    def weakest_goal(self) -> Goal:
        """Returns the largest kind of domain whose loss every bucket is meant to survive."""
        ...

    async def objections(self, going: Collection[NodeId], *, forced: bool) -> tuple[str, ...]:
        """Returns why the rest could not carry on without these nodes. Force leaves only quorums and readable data."""
        ...

    async def hand_over(self, job: RunningJob, going: Collection[NodeId]) -> None:
        """Moves what the nodes lead to others, as far as anybody takes it."""
        ...

    async def served(self, seconds: int) -> tuple[Served, ...]:
        """Returns how the nodes that answer have served clients in the last seconds."""
        ...

    async def burns(self, since: int) -> tuple[Burn, ...]:
        """Returns how the objectives have fared of late, but not before that minute in Unix seconds."""
        ...


class Downgrader(Protocol):
    """Reverts the finalization of an upgrade."""

    async def way_back(self, version: int) -> tuple[str, ...]:
        """Returns what lowering the active version would do. Raises SafetyRefused where it cannot be done."""
        ...

    async def go_back(self, job: RunningJob, version: int) -> None:
        """Lowers it. It may be run again, and the job's cursor is its own."""
        ...
