"""The interface through which Raft hosts send messages to each other.

`dwd.raft.rpc` implements it with gRPC, and tests use an in-memory fake.

Raft tolerates lost messages, so `send` never waits. It drops the messages that do not fit into its bounded queue.
Snapshots are large, and use separate streams.
"""

from collections.abc import AsyncGenerator, Sequence
from enum import IntEnum
from typing import Protocol

from dwd.base.frozen import frozen
from dwd.base.ids import GroupId, LogIndex, NodeId, ReplicaId, Term
from dwd.raft.core.messages import Message
from dwd.raft.core.types import NO_REPLICA, ZERO_TERM, SnapshotMeta
from dwd.raft.snapshots.pages import Extent


class Absence(IntEnum):
    """The reason why a node cannot deliver a message to the addressed replica."""

    UNKNOWN = 0
    """The node has no such replica. The replica lost its log, was dropped, or was never created."""
    QUARANTINED = 1
    """The replica is here and broken (corrupt log or state); it takes no part until it is replaced."""


@frozen
class Absent:
    """A node's reply to a message for a missing or broken replica. `source` is that replica."""

    source: ReplicaId
    target: ReplicaId
    reason: Absence


@frozen
class Nap:
    """A leader's request to hibernate the group, which stops the group's heartbeats.

    The leader is idle, and has applied its whole log, which ends at `index`.
    """

    source: ReplicaId
    target: ReplicaId
    term: Term
    index: LogIndex


@frozen
class NapReply:
    """A member's answer to a request to hibernate. If `agreed`, it hibernates until the next message."""

    source: ReplicaId
    target: ReplicaId
    term: Term
    index: LogIndex
    agreed: bool


class Activity(IntEnum):
    """Whether a node needs the timer ticks that drive Raft. An idle cluster stops them (`dwd.raft.host.quiet`)."""

    ACTIVE = 0
    IDLE = 1
    """The node still ticks, but is ready to stop."""
    QUIET = 2
    """The node has stopped ticking."""


@frozen
class Beat:
    """A heartbeat between two nodes, which replaces the heartbeats of all hibernating groups that they share.

    It is sent with the group ID `NODES`.
    """

    boot: int
    """A random ID of the sender's process. A new ID shows that the sender has restarted and leads no group."""
    resting: int
    """A digest of the hibernating groups that the sender leads and that have a member on the receiver."""
    activity: Activity = Activity.ACTIVE
    late: tuple[NodeId, ...] = ()
    """The nodes that missed a heartbeat while the cluster was idle, which made the sender resume its ticks."""
    source: ReplicaId = NO_REPLICA
    target: ReplicaId = NO_REPLICA


@frozen
class Pace:
    """Reports the p99 latency of the sender's durable log writes. It is sent with the group ID `NODES`."""

    sync_us: int
    source: ReplicaId = NO_REPLICA
    target: ReplicaId = NO_REPLICA


NODES = GroupId((1 << 63) - 1)
"""The group ID for messages between nodes rather than replicas. No real group uses it."""

Parcel = Message | Absent | Nap | NapReply | Beat | Pace


@frozen
class SnapshotRequest:
    """Requests part of a snapshot from the node that offered it. A snapshot is a copy of the group's database.

    With `token` 0, that node makes a new copy, or reuses one at log index `index_min` or later. A token from a
    `SnapshotHeader` selects that exact copy. NotFound then means that the copy is gone, and the download must start
    over.

    The request asks for the pages in [offset, offset + length) that differ from `page_hashes`. Length 0 asks only for
    the header.
    """

    group: GroupId
    source: ReplicaId
    target: ReplicaId
    index_min: LogIndex
    token: int
    offset: int
    length: int = 0
    page_hashes: bytes = b""


@frozen
class SnapshotHeader:
    """The first item of every snapshot response. `token` identifies the copy.

    `digest` covers the whole file.
    """

    token: int
    meta: SnapshotMeta
    bytes_total: int
    digest: bytes = b""
    term: Term = ZERO_TERM
    """The sender's term after making the copy. The copy contains nothing committed in a later term."""


@frozen
class SnapshotChunk:
    """Up to CHUNK_BYTES of snapshot data, covered by `crc32c`.

    `data` belongs at `offset`, or is split across `extents` if there are any. The extents ascend from `offset`.
    """

    offset: int
    data: bytes
    crc32c: int
    extents: tuple[Extent, ...] = ()


SnapshotItem = SnapshotHeader | SnapshotChunk


class TransportHandler(Protocol):
    """The host's callbacks. `received` and `broken` run on the event loop and must not block."""

    def received(self, node: NodeId, group: GroupId, parcels: Sequence[Parcel]) -> None:
        """Handles messages from `node`, which the transport has authenticated."""
        ...

    def broken(self, node: NodeId) -> None:
        """Reports that a stream to or from `node` broke."""
        ...

    def serve_snapshot(self, node: NodeId, request: SnapshotRequest) -> AsyncGenerator[SnapshotItem]:
        """Yields a header, then chunks in order. Raises NotFound, Corrupt (bad range), Busy, NoSpace or Unavailable."""
        ...

    async def prepare_replica(self, group: GroupId, replica: ReplicaId, *, witness: bool) -> None:
        """Runs `Host.create_replica` for a leader that is about to add this node to its group."""
        ...

    async def drop_replica(self, group: GroupId, replica: ReplicaId) -> None:
        """Deletes this node's replica for a leader that has removed it from the group.

        Does nothing unless the local replica has the ID `replica`.
        """
        ...


class Transport(Protocol):
    """Sends one node's Raft messages to all other nodes."""

    async def start(self, handler: TransportHandler) -> None: ...

    def send(self, node: NodeId, group: GroupId, parcels: Sequence[Parcel]) -> None:
        """Queues messages for `node`, or drops them if the queue is full.

        Order is preserved among `Append` messages and among all other messages, but not between the two kinds.
        """
        ...

    def fetch_snapshot(self, node: NodeId, request: SnapshotRequest) -> AsyncGenerator[SnapshotItem]:
        """Calls `serve_snapshot` on `node`. Raises its errors, and Unavailable if the stream breaks."""
        ...

    async def close(self) -> None: ...
