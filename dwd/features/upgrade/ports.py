"""Defines the interfaces through which an upgrade observes the cluster and switches nodes to another release.

The same upgrade logic therefore works with three ways to switch: dwd's own supervisor, an operator's hook program, or a
platform such as Kubernetes.
"""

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
"""How long a request to switch a node stays valid.

The limit keeps a delayed request from taking effect after its sender has lost the upgrade job's lease.
"""

Confirm = Callable[[], Awaitable[None]]
"""A callback that runs just before a node is switched. It raises DwError if the switch is no longer allowed."""


async def confirm_always() -> None:
    """Allows the switch unconditionally. This is the `Confirm` callback for a switch outside any job."""


class Switcher(Protocol):
    """Changes the release that a node runs.

    Every call has a deadline, and is safe to repeat. A failed call raises DwError. After `Unavailable`, the caller
    should retry.
    """

    def sequence(self, nodes: Sequence[NodeRow], *, back: bool) -> tuple[NodeRow, ...] | None:
        """Returns the order in which the nodes must be switched, or None if any order works."""
        ...

    async def look(self, node: NodeRow) -> Installation | None:
        """Returns the node's installed and active releases, even while its daemon is down.

        Returns None if this switcher cannot tell, so that only the daemon can report its release.
        """
        ...

    async def examine(self, node: NodeRow, release: Release) -> Fitness | None:
        """Checks whether the release could run on the node, without switching. Returns None if it cannot check."""
        ...

    async def switch(self, node: NodeRow, release: Release, confirm: Confirm = confirm_always) -> None:
        """Requests a graceful restart into the release. Returns once the request will survive any crash.

        It does nothing if the release is already active. It calls `confirm` just before it acts, and raises whatever
        `confirm` raises.

        The request carries an expiry time or a precondition, which is chosen before `confirm` is called. If this
        process stalls after the confirmation, the request therefore goes stale instead of taking effect late.
        """
        ...


class Cluster(Protocol):
    """Observes the running cluster and moves Raft leaderships between nodes. Every call has a deadline."""

    async def snapshot(self) -> ClusterSnapshot:
        """Queries every daemon. An unresponsive daemon does not cause an error."""
        ...

    def weakest_goal(self) -> Goal:
        """Returns the weakest survival goal of any bucket.

        A survival goal is the kind of failure domain, such as a node or a zone, whose loss a bucket must survive.
        """
        ...

    async def objections(self, going: Collection[NodeId], *, forced: bool) -> tuple[str, ...]:
        """Returns the reasons why it is unsafe to stop the nodes in `going`.

        With `forced`, only a loss of quorum and unreadable data count.
        """
        ...

    async def list_interruptions(self, nodes: Collection[NodeId]) -> dict[NodeId, tuple[str, ...]]:
        """Returns which requests would fail without each node alone. Unlike `objections`, it ignores pending repair."""
        ...

    async def explain_missing_fragments(self, going: Collection[NodeId]) -> str:
        """Returns what must end before the nodes can stop beside lost or unchecked devices, or an empty string."""
        ...

    async def hand_over(self, job: RunningJob, going: Collection[NodeId]) -> None:
        """Transfers the nodes' leaderships to other nodes, where possible."""
        ...

    async def restart(self, node: NodeId, run: int) -> int:
        """Restarts the node's daemon if this is still its run, and returns the number of its present run.

        With 0, it only returns that number. Raises InvalidArgument if the daemon would not start again.
        """
        ...

    async def served(self, seconds: int) -> tuple[Served, ...]:
        """Returns the request statistics of the responding nodes for the last `seconds`."""
        ...

    async def burns(self, since: int) -> tuple[Burn, ...]:
        """Returns the recent SLO burn rates, ignoring data before `since` (Unix seconds)."""
        ...


class Downgrader(Protocol):
    """Reverts the finalization of an upgrade by lowering the cluster's active version.

    The active version is the number that decides which data formats the nodes may use.
    """

    async def way_back(self, version: int) -> tuple[str, ...]:
        """Returns what lowering the active version would do. Raises SafetyRefused where it cannot be done."""
        ...

    async def go_back(self, job: RunningJob, version: int) -> None:
        """Lowers the active version. It is safe to repeat, and may save its progress in the job's cursor."""
        ...
