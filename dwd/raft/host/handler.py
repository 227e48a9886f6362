"""Handles the Raft messages, snapshot requests and replica requests that arrive from other nodes."""

from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing
from dataclasses import replace

from dwd.base.errors import NotFound
from dwd.base.ids import GroupId, NodeId, ReplicaId
from dwd.raft.host.copies import Copies
from dwd.raft.host.engine import Engine
from dwd.raft.host.lifecycle import Lifecycle
from dwd.raft.transport import Parcel, SnapshotHeader, SnapshotItem, SnapshotRequest


class PeerHandler:
    """Routes incoming messages and requests to this node's replicas. It implements `TransportHandler`."""

    def __init__(self, engine: Engine, copies: Copies, lifecycle: Lifecycle) -> None:
        self._engine = engine
        self.pulse = engine.pulse
        self._copies = copies
        self._lifecycle = lifecycle

    def received(self, node: NodeId, group: GroupId, parcels: Sequence[Parcel]) -> None:
        """Passes messages that arrived from `node` to the engine."""
        self._engine.received(node, group, parcels)

    def broken(self, node: NodeId) -> None:
        """Reports that the stream to or from `node` broke."""
        self._engine.report_unreachable(node)

    async def serve_snapshot(self, node: NodeId, request: SnapshotRequest) -> AsyncGenerator[SnapshotItem]:
        """Streams a snapshot. Tells the core when the transfer completes or fails, so log replication can resume."""
        del node
        replica = self._engine.replicas.get(request.group)
        if replica is None or replica.id != request.source or replica.quarantined is not None:
            raise NotFound("raft.no_replica", "the replica requested as snapshot source is not on this node")
        # The log cannot continue from an older copy.
        request = replace(request, index_min=max(request.index_min, replica.get_compacted_index()))
        total, ended = 0, False
        try:
            async with aclosing(self._copies.serve(request, replica.applier.machine.copy_snapshot)) as items:
                async for item in items:
                    if isinstance(item, SnapshotHeader):
                        total = item.bytes_total
                        yield replace(item, term=replica.soft.term)
                    else:
                        yield item
            ended = True
        finally:
            whole = ended and request.offset + request.length >= total
            if request.length > 0 and (whole or not ended) and not replica.closed:
                replica.report_snapshot_sent(request.target, ok=whole)

    async def prepare_replica(self, group: GroupId, replica: ReplicaId, *, witness: bool) -> None:
        """Creates an empty local replica for a leader that is about to add this node to its group."""
        await self._lifecycle.create(group, replica, witness=witness)

    async def drop_replica(self, group: GroupId, replica: ReplicaId) -> None:
        await self._lifecycle.drop(group, replica)
