"""Sends Raft proposals and metadata queries to other nodes, over one stream per peer.

Invariant: a proposal that was sent but not answered raises OutcomeUnknown. A proposal that was never sent raises
Unavailable.
"""

import asyncio
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from typing import Any

import grpc
import structlog

from dwd.base import wire
from dwd.base.clock import Clock
from dwd.base.errors import DwError, NotFound, OutcomeUnknown, Unavailable
from dwd.base.ids import GroupId, NodeId, hex_id
from dwd.meta import codec
from dwd.meta.core.outcome import Outcome, decode_outcome
from dwd.meta.core.query import Query
from dwd.net.rpc.channels import ChannelKind, Channels
from dwd.net.rpc.exchange.client import RpcClient
from dwd.net.rpc.exchange.core.client import Pending
from dwd.net.rpc.exchange.grpc_carriers import GrpcStream
from dwd.net.rpc.exchange.links import Links
from dwd.pb.meta.v1 import meta_pb2, meta_pb2_grpc
from dwd.raft.rpc.silence import Gaps
from dwd.runtime.observability import tracing
from dwd.runtime.tasks import Tasks

SILENT_SECONDS = 1.0

LOOK_SECONDS = 0.1
"""The interval between checks for an unresponsive peer, while requests are pending."""

type _PendingRequest = Pending[meta_pb2.Request, None, Any]
_log = structlog.get_logger("dwd.meta")


class GrpcPeers:
    """Sends proposals and queries to other nodes over gRPC. Implements `dwd.meta.peers.Peers`."""

    def __init__(self, channels: Channels, clock: Clock, gaps: Gaps | None = None) -> None:
        self._clock = clock
        self._links: Links[_Link] = Links(
            channels,
            ChannelKind.URGENT,
            Tasks("meta.peers", _log_task_failure),
            lambda node, channel: _Link(node, channel, clock, gaps or Gaps()),
        )

    async def propose(self, node: NodeId, group: GroupId, payload: bytes, *, deadline: float) -> Outcome:
        request = meta_pb2.Request(group=group, proposal=payload)
        return decode_outcome((await self._send_request(node, request, len(payload), deadline)).outcome)

    async def answer[A](self, node: NodeId, group: GroupId, query: Query[A], *, deadline: float) -> A:
        """Runs the query on the node, and returns its result."""
        question = codec.encode_question(query)
        request = meta_pb2.Request(group=group, question=question)
        result: A = codec.decode_answer((await self._send_request(node, request, len(question), deadline)).answer)
        return result

    def leader_changed(self, group: GroupId, leader: NodeId) -> None:
        """Fails the group's pending requests to every node except `leader`."""
        for node, link in self._links.list_streams():
            if node != leader:
                link.fail_group_requests({group}, "the group has a new leader")

    async def close(self) -> None:
        await self._links.close()

    async def _send_request(
        self, node: NodeId, request: meta_pb2.Request, size: int, deadline: float
    ) -> meta_pb2.Reply:
        """Sends the request to the node and returns the reply. Raises the error that the reply contains, if any."""
        try:
            link = self._links.to(node)
        except NotFound as error:
            raise Unavailable("meta.node_unknown", "the address of the node is unknown") from error
        request.milliseconds_left = max(1, int((deadline - self._clock.monotonic()) * 1000))
        with tracing.span("meta.forward", peer=hex_id(node), group=request.group) as span:
            request.traced = span is not None and span.takes_children
            link.admit(GroupId(request.group))
            reply = await link.ask(request, size=size, deadline=deadline, tag=None)
            if span is not None:
                span.attach_remote_spans(reply.spans, node=node)
            if reply.WhichOneof("body") == "error":
                raise wire.decode(reply.error)
        return reply


class _Link(RpcClient[meta_pb2.Request, meta_pb2.Reply, None, Any]):
    """The request stream to one node. If the node stops replying for a group, that group's requests fail."""

    def __init__(self, node: NodeId, channel: grpc.aio.Channel, clock: Clock, gaps: Gaps) -> None:
        def connect() -> GrpcStream[Any]:
            call: Any = meta_pb2_grpc.MetaStub(channel).Exchange()
            return GrpcStream(call)

        pause = partial(gaps.get_pause_seconds, node)
        super().__init__(
            connect, _Batches(), clock, unanswered=_build_no_answer_error, heard=self._record_reply, pause=pause
        )
        self._is_only_slow = partial(gaps.is_only_slow, node)
        self._silence = Silence()
        self._silence_timer: asyncio.TimerHandle | None = None

    def admit(self, group: GroupId) -> None:
        """Checks that a request for the group may be sent, and starts the timer that detects an unresponsive peer.

        Call this before each request. Raises Unavailable if the group is unresponsive and already has a pending
        request.
        """
        if self._silence.is_silent(group) and any(pending.request.group == group for pending in self._iter_pending()):
            raise Unavailable("meta.peer_silent", "the node is not responding for this group", group=group)
        if self._silence_timer is None:
            self._silence_timer = asyncio.get_running_loop().call_later(LOOK_SECONDS, self._fail_unresponsive)

    def fail_group_requests(self, groups: set[GroupId], why: str) -> None:
        """Fails the pending requests for these groups."""
        self.fail_matching(lambda pending: pending.request.group in groups, Unavailable("meta.given_up", why))

    def _iter_pending(self) -> Iterator[_PendingRequest]:
        """Returns the requests that callers still await, oldest first."""
        return (pending for pending in self.waiting if not pending.waiter.done())

    def _record_reply(self, pending: _PendingRequest | None) -> None:
        if pending is None:
            self._silence.record_late_reply()
        else:
            self._silence.record_reply(GroupId(pending.request.group), self._clock.monotonic())

    def _fail_unresponsive(self) -> None:
        """Fails the requests for unresponsive groups, and reschedules itself while any request is pending."""
        self._silence_timer = None
        waiting = [(GroupId(pending.request.group), pending.sent_at) for pending in self._iter_pending()]
        if not waiting:
            return
        # An overloaded node answers late, and requests that were given up would reach it a second time.
        if not self._is_only_slow() and (
            silent := self._silence.detect_silent_groups(waiting, self._clock.monotonic())
        ):
            self.fail_group_requests(silent, "timed out")
        self._silence_timer = asyncio.get_running_loop().call_later(LOOK_SECONDS, self._fail_unresponsive)


class _Batches:
    """The client's `Codec`, which batches requests and splits replies."""

    def join(self, entries: Sequence[tuple[int, meta_pb2.Request]]) -> meta_pb2.RequestBatch:
        for correlation, request in entries:
            request.id = correlation
        return meta_pb2.RequestBatch(requests=[request for _, request in entries])

    def split(self, message: meta_pb2.ReplyBatch) -> list[tuple[int, meta_pb2.Reply, int]]:
        return [(reply.id, reply, reply.ByteSize()) for reply in message.replies]


def _build_no_answer_error(pending: _PendingRequest, cause: DwError) -> DwError:
    if pending.sent and pending.request.WhichOneof("body") == "proposal":
        return OutcomeUnknown("meta.no_answer", f"no response to a proposal: {cause.message}")
    return Unavailable("meta.no_answer", f"no response from the node: {cause.message}")


def _log_task_failure(name: str, error: BaseException) -> None:
    _log.error("link to a peer failed", task=name, error=repr(error))


class Silence:
    """Distinguishes an unresponsive peer from a slow one, so that callers soon stop waiting for a hung leader.

    A Raft group is silent on a peer if its oldest request has waited `SILENT_SECONDS` without any reply for that group.
    A slow peer still sends some replies.

    A silent group's pending requests are failed. Until a reply arrives, only one request at a time is sent. The others
    are refused without being sent, so that callers try another node immediately.

    Hazard: the peer may have executed a request that was failed here, so a proposal's outcome is unknown. Retrying is
    still safe: the state machine detects duplicates by the proposal's client session, and applies it only once.

    Each peer has one instance. Times are monotonic seconds.
    """

    def __init__(self) -> None:
        self._heard: dict[GroupId, float] = {}
        self._silent: set[GroupId] = set()

    def record_reply(self, group: GroupId, now: float) -> None:
        """Records a reply for the group."""
        self._heard[group] = now
        self._silent.discard(group)

    def record_late_reply(self) -> None:
        """Records a late reply to an abandoned request, which shows that the peer is only slow."""
        self._silent.clear()

    def is_silent(self, group: GroupId) -> bool:
        """Returns whether this peer has stopped replying to requests for the group."""
        return group in self._silent

    def detect_silent_groups(self, waiting: Iterable[tuple[GroupId, float]], now: float) -> set[GroupId]:
        """Marks and returns the groups for which the peer has stopped replying.

        `waiting` has the group and send time of each pending request, oldest first.
        """
        oldest: dict[GroupId, float] = {}
        for group, since in waiting:
            oldest.setdefault(group, since)
        silent = {g for g, since in oldest.items() if now - max(since, self._heard.get(g, since)) >= SILENT_SECONDS}
        self._silent |= silent
        return silent
