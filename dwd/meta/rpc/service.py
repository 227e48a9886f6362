"""Serves the Raft proposals and metadata queries that other nodes send with `GrpcPeers`."""

import asyncio
from collections.abc import Sequence
from functools import partial
from typing import Any

import grpc
import structlog

from dwd.base import wire
from dwd.base.clock import Clock
from dwd.base.errors import (
    Busy,
    DwError,
    InvariantViolation,
    OutcomeUnknown,
    PermissionDenied,
)
from dwd.base.ids import GroupId, LogIndex, NodeId, ReplicaId
from dwd.base.units import KIB, MIB
from dwd.meta import codec
from dwd.meta.admission import check_proposal
from dwd.meta.core.outcome import encode_outcome
from dwd.meta.core.proposal_batch import is_batch
from dwd.meta.leaderships import LeadingHost, get_local_leaderships
from dwd.meta.local import LocalGroups
from dwd.meta.rpc.leaderships import encode_leaderships
from dwd.meta.state_check import StateChecker
from dwd.net.pki.peers import PeerKind
from dwd.net.rpc.exchange.core.server import Call, ServerLimits
from dwd.net.rpc.exchange.grpc_carriers import GrpcServed
from dwd.net.rpc.exchange.server import ServerStream
from dwd.net.rpc.guard import peer_of
from dwd.pb.meta.v1 import meta_pb2, meta_pb2_grpc
from dwd.raft.rpc.service import caller_node
from dwd.raft.rpc.silence import Gaps
from dwd.runtime.observability.tracing import Recording
from dwd.runtime.tasks import Tasks

STREAM_LIMITS = ServerLimits(requests_max=4_096, window_bytes=64 * MIB)
"""The limits of one stream: how many requests may run, and how many bytes their unsent replies may use."""
ANSWER_BYTES = 8 * KIB
"""The space reserved for each reply in progress. Only a few replies, such as listing pages, are larger."""
SECONDS_MAX = 120.0
ASIDE_BYTES = 128 * KIB
"""The proposal size above which validation runs on a thread. Validating 10,000 parts takes 20 ms."""

type _Stream = ServerStream[meta_pb2.Request, meta_pb2.Reply, Any]
_log = structlog.get_logger("dwd.meta")


class MetaService(meta_pb2_grpc.MetaServicer):
    """The gRPC service that other nodes call for this node's groups."""

    def __init__(
        self, local: LocalGroups, host: LeadingHost, audit: StateChecker, clock: Clock, gaps: Gaps | None = None
    ) -> None:
        self._gaps = gaps or Gaps()
        self._local = local
        self._host = host
        self._checker = audit
        self._clock = clock

    def register(self, server: grpc.aio.Server) -> None:
        """Adds this service to the server. Pass this method to `RpcServer.add`."""
        meta_pb2_grpc.add_MetaServicer_to_server(self, server)

    def Exchange(self, request_iterator: Any, context: Any) -> Any:
        """Serves one stream. Requests are read through `context` instead of the iterator."""
        return self._serve_stream(context)

    async def _serve_stream(self, context: Any) -> None:
        _require_node(context)
        pause = partial(self._gaps.get_pause_seconds, caller_node(context))
        requests = _Requests(self._local, self._clock)
        carrier: GrpcServed[Any] = GrpcServed(context)
        async with Tasks("meta.exchange", _log_task_failure) as tasks:
            stream: _Stream = ServerStream(
                carrier, _Batches(), requests, requests.handle, limits=STREAM_LIMITS, pause=pause
            )
            await stream.run(tasks)

    async def Testify(self, request: meta_pb2.TestifyRequest, context: Any) -> meta_pb2.TestifyReply:
        """Reports the local replica's state hash at a checkpoint, and any known corruption."""
        _require_node(context)
        report = await self._checker.report_state(
            GroupId(request.group), ReplicaId(request.replica), LogIndex(request.index)
        )
        return meta_pb2.TestifyReply(digest=report.digest, rot=report.rot, quarantined=report.quarantined)

    async def Quarantine(self, request: meta_pb2.QuarantineRequest, context: Any) -> meta_pb2.QuarantineReply:
        _require_node(context)
        await self._checker.quarantine(GroupId(request.group), ReplicaId(request.replica), request.reason)
        return meta_pb2.QuarantineReply()

    async def Suspect(self, request: meta_pb2.SuspectRequest, context: Any) -> meta_pb2.SuspectReply:
        """Receives another node's report that a replica may have diverged."""
        _require_node(context)
        self._checker.suspect(GroupId(request.group), ReplicaId(request.replica), request.reason)
        return meta_pb2.SuspectReply()

    async def TellLeaderships(
        self, request: meta_pb2.TellLeadershipsRequest, context: Any
    ) -> meta_pb2.TellLeadershipsReply:
        """Returns the groups that this node leads, and the eligible successors in each group."""
        _require_node(context)
        return encode_leaderships(get_local_leaderships(self._host))

    async def HandOver(self, request: meta_pb2.HandOverRequest, context: Any) -> meta_pb2.HandOverReply:
        """Transfers a group's leadership from this node to the requested node."""
        _require_node(context)
        deadline = self._clock.monotonic() + min(request.milliseconds_left / 1000, SECONDS_MAX)
        transfer = self._host.hand_over_vote if request.with_vote else self._host.transfer
        await transfer(GroupId(request.group), NodeId(request.to), deadline=deadline)
        return meta_pb2.HandOverReply()


class _Requests:
    """Handles the requests of a metadata stream.

    It also implements the `Rules` protocol, which gives the stream its reply sizes and error replies.
    """

    def __init__(self, local: LocalGroups, clock: Clock) -> None:
        self._local = local
        self._clock = clock

    def answer_bytes(self, _: meta_pb2.Request) -> int:
        """Returns the number of bytes to reserve for the reply while the request runs."""
        return ANSWER_BYTES

    def size(self, answer: meta_pb2.Reply) -> int:
        return answer.ByteSize()

    def refusal(self, request: meta_pb2.Request, error: Exception) -> meta_pb2.Reply:
        """Builds the error reply to a failed request, and logs unexpected errors."""
        if isinstance(error, InvariantViolation) or not isinstance(error, DwError):
            _log.error("request from another node failed", exc_info=error)
            error = _build_internal_error(request, error)
        return meta_pb2.Reply(error=wire.encode(error))

    def too_many(self) -> DwError:
        """Returns the error for a request that exceeds the stream's limit on pending requests."""
        return Busy("meta.stream_full", "too many pending requests on this node")

    def handle(self, calls: Sequence[Call[meta_pb2.Request]], stream: _Stream) -> None:
        for call in calls:
            stream.respond_in_task(
                call, partial(self._reply_with_trace if call.request.traced else self._reply, call.request)
            )

    async def _reply_with_trace(self, request: meta_pb2.Request) -> meta_pb2.Reply:
        recording = Recording(self._clock, "meta.serve")
        try:
            with recording:
                reply = await self._reply(request)
        except DwError as error:
            reply = self.refusal(request, error)
        reply.spans = recording.encode()
        return reply

    async def _reply(self, request: meta_pb2.Request) -> meta_pb2.Reply:
        deadline = self._clock.monotonic() + min(request.milliseconds_left / 1000, SECONDS_MAX)
        group = GroupId(request.group)
        if request.WhichOneof("body") == "proposal":
            proposal = request.proposal
            if not is_batch(proposal):
                await _validate_proposal(group, proposal)
            outcome = await self._local.propose(group, proposal, deadline=deadline)
            return meta_pb2.Reply(outcome=encode_outcome(outcome))
        answer = await self._local.answer(group, codec.decode_question(request.question), deadline=deadline)
        return meta_pb2.Reply(answer=codec.encode_answer(answer))


class _Batches:
    """The server's `Codec`, which batches replies and splits requests."""

    def join(self, entries: Sequence[tuple[int, meta_pb2.Reply]]) -> meta_pb2.ReplyBatch:
        for correlation, reply in entries:
            reply.id = correlation
        return meta_pb2.ReplyBatch(replies=[reply for _, reply in entries])

    def split(self, message: meta_pb2.RequestBatch) -> list[tuple[int, meta_pb2.Request, int]]:
        return [(request.id, request, request.ByteSize()) for request in message.requests]


async def _validate_proposal(group: GroupId, proposal: bytes) -> None:
    if len(proposal) > ASIDE_BYTES:
        await asyncio.to_thread(check_proposal, group, proposal)
    else:
        check_proposal(group, proposal)


def _require_node(context: Any) -> None:
    if peer_of(context).kind is not PeerKind.NODE:
        raise PermissionDenied("meta.nodes_only", "only cluster nodes can exchange metadata")


def _build_internal_error(request: meta_pb2.Request, error: Exception) -> DwError:
    """Returns the error for an internal failure. A proposal gets OutcomeUnknown, because it may be in the log."""
    kind = OutcomeUnknown if request.WhichOneof("body") == "proposal" else DwError
    return kind("meta.unexpected", f"the node failed to process the request ({type(error).__name__})")


def _log_task_failure(name: str, error: BaseException) -> None:
    _log.error("exchange with a peer failed", task=name, error=repr(error))
