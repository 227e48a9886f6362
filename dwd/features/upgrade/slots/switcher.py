"""Switches nodes to another release by calling each node's supervisor, the process that starts and stops its daemon."""

from collections.abc import Sequence

from dwd.base.installation import Fitness, Installation
from dwd.base.releases import Release
from dwd.features.upgrade.ports import Confirm, confirm_always
from dwd.features.upgrade.slots.rpc.client import SupervisorClient
from dwd.meta.core.control.rows import NodeRow
from dwd.net.rpc.channels import Channels


class SlotSwitcher:
    """A `Switcher` that calls the nodes' supervisors. It raises NotFound for a release that is not installed."""

    def __init__(self, channels: Channels) -> None:
        self._channels = channels

    def sequence(self, nodes: Sequence[NodeRow], *, back: bool) -> None:
        """Returns None, because supervisors can switch nodes in any order."""

    async def look(self, node: NodeRow) -> Installation:
        """Returns the node's installed releases and the state of its daemon."""
        return await self._create_client(node).look()

    async def examine(self, node: NodeRow, release: Release) -> Fitness:
        """Asks the node's supervisor whether the release could run there."""
        return await self._create_client(node).examine(release)

    async def switch(self, node: NodeRow, release: Release, confirm: Confirm = confirm_always) -> None:
        await self._create_client(node).switch(release, confirm)

    def _create_client(self, node: NodeRow) -> SupervisorClient:
        return SupervisorClient(self._channels, node.node, node.addresses.grpc)
