"""The other end of `GrpcPeers`: carries out what other nodes ask of the groups here."""

from __future__ import annotations

import asyncio
import dataclasses
import functools
import types
import typing
from collections.abc import Sequence
from enum import Enum
from functools import partial
from typing import Any, TypeAlias

import grpc
import structlog

from dwd.base import wire
from dwd.base.clock import Clock
from dwd.base.errors import (
    Busy,
    Corrupt,
    DwError,
    InvalidArgument,
    InvariantViolation,
    OutcomeUnknown,
    PermissionDenied,
    VersionRefused,
)
from dwd.base.ids import AUDIT_GROUP, GroupId, LogIndex, NodeId, ReplicaId, group_kind
from dwd.base.limits import COMMAND_BYTES_MAX
from dwd.base.units import KIB, MIB
from dwd.meta import codec
from dwd.meta.codec import decode_envelope
from dwd.meta.core.apply import Checkpoint, RegisterSession
from dwd.meta.core.audit.commands import TrailCommand
from dwd.meta.core.control.commands import ControlCommand
from dwd.meta.core.migrations.commands import LowerVersion, MigrateRows, SetVersion
from dwd.meta.core.outcome import encode_outcome
from dwd.meta.core.shard.commands import ShardCommand
from dwd.meta.core.tx import INTEGER_MAX, INTEGER_MIN
from dwd.meta.core.versions import NEWEST
from dwd.meta.leaderships import LeadingHost, leading_here
from dwd.meta.local import LocalGroups
from dwd.meta.rpc.leaderships import encode_leading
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
"""Bounds of one stream: requests being carried out, and answers being made or waiting to be sent."""
ANSWER_BYTES = 8 * KIB
"""Reserved for an answer that is being made. Few are larger: pages of a listing."""
SECONDS_MAX = 120.0
ASIDE_BYTES = 128 * KIB
"""A proposal above this is judged beside the event loop: that of 10,000 parts takes 20 ms."""

_Stream: TypeAlias = ServerStream[meta_pb2.Request, meta_pb2.Reply, Any]
_log = structlog.get_logger("dwd.meta")
_EITHER: frozenset[type[Any]] = frozenset({RegisterSession, Checkpoint, SetVersion, LowerVersion, MigrateRows})
_BY_KIND: dict[str, frozenset[type[Any]]] = {
    "control": _EITHER | frozenset(typing.get_args(ControlCommand)),
    "shard": _EITHER | frozenset(typing.get_args(ShardCommand)),
    "audit": _EITHER | frozenset(typing.get_args(TrailCommand)),
}
_NO_NUMBERS = frozenset({str, bytes, bool, types.NoneType, Ellipsis})


class MetaService(meta_pb2_grpc.MetaServicer):
    """Add with `RpcServer.add(lambda server: meta_pb2_grpc.add_MetaServicer_to_server(service, server))`."""

    def __init__(
        self, local: LocalGroups, host: LeadingHost, audit: StateChecker, clock: Clock, gaps: Gaps | None = None
    ) -> None:
        self._gaps = gaps or Gaps()
        self._local = local
        self._host = host
        self._checker = audit
        self._clock = clock

    def register(self, server: grpc.aio.Server) -> None:
        """For `RpcServer.add`."""
        meta_pb2_grpc.add_MetaServicer_to_server(self, server)

    def Exchange(self, request_iterator: Any, context: Any) -> Any:
        """Serve one stream. `context` reads, not the iterator."""
        return self._exchange(context)

    async def _exchange(self, context: Any) -> None:
        _require_node(context)
        pause = partial(self._gaps.seconds_for, caller_node(context))
        requests = _Requests(self._local, self._clock)
        carrier: GrpcServed[Any] = GrpcServed(context)
        async with Tasks("meta.exchange", _failed) as tasks:
            await ServerStream(carrier, _Batches(), requests, requests.handle, limits=STREAM_LIMITS, pause=pause).run(
                tasks
            )

    async def Testify(self, request: meta_pb2.TestifyRequest, context: Any) -> meta_pb2.TestifyReply:
        _require_node(context)
        said = await self._checker.report_state(
            GroupId(request.group), ReplicaId(request.replica), LogIndex(request.index)
        )
        return meta_pb2.TestifyReply(digest=said.digest, rot=said.rot, quarantined=said.quarantined)

    async def Quarantine(self, request: meta_pb2.QuarantineRequest, context: Any) -> meta_pb2.QuarantineReply:
        _require_node(context)
        await self._checker.quarantine(GroupId(request.group), ReplicaId(request.replica), request.reason)
        return meta_pb2.QuarantineReply()

    async def Suspect(self, request: meta_pb2.SuspectRequest, context: Any) -> meta_pb2.SuspectReply:
        _require_node(context)
        self._checker.suspect(GroupId(request.group), ReplicaId(request.replica), request.reason)
        return meta_pb2.SuspectReply()

    async def TellLeaderships(
        self, request: meta_pb2.TellLeadershipsRequest, context: Any
    ) -> meta_pb2.TellLeadershipsReply:
        _require_node(context)
        return encode_leading(leading_here(self._host))

    async def HandOver(self, request: meta_pb2.HandOverRequest, context: Any) -> meta_pb2.HandOverReply:
        _require_node(context)
        deadline = self._clock.monotonic() + min(request.milliseconds_left / 1000, SECONDS_MAX)
        await self._host.transfer(GroupId(request.group), NodeId(request.to), deadline=deadline)
        return meta_pb2.HandOverReply()


class _Requests:
    """The `Rules` of an exchange of metadata, and its handler."""

    def __init__(self, local: LocalGroups, clock: Clock) -> None:
        self._local = local
        self._clock = clock

    def answer_bytes(self, _: meta_pb2.Request) -> int:
        return ANSWER_BYTES

    def size(self, answer: meta_pb2.Reply) -> int:
        return answer.ByteSize()

    def refusal(self, request: meta_pb2.Request, error: Exception) -> meta_pb2.Reply:
        if isinstance(error, InvariantViolation) or not isinstance(error, DwError):
            _log.error("request from another node failed", exc_info=error)
            error = _unexpected(request, error)
        return meta_pb2.Reply(error=wire.encode(error))

    def too_many(self) -> DwError:
        return Busy("meta.stream_full", "too many pending requests on this node")

    def handle(self, calls: Sequence[Call[meta_pb2.Request]], stream: _Stream) -> None:
        for call in calls:
            stream.carry_out(call, partial(self._traced if call.request.traced else self._reply, call.request))

    async def _traced(self, request: meta_pb2.Request) -> meta_pb2.Reply:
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
            if len(request.proposal) > ASIDE_BYTES:
                await asyncio.to_thread(check_proposal, group, request.proposal)
            else:
                check_proposal(group, request.proposal)
            outcome = await self._local.propose(group, request.proposal, deadline=deadline)
            return meta_pb2.Reply(outcome=encode_outcome(outcome))
        answer = await self._local.answer(group, codec.decode_question(request.question), deadline=deadline)
        return meta_pb2.Reply(answer=codec.encode_answer(answer))


class _Batches:
    """The `Codec` of whoever answers: replies out, requests in."""

    def join(self, entries: Sequence[tuple[int, meta_pb2.Reply]]) -> meta_pb2.ReplyBatch:
        for correlation, reply in entries:
            reply.id = correlation
        return meta_pb2.ReplyBatch(replies=[reply for _, reply in entries])

    def split(self, message: meta_pb2.RequestBatch) -> list[tuple[int, meta_pb2.Request, int]]:
        return [(request.id, request, request.ByteSize()) for request in message.requests]


def _require_node(context: Any) -> None:
    if peer_of(context).kind is not PeerKind.NODE:
        raise PermissionDenied("meta.nodes_only", "only cluster nodes can exchange metadata")


def _unexpected(request: meta_pb2.Request, error: Exception) -> DwError:
    """Nobody knows how far a request came on which the node stumbled: a proposal may have been made."""
    kind = OutcomeUnknown if request.WhichOneof("body") == "proposal" else DwError
    return kind("meta.unexpected", f"the node failed to process the request ({type(error).__name__})")


def _failed(name: str, error: BaseException) -> None:
    _log.error("exchange with a peer failed", task=name, error=repr(error))


def check_proposal(group: GroupId, payload: bytes) -> None:
    """Checks that another node's proposal may go into a group's log, while it can still be refused.

    What is in the log must be carried out by every replica, and what cannot be (bytes that are no command, a command of
    another kind of group, numbers no database holds) would end the group on all of them at once. What a command may
    or may not do is not judged here: that depends on the state it meets.

    Raises InvalidArgument, VersionRefused.
    """
    if len(payload) > COMMAND_BYTES_MAX:
        raise InvalidArgument("meta.command_too_large", f"a command must be at most {COMMAND_BYTES_MAX} bytes")
    try:
        envelope = decode_envelope(payload)
    except (Corrupt, ValueError) as error:
        raise InvalidArgument("meta.command_malformed", f"the proposal is not a valid command: {error}") from error
    if not 0 < envelope.version <= NEWEST:
        raise VersionRefused(
            "meta.command_version", f"unsupported command version {envelope.version} (newest supported: {NEWEST})"
        )
    command = envelope.command
    if type(command) not in _BY_KIND[group_kind(group)] or (group == AUDIT_GROUP and envelope.once is not None):
        raise InvalidArgument("meta.wrong_group", f"{type(command).__name__} is not a valid command for group {group}")
    if isinstance(command, SetVersion) and command.version > NEWEST:
        raise VersionRefused("meta.version_newer", f"unsupported version {command.version} (supported: 1 to {NEWEST})")
    if not (_storable(envelope) and envelope.session > 0 and envelope.lowest <= envelope.sequence):
        raise InvalidArgument("meta.command_malformed", f"{type(command).__name__} contains invalid numbers")


def _storable(value: Any) -> bool:
    """Whether a database can hold every number in it."""
    if isinstance(value, int):
        return INTEGER_MIN <= value <= INTEGER_MAX
    parts = value if isinstance(value, tuple) else [getattr(value, name) for name in _numbered(value.__class__)]
    for part in parts:  # noqa: SIM110 - a loop takes half the time, and every commit pays it
        if not _storable(part):
            return False
    return True


@functools.cache
def _numbered(kind: type[Any]) -> tuple[str, ...]:
    """The fields of a type that may hold numbers: looked up once, as most fields are text and bytes."""
    if not dataclasses.is_dataclass(kind):
        return ()
    hints = typing.get_type_hints(kind)
    return tuple(field.name for field in dataclasses.fields(kind) if _may_hold_numbers(hints[field.name]))


def _may_hold_numbers(hint: Any) -> bool:
    hint = getattr(hint, "__supertype__", hint)
    if hint in _NO_NUMBERS or (isinstance(hint, type) and issubclass(hint, Enum)):
        return False
    if isinstance(hint, type) and dataclasses.is_dataclass(hint):
        return bool(_numbered(hint))
    inner = typing.get_args(hint)
    return any(map(_may_hold_numbers, inner)) if inner else True
