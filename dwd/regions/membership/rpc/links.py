"""Requests between regions as unary gRPC calls: one method for each kind, named after it.

The listener trusts the authorities of all regions. That is why it is not the cluster's own: nothing that nodes and
operators may do is served here. A channel to a region trusts that region's authorities alone.

Large requests are spread over connections of their own. Linux buffers at most 4 MiB for a connection by default, and
gRPC's window starts at about as much, so one connection cannot fill a long link. Small requests use another.
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from typing import Any, NamedTuple

import grpc
import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError, PermissionDenied, Unavailable
from dwd.base.limits import SLOW_LINK_SECONDS
from dwd.base.numbers import parse_number
from dwd.base.regions import Federation, Region
from dwd.base.units import KIB, MIB
from dwd.meta.codec import answer_of, decode_value, encode_value
from dwd.net.http.egress import ANYWHERE, permitted_addresses
from dwd.net.pki.credentials import Credential
from dwd.net.pki.peers import NODE_DOMAIN
from dwd.net.pki.tokens import JoinToken
from dwd.net.rpc.admission import Limits
from dwd.net.rpc.calls import call
from dwd.net.rpc.channels import channel_credentials
from dwd.net.rpc.exchange.carrier import Carrier
from dwd.net.rpc.exchange.grpc_carriers import GrpcServed, GrpcStream
from dwd.net.rpc.guard import peer_of
from dwd.net.rpc.options import channel_options
from dwd.net.rpc.server import RpcServer
from dwd.regions.membership.admission import APPLY, SERVICE, RegionAdmission
from dwd.regions.membership.messages import Application, CharterNews, Greeting
from dwd.regions.membership.ports import UNKNOWN_METHOD, A, Ask, Audience, R
from dwd.runtime.tasks import Tasks

EPOCH = "dwd-region-epoch"
SHUNNED_SECONDS = 5.0
"""An endpoint that did not answer is asked last for so long."""
LEAVE_SECONDS = 60.0
"""How long calls may go on over channels that were replaced."""
KNOCK_SECONDS = 10.0
LIMITS = Limits(calls_max=512, calls_per_peer_max=256, connections_max=256, wide_area=True)
STRIPED_BYTES_MIN = 16 * KIB
STRIPE_BYTES, STRIPE_REQUESTS = 2 * MIB, 8
"""A request passes over a connection with so many unanswered bytes, or with so many times its own size."""
STRIPES_MAX = 16
"""The connections for large requests from this node to one region."""
STRIPES_PER_LISTENER = 96
"""All nodes of all other regions share so many of a listener's connections. The rest stay free for small requests."""

_log = structlog.get_logger("dwd.federation")


class _Way(NamedTuple):
    authorities: str
    address: str
    bulk: bool
    stripe: int = 0
    """Numbers the connections for large requests, from 1."""


class GrpcLinks:
    """Implements `Links`. Handlers are added before `start`.

    Without an address to `listen` on, the node asks other regions and is not asked. `proxies` say where it dials
    regions, by name, instead of at their endpoints. `count_nodes` returns the size of this region.
    """

    def __init__(
        self,
        *,
        listen: str,
        proxies: Mapping[str, Sequence[str]],
        credential: Credential,
        federation: Callable[[], Federation | None],
        clock: Clock,
        count_nodes: Callable[[], int] = lambda: 1,
    ) -> None:
        self._count_nodes = count_nodes
        self._unanswered_bytes: Counter[_Way] = Counter()
        self._proxies = proxies
        self._credential = credential
        self._federation = federation
        self._clock = clock
        self._admission = admission = RegionAdmission(federation)
        self._server = None
        if listen:
            self._server = RpcServer(
                listen, credential, admission, clock=clock, limits=LIMITS, identify=admission.identify
            )
        self._channels: dict[_Way, grpc.aio.Channel] = {}
        self._shunned: dict[str, float] = {}
        self._asked = 0
        self._closing = Tasks("links", lambda _, error: _log.warning("failed to close channel", exc_info=error))

    async def start(self) -> int:
        """Returns the port that it listens on, or 0. Raises as `RpcServer.start` does."""
        self.charter_changed()
        return 0 if self._server is None else await self._server.start()

    async def close(self) -> None:
        """Ends all calls, both ways."""
        if self._server is not None:
            await self._server.stop(grace_seconds=0)
        for channel in list(self._channels.values()):
            await channel.close()
        await self._closing.close()

    def renew(self, credential: Credential) -> None:
        """Shows this certificate on every connection from now on."""
        self._credential = credential
        self._leave(list(self._channels))
        self.charter_changed()

    def charter_changed(self) -> None:
        """Trusts the authorities in the current federation config, and drops channels that are no longer needed."""
        federation = self._federation()
        if federation is None:
            return
        wanted = {(one.authorities, address) for one in federation.others() for address in self._addresses(one)}
        self._leave([way for way in self._channels if way[:2] not in wanted])
        self._shunned.clear()
        if self._server is not None:
            bundle = "".join(region.authorities for region in federation.charter.regions)
            self._server.renew(replace(self._credential, authority=bundle.encode()))

    def serve(self, kind: type[R], handler: Callable[[Region, R], Awaitable[object]]) -> None:
        async def answer(request: bytes, context: grpc.aio.ServicerContext[Any, Any]) -> bytes:
            return encode_value(
                await handler(self._calling_region(context, kind.audience), decode_value(kind, request))
            )

        self._add(kind.__name__, answer)

    def serve_stream(self, name: str, handler: Callable[[Region, Carrier[bytes]], Awaitable[None]]) -> None:
        """Has `handler` take the streams of that name. It is told which member has opened one."""

        async def answer(_requests: object, context: grpc.aio.ServicerContext[Any, Any]) -> None:
            await handler(self._calling_region(context, Audience.MEMBERS), GrpcServed(context))

        if self._server is not None:
            self._server.add_generic(SERVICE, {name: grpc.stream_stream_rpc_method_handler(answer)})

    @asynccontextmanager
    async def stream(self, region: Region, name: str) -> AsyncIterator[Carrier[bytes]]:
        """Opens a stream to one node of the region, for the time of the block. Raises Unavailable."""
        trouble = ""
        for address in self._in_turn(self._addresses(region)):
            way = _Way(region.authorities, address, bulk=True)
            why = "" if way in self._channels else await _hindrance(address, KNOCK_SECONDS)
            if not why:
                opened: Any = self._channel(way).stream_stream(f"/{SERVICE}/{name}")(metadata=self._metadata())
                stream = GrpcStream[bytes](opened)
                try:
                    await stream.connected(KNOCK_SECONDS)
                except DwError as error:
                    why = error.code.removeprefix("rpc.")
                else:
                    try:
                        yield stream
                    finally:
                        opened.cancel()
                    return
            self._shunned[address] = self._clock.monotonic() + SHUNNED_SECONDS
            trouble = trouble or f"{address}: {why}"
        raise _unreachable(region, trouble)

    def serve_applications(self, handler: Callable[[str, Application], Awaitable[CharterNews]]) -> None:
        """Has `handler` answer those who hold a token of this region. It is told the token's id."""

        async def answer(request: bytes, context: grpc.aio.ServicerContext[Any, Any]) -> bytes:
            return encode_value(await handler(peer_of(context).name, decode_value(Application, request)))

        self._add(Application.__name__, answer)

    async def ask(self, region: Region, request: Ask[A], *, deadline: float) -> A:
        encoded, metadata = encode_value(request), self._metadata()
        trouble, refusal = "", None
        for address in self._in_turn(self._addresses(region)):
            way, had_seconds = _Way(region.authorities, address, request.bulk), deadline - self._clock.monotonic()
            why = "" if way in self._channels else await _hindrance(address, had_seconds)
            if not why:
                seconds = deadline - self._clock.monotonic()
                if request.carries_objects and seconds > 0:
                    seconds = SLOW_LINK_SECONDS
                try:
                    answer = await self._call(
                        region, way, type(request).__name__, encoded, seconds=seconds, metadata=metadata
                    )
                except DwError as error:
                    if error.code in {UNKNOWN_METHOD, *request.node_errors}:  # in an upgrade, only some know a method
                        refusal = error
                        continue
                    if not (error.retryable and error.code.startswith("rpc.")):
                        raise
                    why = error.code.removeprefix("rpc.")
                else:
                    found: A = decode_value(answer_of(type(request)), answer)
                    return found
            if had_seconds > 0:
                self._shunned[address] = self._clock.monotonic() + SHUNNED_SECONDS
            trouble = trouble or f"{address}: {why}"
        if refusal is not None and not trouble:
            raise refusal
        raise _unreachable(region, trouble)

    async def knock(self, address: str) -> str:
        """Returns why the address does not lead to a listener for regions of this very cluster. Empty: it does.

        TLS shows the cluster. Only that listener refuses one of its own nodes with the codes of `RegionAdmission`.
        """
        if why := await _hindrance(address, KNOCK_SECONDS):
            return why
        code = ""
        async with _dial(address, self._credential) as channel:
            method: Any = channel.unary_unary(f"/{SERVICE}/{Greeting.__name__}")
            try:
                await call(method, b"", seconds=KNOCK_SECONDS, mutation=False)
            except DwError as error:
                code = error.code
        if code in {"federation.none", "federation.stranger"}:
            return ""
        return (
            "no response at that address"
            if code in {"rpc.unreachable", "rpc.deadline"}
            else "a different service responds at that address"
        )

    async def _call(
        self,
        region: Region,
        way: _Way,
        name: str,
        encoded: bytes,
        *,
        seconds: float,
        metadata: tuple[tuple[str, str], ...],
    ) -> bytes:
        channel = self._channel(way)  # it connects only when it is used, and shows that the address was checked
        if way.bulk and len(encoded) >= STRIPED_BYTES_MIN:
            way = self._choose_stripe(region, way, len(encoded))
            channel = self._channel(way)
        method: Any = channel.unary_unary(f"/{SERVICE}/{name}")
        self._unanswered_bytes[way] += len(encoded)
        try:
            return await call(method, encoded, seconds=seconds, mutation=False, metadata=metadata)
        finally:
            self._unanswered_bytes -= Counter({way: len(encoded)})

    def _choose_stripe(self, region: Region, way: _Way, size: int) -> _Way:
        """Returns the first connection that is not full, so that few are opened and TCP keeps their windows wide."""
        federation = self._federation()
        senders = max(1, self._count_nodes() * (1 if federation is None else len(federation.peers())))
        count = min(max(2, STRIPES_MAX // len(self._addresses(region))), STRIPES_PER_LISTENER // senders)
        stripes = [way._replace(stripe=number) for number in range(1, count + 1)]
        full_bytes = min(STRIPE_BYTES, STRIPE_REQUESTS * size)
        chosen = min(stripes, key=lambda stripe: self._unanswered_bytes[stripe] // full_bytes, default=way)
        for spare in stripes[chosen.stripe : 2 * chosen.stripe]:  # a handshake would stall the window as it doubles
            if spare not in self._channels:
                self._channel(spare).get_state(try_to_connect=True)
        return chosen

    def _metadata(self) -> tuple[tuple[str, str], ...]:
        federation = self._federation()
        return ((EPOCH, str(0 if federation is None else federation.own.epoch)),)

    def _calling_region(self, context: grpc.aio.ServicerContext[Any, Any], audience: Audience) -> Region:
        epoch = next((str(value) for name, value in context.invocation_metadata() or () if name == EPOCH), "")
        return self._admission.region_of(peer_of(context), parse_number(epoch) or 0, audience)

    def _add(self, method: str, answer: Callable[..., Awaitable[bytes]]) -> None:
        if self._server is not None:
            self._server.add_generic(SERVICE, {method: grpc.unary_unary_rpc_method_handler(answer)})

    def _addresses(self, region: Region) -> Sequence[str]:
        return self._proxies.get(region.name) or region.endpoints

    def _in_turn(self, addresses: Sequence[str]) -> list[str]:
        self._asked += 1
        first, now = self._asked % max(len(addresses), 1), self._clock.monotonic()
        return sorted([*addresses[first:], *addresses[:first]], key=lambda one: self._shunned.get(one, 0) > now)

    def _channel(self, way: _Way) -> grpc.aio.Channel:
        if way not in self._channels:
            self._channels[way] = _dial(way.address, replace(self._credential, authority=way.authorities.encode()))
        return self._channels[way]

    def _leave(self, ways: list[_Way]) -> None:
        for way in ways:
            _ = self._closing.spawn(self._channels.pop(way).close(LEAVE_SECONDS), name=way.address)


async def apply_with(token: JoinToken, application: Application, clock: Clock, *, deadline: float) -> CharterNews:
    """Takes up an invitation at the region that made it. Raises what that answers, or Unavailable."""
    trouble: DwError = Unavailable("federation.unreachable", "the token contains no address")
    for address in token.addresses:
        if why := await _hindrance(address, deadline - clock.monotonic()):
            trouble = _inviter_silent(address, why)
            continue
        async with _dial(address, token.credential) as channel:
            method: Any = channel.unary_unary(APPLY)
            try:
                seconds = deadline - clock.monotonic()
                return decode_value(
                    CharterNews, await call(method, encode_value(application), seconds=seconds, mutation=False)
                )
            except Unavailable as error:
                silent = error.code.startswith("rpc.")
                trouble = _inviter_silent(address, error.code.removeprefix("rpc.")) if silent else error
    raise trouble


def _inviter_silent(address: str, why: str) -> Unavailable:
    return Unavailable(
        "federation.unreachable",
        f"the inviting region is unreachable ({address}: {why})",
        hint=(
            "check that this address leads to `regions` in its [listen] section; if its endpoints changed, create "
            "a new invitation"
        ),
    )


async def _hindrance(address: str, seconds: float) -> str:
    """Returns why an address is not to be dialled, or nothing.

    gRPC resolves a name once more. Whoever answers otherwise then gets a TLS handshake, and no request.
    """
    host, _, port = address.rpartition(":")
    try:
        async with asyncio.timeout(seconds):
            await permitted_addresses(host.strip("[]"), parse_number(port) or 0, ANYWHERE)
    except (PermissionDenied, Unavailable) as error:
        return error.message
    except TimeoutError:
        return "deadline"
    return ""


def _dial(address: str, credential: Credential) -> grpc.aio.Channel:
    options = channel_options(NODE_DOMAIN, wide_area=True)
    return grpc.aio.secure_channel(address, channel_credentials(credential), options=options)


def _unreachable(region: Region, trouble: str) -> Unavailable:
    return Unavailable(
        "federation.unreachable",
        f"region {region.name} is unreachable ({trouble})",
        hint="check that its nodes are running, their certificates are valid, and its endpoints are reachable",
    )
