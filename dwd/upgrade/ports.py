"""How an upgrade changes the binary of a node. The plan is the same with slots, a hook or a platform."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from dwd.base.installation import Fitness, Installation
from dwd.base.releases import Release
from dwd.meta.core.control.rows import NodeRow


class Switcher(Protocol):
    """Every call has a deadline, may be repeated, and raises DwError. `Unavailable` means: ask again."""

    def sequence(self, nodes: Sequence[NodeRow], *, back: bool) -> tuple[NodeRow, ...] | None:
        """Returns the only order in which it can switch the nodes, or None where any order will do."""
        ...

    async def look(self, node: NodeRow) -> Installation | None:
        """Works while the daemon is down. Returns None where only the daemon can tell what it runs."""
        ...

    async def examine(self, node: NodeRow, release: Release) -> Fitness | None:
        """Asks the release whether it could run on the node, and changes nothing. None where it cannot be asked."""
        ...

    async def switch(self, node: NodeRow, release: Release) -> None:
        """Has the daemon stopped in good order and the release started. Returns once that will happen whoever dies.

        It does nothing where the release is active already.
        """
        ...
