"""Sends fragment requests to other nodes on long-lived streams that many callers share.

A separate RPC per request would cost each side about a millisecond more. Client requests and background work (repair,
verification, deletion) have separate streams and memory budgets, so neither delays the other. Large payloads also have
their own stream, which avoids head-of-line blocking.

A broken stream fails its pending requests with `Unavailable`, and the next request opens a new stream. A stream also
ends when the network route to its node changes. In that case this module resends the requests, since every fragment
request is safe to repeat. Without the resend, changing the routes to all nodes at once would look like the loss of all
devices.
"""

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import Any, NamedTuple

from dwd.base.clock import Clock
from dwd.base.errors import DeadlineExceeded, DwError, Unavailable
from dwd.base.ids import BlockId, DeviceId, NodeId, hex_id
from dwd.base.limits import BLOCK_BYTES, SMALL_BLOCK_BYTES
from dwd.base.units import KIB, MIB
from dwd.blocks.devices.fragments import CopyKey, Fetched, HeldFragment, Purpose, PutFragment, WantedFragment
from dwd.blocks.devices.volumes.fragment import FragmentKey, decode_keys
from dwd.blocks.rpc import wire
from dwd.net.rpc.bulk.dialer import BulkDialer
from dwd.net.rpc.bulk.pool import StreamPool
from dwd.net.rpc.channels import Channels
from dwd.net.rpc.exchange.carrier import Opened
from dwd.net.rpc.exchange.client import RpcClient
from dwd.net.rpc.exchange.core.batches import Pieces, ScatteringCodec, count_bytes
from dwd.net.rpc.exchange.core.client import ClientLimits, Pending
from dwd.runtime.budget import ByteBudget, Lease
from dwd.runtime.files import Buffer
from dwd.runtime.observability import tracing

INFLIGHT_BYTES_MAX = 64 * MIB
"""The limit on large client payloads in flight to or from one node. Further requests wait."""
BACKGROUND_BYTES_MAX = 16 * MIB
"""The limit on large background payloads in flight to or from one node."""
DEVICE_SHARE = 2
"""One device may use 1/DEVICE_SHARE of its node's client or background byte budget.

A hung device therefore does not block the other devices on its node.
"""
STREAM_LIMITS = ClientLimits(
    waiting_max=2_000,
    queued_bytes_max=INFLIGHT_BYTES_MAX + 4 * MIB,
    window_bytes=INFLIGHT_BYTES_MAX + 4 * MIB,
    answer_slack_bytes=64 * KIB,
)
"""The limits per stream.

The per-node byte limits above already bound large payloads. The extra 4 MiB is for headers and errors.
"""
EXCHANGE = f"/{wire.SERVICE}/Exchange"
LANE = f"/{wire.SERVICE}/Lane"

type Stream = RpcClient[Pieces, memoryview, None, Buffer]


@dataclass(frozen=True, slots=True, eq=False)
class StreamSet:
    """The streams of one traffic class: their numbers, for small and large payloads, and the per-node byte limit."""

    small: int
    large: int
    bytes_max: int


FOR_CLIENTS = StreamSet(0, 1, INFLIGHT_BYTES_MAX)
IN_BACKGROUND = StreamSet(2, 3, BACKGROUND_BYTES_MAX)


class FragmentClient(ABC):
    """Sends fragment requests on streams that a subclass provides. Use it from a single event loop."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._inflight: dict[tuple[NodeId, StreamSet], ByteBudget] = {}

    def put(self, node: NodeId, fragment: PutFragment, *, deadline: float) -> Awaitable[None]:
        request = wire.encode_put_request(fragment, self._compute_timeout_ms(deadline))
        bulk = len(fragment.content)
        traced = _Traced.start_span("write", node, fragment.device)
        return self._send(
            node, fragment.device, request, _decode_empty, deadline, fragment.purpose, bulk=bulk, traced=traced
        )

    def get(
        self,
        node: NodeId,
        device: DeviceId,
        key: FragmentKey,
        *,
        offset: int,
        length: int,
        deadline: float,
        purpose: Purpose = Purpose.CLIENT,
    ) -> Awaitable[Fetched]:
        request = wire.encode_get_request(device, key, offset, length, self._compute_timeout_ms(deadline), purpose)
        bulk = min(length, BLOCK_BYTES)
        if traced := _Traced.start_span("read", node, device):
            request = wire.mark_traced(request)
        return self._send(
            node,
            device,
            request,
            wire.decode_get_response,
            deadline,
            purpose,
            bulk=bulk,
            answer_bytes=bulk,
            traced=traced,
        )

    async def get_many(
        self, node: NodeId, device: DeviceId, wanted: Sequence[WantedFragment], *, deadline: float, purpose: Purpose
    ) -> list[Fetched | None]:
        request = wire.encode_get_many_request(device, wanted, self._compute_timeout_ms(deadline), purpose)
        decode, size = partial(wire.decode_get_many_response, len(wanted)), sum(length for _, length in wanted)
        size_max = size + len(wanted) * wire.HEAD_BYTES_MAX
        return await self._send(node, device, request, decode, deadline, purpose, bulk=size, answer_bytes=size_max)

    async def list_absent(
        self, node: NodeId, device: DeviceId, keys: bytes, *, deadline: float
    ) -> Sequence[FragmentKey]:
        request = wire.encode_absent_request(device, keys, self._compute_timeout_ms(deadline))
        return await self._send(node, device, request, decode_keys, deadline, Purpose.REPAIR, answer_bytes=len(keys))

    async def delete(self, node: NodeId, device: DeviceId, keys: Sequence[FragmentKey], *, deadline: float) -> None:
        request = wire.encode_delete_request(device, keys, self._compute_timeout_ms(deadline))
        await self._send(node, device, request, _decode_empty, deadline, Purpose.REPAIR)

    async def delete_copies(
        self, node: NodeId, device: DeviceId, copies: Sequence[CopyKey], *, deadline: float
    ) -> None:
        request = wire.encode_delete_copies_request(device, copies, self._compute_timeout_ms(deadline))
        await self._send(node, device, request, _decode_empty, deadline, Purpose.REPAIR)

    async def delete_leftovers(
        self, node: NodeId, device: DeviceId, keys: Sequence[FragmentKey], *, deadline: float
    ) -> None:
        request = wire.encode_delete_leftovers_request(device, keys, self._compute_timeout_ms(deadline))
        await self._send(node, device, request, _decode_empty, deadline, Purpose.REPAIR)

    async def held(
        self, node: NodeId, device: DeviceId, blocks: Sequence[BlockId], *, verify: bool, deadline: float
    ) -> tuple[HeldFragment, ...]:
        """Returns the fragments of these blocks that the device holds."""
        request = wire.encode_held_request(device, blocks, self._compute_timeout_ms(deadline), verify=verify)
        size_max = wire.held_bytes_max(len(blocks))
        return await self._send(
            node, device, request, wire.decode_held_response, deadline, Purpose.REPAIR, answer_bytes=size_max
        )

    async def purge(
        self, node: NodeId, device: DeviceId, order: int, buckets: frozenset[str], *, deadline: float
    ) -> int:
        request = wire.encode_purge_request(device, order, buckets, self._compute_timeout_ms(deadline))
        return await self._send(node, device, request, wire.decode_purge_response, deadline, Purpose.REPAIR)

    @abstractmethod
    def _stream(self, node: NodeId, device: DeviceId, number: int) -> Stream:
        """Returns an open stream. `number` is the `small` or `large` stream number of a `StreamSet`."""

    def _new_stream(self, connect: Callable[[], Opened[Buffer]], moved: Callable[[], bool] = bool) -> Stream:
        unanswered = partial(_translate_stream_error, moved)
        return RpcClient(connect, ScatteringCodec(), self._clock, unanswered=unanswered, limits=STREAM_LIMITS)

    def _send[T](
        self,
        node: NodeId,
        device: DeviceId,
        request: Pieces,
        decode: Callable[[memoryview], T],
        deadline: float,
        purpose: Purpose,
        *,
        bulk: int = 0,
        answer_bytes: int = 0,
        traced: _Traced | None = None,
    ) -> Awaitable[T]:
        """Sends a request whose payload has `bulk` bytes.

        Returns a plain future unless the request has to wait for the memory budget.
        """
        streams = FOR_CLIENTS if purpose is Purpose.CLIENT else IN_BACKGROUND
        rank = 1 if purpose is Purpose.REPAIR else 0

        def send() -> asyncio.Future[memoryview]:
            return self._stream(node, device, streams.small if bulk < SMALL_BLOCK_BYTES else streams.large).ask(
                request, size=count_bytes(request), deadline=deadline, tag=None, answer_bytes=answer_bytes, purpose=rank
            )

        def start(lease: Lease | None) -> asyncio.Future[T]:
            try:
                response = send()
            except BaseException as error:
                if traced is not None:
                    traced.span.end(error)
                if lease is not None:
                    lease.release()
                raise
            return _Answer(response, send, decode, lease, traced)

        if bulk < SMALL_BLOCK_BYTES:
            return start(None)
        budget, size = self._get_budget(node, streams), min(bulk, BLOCK_BYTES)

        async def wait_and_start() -> T:
            return await start(await budget.take(size, deadline=deadline, line=device))

        lease = budget.try_take(size, line=device)
        return wait_and_start() if lease is None else start(lease)

    def _get_budget(self, node: NodeId, streams: StreamSet) -> ByteBudget:
        budget = self._inflight.get((node, streams))
        if budget is None:
            budget = self._inflight[node, streams] = ByteBudget(
                self._clock, streams.bytes_max, name="bytes to one node", of_one_max=streams.bytes_max // DEVICE_SHARE
            )
        return budget

    def _compute_timeout_ms(self, deadline: float) -> int:
        left = int((deadline - self._clock.monotonic()) * 1000)
        if left <= 0:
            raise DeadlineExceeded("blocks.deadline", "deadline exceeded before the node was contacted")
        return min(left, 0xFFFFFFFF)


class RemoteFragments(FragmentClient):
    """Sends fragment requests over gRPC, or over bulk sockets, which are direct connections that bypass gRPC.

    The devices of a node share streams, unless that node runs a process per device.
    """

    def __init__(self, channels: Channels, clock: Clock, dialer: BulkDialer | None = None) -> None:
        super().__init__(clock)
        self._pool: StreamPool[Stream] = StreamPool(
            channels, dialer or BulkDialer(channels), self._new_stream, lane=LANE, otherwise=EXCHANGE
        )

    async def close(self) -> None:
        await self._pool.close()

    def _stream(self, node: NodeId, device: DeviceId, number: int) -> Stream:
        """Returns the stream with this number to the device's node."""
        return self._pool.to(node, device, number)


class _Traced(NamedTuple):
    """The tracing span of a request to a remote device. An abandoned request's span is never ended."""

    span: tracing.Span
    operation: str
    node: NodeId
    device: DeviceId

    @classmethod
    def start_span(cls, operation: str, node: NodeId, device: DeviceId) -> _Traced | None:
        span = tracing.begin_span("blocks.fragment")
        if span is None:
            return None
        span.attributes = {"operation": operation, "peer": hex_id(node), "device": hex_id(device)}
        return cls(span, operation, node, device)

    def end(self, outcome: memoryview | BaseException) -> None:
        if isinstance(outcome, BaseException):
            self.span.end(outcome)
            return
        self.span.end()
        if (microseconds := wire.decode_device_microseconds(outcome)) is not None:
            on_device = tracing.encode_duration_span(
                f"device.{self.operation}", microseconds, device=hex_id(self.device)
            )
            self.span.attach_remote_spans(on_device, node=self.node)


class _Answer[T](asyncio.Future[T]):
    """A future for the decoded response. It releases the memory lease when the request ends."""

    def __init__(
        self,
        asked: asyncio.Future[memoryview],
        send: Callable[[], asyncio.Future[memoryview]],
        decode: Callable[[memoryview], T],
        lease: Lease | None,
        traced: _Traced | None,
    ) -> None:
        super().__init__(loop=asked.get_loop())
        self._response, self._decode, self._lease, self._traced = asked, decode, lease, traced
        asked.add_done_callback(partial(self._on_response, send))

    def cancel(self, msg: object = None) -> bool:
        self._response.cancel()  # an unsent request is then never sent
        return super().cancel(msg)

    def _on_response(self, send: Callable[[], asyncio.Future[memoryview]], asked: asyncio.Future[memoryview]) -> None:
        if not self.cancelled() and isinstance(lost := asked.exception(), DwError) and lost.fields.get("rerouted"):
            with suppress(DwError):
                self._response = send()
                self._response.add_done_callback(partial(self._on_response, send))
                return
        if self._lease is not None:
            self._lease.release()
        if self.cancelled():
            _ = asked.cancelled() or asked.exception()  # else asyncio logs an error that nobody wants any more
            return
        try:
            self.set_result(self._decode(wire.decode_response(asked.result())))
        except DwError as error:
            self.set_exception(error.with_traceback(None))  # this frame would close a cycle around the message
        except Exception as error:  # noqa: BLE001 - whatever it is, the caller gets it
            self.set_exception(error)
        if self._traced is not None:
            self._traced.end(self.exception() or asked.result())


def _translate_stream_error(moved: Callable[[], bool], _: Pending[Pieces, None, Any], why: DwError) -> DwError:
    if isinstance(why, DeadlineExceeded):
        return DeadlineExceeded("blocks.deadline", "the node did not respond in time")
    return Unavailable("blocks.node_lost", f"the stream to the node ended: {why.message}", rerouted=moved())


def _decode_empty(_: memoryview) -> None:
    """Decodes a response that has no body."""
