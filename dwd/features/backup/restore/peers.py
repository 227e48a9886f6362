"""Defines the calls with which a restore uses other nodes, and finds the nodes that can take part."""

from dataclasses import field
from functools import partial
from typing import Protocol

from dwd.base.frozen import frozen
from dwd.base.ids import NodeId, hex_id
from dwd.features.backup.context import DrContext
from dwd.features.backup.restore.core.order import NameRange
from dwd.features.backup.restore.core.projection import Crew, Machine, form_crew
from dwd.features.backup.restore.item_loop import RangeProgress
from dwd.features.backup.sharing import list_other_nodes
from dwd.meta.core.control.rows import DeviceState
from dwd.meta.core.fencing import Fence
from dwd.runtime.concurrency import fan_out
from dwd.runtime.disks import read_machine_id
from dwd.runtime.portable import usable_cores

POLL_SECONDS = 1.0
"""The longest that a call waits for the end of a slice. The next call carries the current bandwidth limit."""


@frozen
class SliceOrder:
    """An order to write or verify a range. Without `names`, the node only opens the backup."""

    fence: Fence
    step_name: str
    names: NameRange | None = None
    number: int = 0
    """Tells a new order from a repeated call for the same one."""


@frozen
class SliceStatus:
    progress: RangeProgress = field(default_factory=RangeProgress)
    is_done: bool = False


class RestorePeers(Protocol):
    """Reaches the other nodes. The calls raise DwError."""

    async def probe(self, node: NodeId, repo: str, backup: str) -> Machine:
        """Returns the node's machine if the node can read the backup's manifest."""
        ...

    async def restore(self, node: NodeId, order: SliceOrder, bytes_per_second: int) -> SliceStatus:
        """Begins or continues an order on the node, and returns at its end or after POLL_SECONDS."""
        ...


def stores_data(dr: DrContext, node: NodeId) -> bool:
    """Returns whether the node has a device in service. An arbiter has none."""
    return any(row.node == node and row.state is not DeviceState.RETIRED for row in dr.meta.view.topology().devices)


def list_candidates(dr: DrContext) -> list[NodeId]:
    """Returns the other nodes that may take part in a restore, if they can read its repository."""
    return list(filter(partial(stores_data, dr), list_other_nodes(dr)))


def describe_machine(dr: DrContext) -> Machine:
    return Machine(id=read_machine_id() or hex_id(dr.node), cores=usable_cores())


async def find_crew(dr: DrContext, peers: RestorePeers | None, repo: str, backup: str, shards: int) -> tuple[Crew, int]:
    """Returns the crew that would restore a backup now, and the number of candidates that cannot take part."""
    if peers is None:
        return Crew(shards=shards), 0
    candidates = list_candidates(dr)
    machines = list((await fan_out(candidates, lambda node: peers.probe(node, repo, backup))).values())
    own = [describe_machine(dr)] if stores_data(dr, dr.node) or not machines else []
    return form_crew([*own, *machines], shards), len(candidates) - len(machines)
