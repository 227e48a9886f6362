"""The messages with which the daemon asks a device process to rebuild lost erasure-coded fragments."""

from dwd.base.balance import Strategy
from dwd.base.frozen import frozen
from dwd.base.ids import NodeId
from dwd.blocks.healing.rebuild_messages import RebuildOrder, RebuildReport
from dwd.blocks.placement.topology import DeviceView
from dwd.blocks.reports import Report
from dwd.net.pki.credentials import Credential
from dwd.net.rpc.bulk.tickets import BulkMode


@frozen
class RebuildOptions:
    """The rebuild settings, which are fixed while the daemon runs."""

    node: NodeId
    bulk: BulkMode
    read_balance: Strategy
    concurrent_blocks: int


@frozen
class RebuildCall:
    """A rebuild request, its time limit, and the daemon's view of the cluster.

    It omits the layouts (placement tables), which the process fetches from the daemon when it needs them.
    """

    order: RebuildOrder
    seconds: float
    options: RebuildOptions
    credential: Credential
    addresses: dict[NodeId, str]
    devices: tuple[DeviceView, ...]


@frozen
class RebuildReply:
    report: RebuildReport
    bad_fragments: list[Report]
    silent_nodes: frozenset[NodeId]
