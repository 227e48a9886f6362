"""Counts the connections between equal servers when every process uses every stream that it can."""

from dataclasses import dataclass

from dwd.blocks.rpc.client import FOR_CLIENTS, IN_BACKGROUND
from dwd.net.rpc.channels import ChannelKind

WORKER_STREAMS = len({FOR_CLIENTS.small, FOR_CLIENTS.large})
DEVICE_STREAMS = len({IN_BACKGROUND.small, IN_BACKGROUND.large})
"""The streams of a device process, which rebuilds, to one process of another node."""
DAEMON_STREAMS = WORKER_STREAMS + DEVICE_STREAMS


@dataclass(frozen=True, slots=True, kw_only=True)
class Servers:
    """A cluster, by the gateway workers and device processes of each node."""

    nodes: int
    workers: int
    devices: int

    @property
    def served_by_process(self) -> int:
        """The bulk sockets that end in one daemon, or in one device process."""
        return (self.nodes - 1) * (DAEMON_STREAMS + self.workers * WORKER_STREAMS + self.devices * DEVICE_STREAMS)

    @property
    def served_by_node(self) -> int:
        return self.served_by_process * (1 + self.devices)

    @property
    def grpc_connections(self) -> int:
        """The gRPC connections from other nodes to one daemon. Child processes use only the channel for bulk data."""
        return (self.nodes - 1) * (len(ChannelKind) + self.workers + self.devices)

    def count_opened(self, streams: int) -> int:
        """Returns the bulk sockets that a process opens if it has so many streams to each process of another node."""
        return (self.nodes - 1) * (1 + self.devices) * streams
