"""Chooses the nodes that share the work, and the bandwidth limit, of a backup or a restore."""

from dwd.base.ids import NodeId
from dwd.base.units import MIB
from dwd.features.backup.context import DrContext
from dwd.meta.core.control.rows import Liveness

NODE_BYTES_PER_SECOND_MIN = 1 * MIB
"""The smallest share of a bandwidth limit for which another node takes part."""


def list_other_nodes(dr: DrContext) -> list[NodeId]:
    """Returns the other nodes that may take part."""
    return [row.node for row in dr.meta.view.topology().nodes if row.node != dr.node and row.liveness is Liveness.UP]


def count_nodes_for_rate(bytes_per_second: int, nodes: int) -> int:
    """Returns how many of these nodes share a bandwidth limit. 0 means no limit."""
    return min(nodes, max(1, bytes_per_second // NODE_BYTES_PER_SECOND_MIN)) if bytes_per_second else nodes
