"""The Raft transport over gRPC streams.

Each peer gets two streams, "urgent" for small messages and "appends" for entries. A heartbeat therefore never queues
behind a large batch of entries, because HTTP/2 interleaves the two streams. Streams open on first use and stay open.
"""

import asyncio
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from functools import partial
from typing import Any

import grpc
import structlog

from dwd.base.errors import DwError, InvariantViolation
from dwd.base.ids import GroupId, NodeId, hex_id
from dwd.base.limits import MESSAGE_BYTES_MAX
from dwd.base.units import MIB
from dwd.net.rpc.calls import translate_grpc_errors
from dwd.net.rpc.channels import ChannelKind, Channels
from dwd.net.rpc.exchange.grpc_carriers import GrpcOneWay
from dwd.net.rpc.exchange.sender import OneWaySender, SenderLimits
from dwd.net.rpc.server import RpcServer
from dwd.net.rpc.wire_versions import WIRE, WireVersions
from dwd.pb.raft.v1 import raft_pb2_grpc as wire
from dwd.raft.core.messages import Append
from dwd.raft.quorum_loss.epochs import Epochs
from dwd.raft.rpc import decode, encode
from dwd.raft.rpc.encode import Encoder
from dwd.raft.rpc.service import RaftService
from dwd.raft.rpc.silence import SilenceDetector
from dwd.raft.telemetry import DROPPED
from dwd.raft.transport import NODES, Activity, Beat, Parcel, SnapshotItem, SnapshotRequest, TransportHandler
from dwd.runtime.pulse import get_pulse
from dwd.runtime.tasks import Tasks

_log = structlog.get_logger("dwd.raft")

PEERS_MAX = 10_000
TRANSFER_SECONDS_MAX = 24 * 3600.0
"""The deadline of a whole snapshot stream. The receiver also has a timeout per chunk."""
DELIVER = "/dwd.raft.v1.Raft/Deliver"
LIMITS = SenderLimits()
APPEND_BYTES_MAX = 2 * MIB
"""The size of the largest `Append` message (Raft's AppendEntries).

Entries are added until an Append holds 1 MiB, and the last entry may add another 1 MiB.
"""
PARCEL_BYTES = 64
CONNECT_SECONDS = 2.0
NEWS_SECONDS = 0.02

if LIMITS.bundle_bytes + APPEND_BYTES_MAX > MESSAGE_BYTES_MAX:
    raise InvariantViolation("a frame must fit one message, also when its last append exceeds it")


class GrpcTransport:
    """Exchanges Raft messages and snapshots with other nodes over gRPC (`Transport`).

    Call `register` before the gRPC server starts. Incoming calls fail until `start` is called.
    """

    def __init__(
        self,
        *,
        node: NodeId,
        channels: Channels,
        epochs: Epochs,
        introduce: Callable[[Mapping[NodeId, str]], None],
        versions: WireVersions = WIRE,
    ) -> None:
        self._channels = channels
        self._epochs = epochs
        self._versions = versions
        self._silence = SilenceDetector(partial(channels.suspect, suddenly=True))
        self.gaps = self._silence.gaps
        self._encoder = Encoder(node, lambda: epochs.current, lambda: self.gaps.own_ms)
        self._service = RaftService(node, epochs, self._announce_epoch, introduce, versions, self._silence)
        self._lanes: dict[NodeId, tuple[PeerStream, PeerStream]] = {}
        self._tasks = Tasks("raft.transport", _log_task_failure)
        self._handler: TransportHandler | None = None

    def register(self, server: RpcServer) -> None:
        self._service.register(server)

    async def start(self, handler: TransportHandler) -> None:
        self._handler = handler
        self._silence.pulse = get_pulse(handler)
        self._service.open(handler)
        _ = self._tasks.spawn(self._silence.run(), name="hearing")

    def send(self, node: NodeId, group: GroupId, parcels: Sequence[Parcel]) -> None:
        lanes = self._lanes.get(node)
        if lanes is None:
            if self._handler is None:
                return
            lanes = self._open_streams(node, self._handler)
        appends = [parcel for parcel in parcels if isinstance(parcel, Append)]
        if not appends:
            lanes[0].send(group, parcels)
            return
        lanes[1].send(group, appends)
        if len(appends) < len(parcels):
            lanes[0].send(group, [parcel for parcel in parcels if not isinstance(parcel, Append)])

    async def fetch_snapshot(self, node: NodeId, request: SnapshotRequest) -> AsyncGenerator[SnapshotItem]:
        stub = wire.RaftStub(self._channels.to(node, ChannelKind.BULK))
        with translate_grpc_errors(sent=False):
            message = encode.snapshot_request(request)
            message.epoch = self._epochs.current
            call = stub.FetchSnapshot(message, timeout=TRANSFER_SECONDS_MAX)
            try:
                async for item in call:
                    yield decode.snapshot_item(item)
            finally:
                call.cancel()

    async def close(self) -> None:
        self._handler = None
        self._service.close()
        await self._tasks.close()
        self._lanes.clear()

    def _announce_epoch(self, node: NodeId) -> None:
        """Sends the local recovery epoch to `node`."""
        if self._handler is not None:
            lanes = self._lanes.get(node) or self._open_streams(node, self._handler)
            lanes[0].announce_epoch()

    def _open_streams(self, node: NodeId, handler: TransportHandler) -> tuple[PeerStream, PeerStream]:
        if len(self._lanes) >= PEERS_MAX:
            raise InvariantViolation("too many peers for one cluster")
        urgent, appends = (
            PeerStream(
                node,
                name,
                channels=self._channels,
                encoder=self._encoder,
                versions=self._versions,
                on_broken=handler.broken,
                pause=partial(self.gaps.get_pause_seconds, node),
            )
            for name in ("urgent", "appends")
        )
        for lane, name in ((urgent, "urgent"), (appends, "appends")):
            _ = self._tasks.spawn(lane.run(self._tasks), name=f"{name}-{node:x}")
        self._lanes[node] = (urgent, appends)
        return urgent, appends


def _log_task_failure(name: str, error: BaseException) -> None:
    _log.error("transport channel failed", task=name, exc_info=error)


class PeerStream:
    """Sends one kind of Raft message to one node, in order and through a bounded queue.

    Messages travel in batches called frames. Each message is sent at most once, because Raft retransmits.

    An empty Append carries only the commit index, which the next Append, heartbeat or read reply carries too. An empty
    Append therefore waits `NEWS_SECONDS` for a later Append to replace it. Under load this saves half of the messages
    of a commit.

    Any frame shows that this node is alive. If other messages were sent since the last node heartbeat (`Beat`), the
    next Beat therefore waits to share a frame with later messages. If none come, the Beat after it is sent instead. A
    Beat never waits if the cluster is idle, if its `activity` has changed, or if its `late` field lists any nodes.

    Calls `on_broken` whenever the stream breaks or cannot be opened. The owner runs `run` as a task.
    """

    def __init__(
        self,
        node: NodeId,
        name: str,
        *,
        channels: Channels,
        encoder: Encoder,
        versions: WireVersions,
        on_broken: Callable[[NodeId], None],
        pause: Callable[[], float] = float,
    ) -> None:
        self._node = node
        self._name = name
        self._channels = channels
        self._versions = versions
        self._on_broken = on_broken
        self._channel: grpc.aio.Channel | None = None
        self._sender: OneWaySender[tuple[GroupId, Parcel], bytes] = OneWaySender(
            self._connect,
            partial(encoder.frame, node),
            moved=self._has_address_changed,
            broken=self._report_broken_stream,
            pause=pause,
            limits=LIMITS,
        )
        self._news: dict[GroupId, Append] = {}
        self._beat: Beat | None = None
        self._activity = Activity.ACTIVE
        self._was_used = False
        """Whether other messages were sent since the last node heartbeat (`Beat`)."""

    def announce_epoch(self) -> None:
        """Sends a frame even if nothing is queued, to announce this node's recovery epoch."""
        self._sender.force_send()

    def send(self, group: GroupId, parcels: Sequence[Parcel]) -> None:
        for parcel in parcels:
            size = PARCEL_BYTES
            if isinstance(parcel, Beat):
                may_wait = (
                    self._was_used and parcel.activity is self._activity is not Activity.QUIET and not parcel.late
                )
                self._beat, self._was_used, self._activity = parcel if may_wait else None, False, parcel.activity
                if self._beat is None:
                    self._enqueue(group, parcel, size)
                continue
            if isinstance(parcel, Append):
                if not parcel.entries:
                    self._defer_commit_update(group, parcel)
                    continue
                self._news.pop(group, None)
                size += sum(len(entry.payload) + PARCEL_BYTES for entry in parcel.entries)
            if self._beat is not None:
                self._enqueue(NODES, self._beat, PARCEL_BYTES)
            self._beat, self._was_used = None, True
            self._enqueue(group, parcel, size)

    @property
    def queued(self) -> int:
        """The number of messages that wait to be sent."""
        return self._sender.queued

    async def run(self, tasks: Tasks) -> None:
        """Keeps the stream open while there is something to send. Runs until it is cancelled."""
        await self._sender.run(tasks)

    def _enqueue(self, group: GroupId, parcel: Parcel, size: int) -> None:
        if not self._sender.tell((group, parcel), size):
            DROPPED.add(1, queue=self._name)

    def _defer_commit_update(self, group: GroupId, append: Append) -> None:
        if not self._news:
            asyncio.get_running_loop().call_later(NEWS_SECONDS, self._send_commit_updates)
        self._news[group] = append

    def _send_commit_updates(self) -> None:
        updates, self._news = self._news, {}
        for group, append in updates.items():
            _ = self._sender.tell((group, append), PARCEL_BYTES)

    async def _connect(self) -> GrpcOneWay[bytes]:
        self._channel = self._channels.to(self._node, ChannelKind.URGENT)
        method: Any = self._channel.stream_unary(DELIVER)
        stream: GrpcOneWay[bytes] = GrpcOneWay(method(metadata=(("lane", self._name), self._versions.metadata())))
        await stream.connected(CONNECT_SECONDS)
        return stream

    def _has_address_changed(self) -> bool:
        return self._channel is None or self._channels.moved(self._node, ChannelKind.URGENT, self._channel)

    def _report_broken_stream(self, reason: DwError, dropped: int) -> None:
        _log.debug("stream interrupted", peer=hex_id(self._node), lane=self._name, error=repr(reason))
        if dropped:
            DROPPED.add(dropped, queue=self._name)
        self._channels.suspect(self._node)
        self._on_broken(self._node)
