"""Proposals and questions to other nodes: one exchange a peer.

Invariant: a request that left and got no answer is OutcomeUnknown for a proposal; one that never left is Unavailable.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from typing import Any, TypeAlias, TypeVar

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
A = TypeVar("A")

LOOK_SECONDS = 0.1
"""Between looks at whether the peer answers, while somebody waits."""

_Asked: TypeAlias = Pending[meta_pb2.Request, None, Any]
_log = structlog.get_logger("dwd.meta")


class GrpcPeers:
    """`dwd.meta.peers.Peers` over the channels of the node."""

    def __init__(self, channels: Channels, clock: Clock, gaps: Gaps | None = None) -> None:
        self._clock = clock
        self._links: Links[_Link] = Links(
            channels,
            ChannelKind.URGENT,
            Tasks("meta.peers", _failed),
            lambda node, channel: _Link(node, channel, clock, gaps or Gaps()),
        )

    async def propose(self, node: NodeId, group: GroupId, payload: bytes, *, deadline: float) -> Outcome:
        request = meta_pb2.Request(group=group, proposal=payload)
        return decode_outcome((await self._ask(node, request, len(payload), deadline)).outcome)

    async def answer(self, node: NodeId, group: GroupId, query: Query[A], *, deadline: float) -> A:
        question = codec.encode_question(query)
        request = meta_pb2.Request(group=group, question=question)
        found: A = codec.decode_answer((await self._ask(node, request, len(question), deadline)).answer)
        return found

    def leader_changed(self, group: GroupId, leader: NodeId) -> None:
        for node, link in self._links.known():
            if node != leader:
                link.give_up_groups({group}, "the group has a new leader")

    async def close(self) -> None:
        await self._links.close()

    async def _ask(self, node: NodeId, request: meta_pb2.Request, size: int, deadline: float) -> meta_pb2.Reply:
        try:
            link = self._links.to(node)
        except NotFound as error:
            raise Unavailable("meta.node_unknown", "the address of the node is unknown") from error
        request.milliseconds_left = max(1, int((deadline - self._clock.monotonic()) * 1000))
        with tracing.span("meta.forward", peer=hex_id(node), group=request.group) as span:
            request.traced = span is not None
            link.admit(GroupId(request.group))
            reply = await link.ask(request, size=size, deadline=deadline, tag=None)
            if span is not None:
                span.adopt(reply.spans, node=node)
            if reply.WhichOneof("body") == "error":
                raise wire.decode(reply.error)
        return reply


class _Link(RpcClient[meta_pb2.Request, meta_pb2.Reply, None, Any]):
    """The exchange with one node, which gives up on groups that the node says nothing about."""

    def __init__(self, node: NodeId, channel: grpc.aio.Channel, clock: Clock, gaps: Gaps) -> None:
        def connect() -> GrpcStream[Any]:
            call: Any = meta_pb2_grpc.MetaStub(channel).Exchange()
            return GrpcStream(call)

        pause = partial(gaps.seconds_for, node)
        super().__init__(connect, _Batches(), clock, unanswered=_unanswered, heard=self._hear, pause=pause)
        self._is_only_slow = partial(gaps.is_only_slow, node)
        self._silence = Silence()
        self._looking: asyncio.TimerHandle | None = None

    def admit(self, group: GroupId) -> None:
        """Call it before each request. Raises Unavailable: the node is silent about the group, and one asks already."""
        if self._silence.includes(group) and any(asked.request.group == group for asked in self._awaited()):
            raise Unavailable("meta.peer_silent", "the node is not responding for this group", group=group)
        if self._looking is None:
            self._looking = asyncio.get_running_loop().call_later(LOOK_SECONDS, self._look)

    def give_up_groups(self, groups: set[GroupId], why: str) -> None:
        """Fail the requests about these groups."""
        self.give_up(lambda asked: asked.request.group in groups, Unavailable("meta.given_up", why))

    def _awaited(self) -> Iterator[_Asked]:
        """The requests that somebody waits for, the oldest first."""
        return (asked for asked in self.waiting if not asked.waiter.done())

    def _hear(self, asked: _Asked | None) -> None:
        if asked is None:
            self._silence.over()
        else:
            self._silence.heard(GroupId(asked.request.group), self._clock.monotonic())

    def _look(self) -> None:
        """Runs while somebody waits: does the node answer at all?"""
        self._looking = None
        waiting = [(GroupId(asked.request.group), asked.sent_at) for asked in self._awaited()]
        if not waiting:
            return
        # An overloaded node answers late, and requests that were given up would reach it a second time.
        if not self._is_only_slow() and (silent := self._silence.fallen(waiting, self._clock.monotonic())):
            self.give_up_groups(silent, "timed out")
        self._looking = asyncio.get_running_loop().call_later(LOOK_SECONDS, self._look)


class _Batches:
    """The `Codec` of whoever asks: requests out, replies in."""

    def join(self, entries: Sequence[tuple[int, meta_pb2.Request]]) -> meta_pb2.RequestBatch:
        for correlation, request in entries:
            request.id = correlation
        return meta_pb2.RequestBatch(requests=[request for _, request in entries])

    def split(self, message: meta_pb2.ReplyBatch) -> list[tuple[int, meta_pb2.Reply, int]]:
        return [(reply.id, reply, reply.ByteSize()) for reply in message.replies]


def _unanswered(asked: _Asked, why: DwError) -> DwError:
    if asked.sent and asked.request.WhichOneof("body") == "proposal":
        return OutcomeUnknown("meta.no_answer", f"no response to a proposal: {why.message}")
    return Unavailable("meta.no_answer", f"no response from the node: {why.message}")


def _failed(name: str, error: BaseException) -> None:
    _log.error("link to a peer failed", task=name, error=repr(error))


class Silence:
    """Tells a node that is silent about a group from one that is slow, so that a paused leader is left within a second.

    A group is silent at a peer when its oldest request has waited for `SILENT_SECONDS` and not one answer about the
    group came in that time; a slow peer still answers some. Its requests are given up then, and until an answer
    comes only one at a time is tried: others are refused before they are sent, so whoever asks turns to another node
    at once.

    Hazard: a peer may have carried out what was given up: a proposal's outcome is unknown, and its session keeps a
    second one from taking effect.

    There is one for each peer. Times are seconds of one monotonic clock.
    """

    def __init__(self) -> None:
        self._heard: dict[GroupId, float] = {}
        self._silent: set[GroupId] = set()

    def heard(self, group: GroupId, now: float) -> None:
        """Note that an answer about the group came."""
        self._heard[group] = now
        self._silent.discard(group)

    def over(self) -> None:
        """Note that an answer came to what was given up: the peer is slow, and not silent."""
        self._silent.clear()

    def includes(self, group: GroupId) -> bool:
        """Whether the peer is silent about the group."""
        return group in self._silent

    def fallen(self, waiting: Iterable[tuple[GroupId, float]], now: float) -> set[GroupId]:
        """Return the groups that are silent now, given (group, since when) of all requests, the oldest first."""
        oldest: dict[GroupId, float] = {}
        for group, since in waiting:
            oldest.setdefault(group, since)
        fallen = {g for g, since in oldest.items() if now - max(since, self._heard.get(g, since)) >= SILENT_SECONDS}
        self._silent |= fallen
        return fallen
