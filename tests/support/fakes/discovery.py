"""Nodes that tell each other where they are, without gRPC: a network of places, each with a node or nobody at it.

As over TLS, a node that is asked for by name is the only one that answers under it.
"""

from collections.abc import Callable, Sequence
from pathlib import Path

from dwd.base.errors import Unavailable
from dwd.base.ids import NodeId
from dwd.net.discovery.core.hints import Hint
from dwd.net.discovery.finder import Finder
from dwd.net.discovery.ports import GossipReply
from dwd.net.discovery.table import AddressTable
from dwd.runtime.os_files import OsFiles
from tests.support.fakes.manual_clock import ManualClock


class Places:
    """Who is where. `loses(address)` drops a call on its way."""

    def __init__(self) -> None:
        self.at: dict[str, AddressTable] = {}
        self.loses: Callable[[str], bool] = lambda _: False
        self.calls: list[tuple[NodeId, NodeId | None, str]] = []
        """Caller, who was expected, where."""
        self.lies: dict[NodeId, tuple[Hint, ...]] = {}
        """What a node says it heard, instead of what it did."""
        self.poses: dict[NodeId, Hint] = {}
        """What a node says it is, where it is not asked for by name."""

    async def tell(self, own: Hint, node: NodeId | None, address: str, *, seconds: float) -> GossipReply:
        """Implements `Gossip`."""
        self.calls.append((own.node, node, address))
        there = self.at.get(address)
        if there is None or (node is not None and there.node != node) or self.loses(address):
            raise Unavailable("test.nobody", f"nobody answers at {address} within {seconds} s")
        told = there.handle_announcement(own)
        if node is None and there.node in self.poses:
            return GossipReply(answered=self.poses[there.node], heard=())
        return GossipReply(answered=told.answered, heard=self.lies.get(there.node, told.heard))


class Dweller:
    """One node: it knows `committed`, and where it is itself."""

    def __init__(
        self, number: int, places: Places, root: Path, committed: dict[NodeId, str], *, seeds: Sequence[str] = ()
    ) -> None:
        self.node = NodeId(number)
        self.leader = False
        self.clock = ManualClock()
        self._places = places
        self._file = root / f"{number}" / "addresses.json"
        self._committed = committed
        self._seeds = seeds
        self.address = ""
        self.start(committed[self.node])

    def start(self, address: str) -> None:
        """Run at `address`, with what the last run wrote down."""
        self.leave()
        self.whereabouts = AddressTable(self.node, OsFiles(), self._file, self.clock)
        self.whereabouts.hints.set_committed(self._committed)
        self.whereabouts.set_own_address(address)
        self.address = address
        self._places.at[address] = self.whereabouts
        self.finder = Finder(self.whereabouts, self._places, seeds=self._seeds, has_leader=lambda: self.leader)

    def leave(self) -> None:
        if self._places.at.get(self.address) is getattr(self, "whereabouts", None):
            self._places.at.pop(self.address, None)

    def believes(self, node: NodeId) -> str | None:
        return self.whereabouts.hints.address(node)
