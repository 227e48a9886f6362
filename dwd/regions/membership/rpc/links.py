"""Sends requests between regions as unary gRPC calls, with one method per request type.

The listener for these calls trusts the CAs of all regions. It is therefore separate from the cluster's own listener,
and serves no node or operator API. An outgoing channel to a region trusts only that region's CAs.

One connection cannot fill a high-latency link: Linux buffers at most 4 MiB per connection by default, and gRPC's
initial window is similar. Large requests are therefore spread over several connections, called stripes. Small requests
use a separate connection. `dwd.regions.membership.endpoints` chooses among the endpoints of a region.
"""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from typing import Any, NamedTuple

import grpc
import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError, PermissionDenied, Unavailable
from dwd.base.ids import NodeId
from dwd.base.limits import SLOW_LINK_SECONDS
from dwd.base.numbers import parse_number
from dwd.base.regions import Federation, Region
from dwd.base.units import KIB, MIB
from dwd.meta.codec import decode_value, encode_value, reply_type_of
from dwd.meta.region_routes import UNIDENTIFIED
from dwd.net.http.egress import ANYWHERE, resolve_permitted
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
from dwd.regions.membership.admission import APPLY, JOIN_METHODS, SERVICE, RegionAdmission
from dwd.regions.membership.endpoints import EndpointSelector
from dwd.regions.membership.messages import Acceptance, Application, AskNodeId, Greeting, NodeIdReply
from dwd.regions.membership.ports import UNKNOWN_METHOD, Ask, Audience
from dwd.runtime.tasks import Tasks

EPOCH = "dwd-region-epoch"
SHUNNED_SECONDS = 5.0
"""After an endpoint fails to answer, the region's other endpoints are tried first for this long."""
LEAVE_SECONDS = 60.0
"""How long running calls may continue on a replaced channel before it is closed."""
KNOCK_SECONDS = 10.0
LIMITS = Limits(calls_max=512, calls_per_peer_max=256, connections_max=256, wide_area=True)
STRIPED_BYTES_MIN = 16 * KIB
STRIPE_BYTES, STRIPE_REQUESTS = 2 * MIB, 8
"""The limits at which a connection counts as full, so that a large request prefers another connection.

A connection is full when its bytes in flight reach STRIPE_BYTES, or STRIPE_REQUESTS times the new request's size.
"""
STRIPES_MAX = 16
"""The maximum number of connections for large requests from this node to one region."""
STRIPES_PER_LISTENER = 96
"""The maximum number of connections for large requests that all remote nodes together may open to one listener.

The rest of the listener's connection limit is left for small requests.
"""
_NO_ANSWER = frozenset({"rpc.unreachable", "rpc.unavailable", "rpc.untrusted", "rpc.deadline", "rpc.cancelled"})

_log = structlog.get_logger("dwd.federation")


class _ChannelKey(NamedTuple):
    authorities: str
    address: str
    bulk: bool
    stripe: int = 0
    """The number of this connection among the parallel connections for large requests, starting at 1."""


class GrpcLinks:
    """Sends and serves requests between regions over gRPC (`Links`). Register handlers before `start`.

    Without a `listen` address, the node only sends requests. `proxies` maps region names to addresses to dial instead
    of their endpoints. `count_nodes` returns the number of nodes in this region.
    """

    def __init__(
        self,
        *,
        listen: str,
        proxies: Mapping[str, Sequence[str]],
        credential: Credential,
        federation: Callable[[], Federation | None],
        clock: Clock,
        check_request: Callable[[Ask[Any]], None],
        count_nodes: Callable[[], int] = lambda: 1,
    ) -> None:
        """`check_request` may refuse an outgoing request. It is called after the request's epoch has been read."""
        self._count_nodes, self._check_request = count_nodes, check_request
        self._unanswered_bytes: Counter[_ChannelKey] = Counter()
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
        self._channels: dict[_ChannelKey, grpc.aio.Channel] = {}
        self._closing = Tasks(
            "links",
            lambda _, error: _log.warning("failed to close channel", exc_info=error, hint="report it if it repeats"),
        )
        self._pings = Tasks(
            "pings",
            lambda _, error: _log.warning("failed to ping an endpoint", exc_info=error, hint="report it if it repeats"),
        )
        self._endpoints = EndpointSelector(clock=clock, tasks=self._pings, reconnect=self._reconnect)
        self._wanted: set[tuple[str, str]] = set()
        self.list_fallbacks: Callable[[Region], Sequence[str]] = lambda _: ()
        """Returns the addresses to dial while none of a region's endpoints answers."""

    async def start(self) -> int:
        """Starts the listener and returns its port, or 0 if there is none. Raises whatever `RpcServer.start` raises."""
        self.reload_federation()
        return 0 if self._server is None else await self._server.start()

    async def close(self) -> None:
        """Ends all incoming and outgoing calls."""
        if self._server is not None:
            await self._server.stop(grace_seconds=0)
        await self._pings.close()
        for channel in list(self._channels.values()):
            await channel.close()
        await self._closing.close()

    def renew(self, credential: Credential) -> None:
        """Switches the listener and all channels to a new certificate."""
        self._credential = credential
        self._retire_channels(list(self._channels))
        self.reload_federation()

    def reload_federation(self) -> None:
        """Trusts the authorities in the current federation config, and drops channels that are no longer needed."""
        federation = self._federation()
        if federation is None:
            return
        wanted = self._wanted = self._list_dial_targets(federation)
        self._retire_channels([key for key in self._channels if key[:2] not in wanted])
        self._endpoints.retain({address for _, address in wanted})
        if self._server is not None:
            bundle = "".join(region.authorities for region in federation.charter.regions)
            self._server.renew(replace(self._credential, authority=bundle.encode()))

    def reload_fallbacks(self) -> None:
        """Drops the channels to addresses that are no longer fallbacks."""
        if (federation := self._federation()) is not None and self._list_dial_targets(federation) != self._wanted:
            self.reload_federation()

    def _list_dial_targets(self, federation: Federation) -> set[tuple[str, str]]:
        return {
            (peer.authorities, address)
            for peer in federation.other_regions()
            for address in (*self.list_configured_addresses(peer), *self.list_fallbacks(peer))
        }

    def serve[R: Ask[Any]](self, kind: type[R], handler: Callable[[Region, R], Awaitable[object]]) -> None:
        async def handle_request(request: bytes, context: grpc.aio.ServicerContext[Any, Any]) -> bytes:
            return encode_value(
                await handler(self._authorize_caller(context, kind.audience), decode_value(kind, request))
            )

        self._add_unary_method(kind.__name__, handle_request)

    def serve_stream(self, name: str, handler: Callable[[Region, Carrier[bytes]], Awaitable[None]]) -> None:
        """Registers the handler for streams with this name. The handler is passed the region that opened the stream."""

        async def handle_stream(_requests: object, context: grpc.aio.ServicerContext[Any, Any]) -> None:
            await handler(self._authorize_caller(context, Audience.MEMBERS), GrpcServed(context))

        if self._server is not None:
            self._server.add_generic(SERVICE, {name: grpc.stream_stream_rpc_method_handler(handle_stream)})

    @asynccontextmanager
    async def stream(self, region: Region, name: str) -> AsyncIterator[Carrier[bytes]]:
        """Opens a stream to one node of the region, and cancels it on exit. Raises Unavailable."""
        first_failure = ""
        for address in await self._rank_for_stream(region):
            key = _ChannelKey(region.authorities, address, bulk=True)
            reason = "" if key in self._channels else await _check_dial_target(address, KNOCK_SECONDS)
            if not reason:
                rpc: Any = self._get_or_open_channel(key).stream_stream(f"/{SERVICE}/{name}")(
                    metadata=self._build_call_metadata()
                )
                stream = GrpcStream[bytes](rpc)
                try:
                    await stream.connected(KNOCK_SECONDS)
                except DwError as error:
                    reason = error.code.removeprefix("rpc.")
                else:
                    try:
                        yield stream
                    finally:
                        rpc.cancel()
                    return
            self._endpoints.avoid(address, SHUNNED_SECONDS)
            first_failure = first_failure or f"{address}: {reason}"
        raise _make_unreachable_error(region, first_failure)

    def serve_join_requests(self, handler: Callable[[str, Application], Awaitable[Acceptance]]) -> None:
        """Registers a handler for join requests. The handler is passed the ID of the caller's join token."""

        async def handle_join_request(request: bytes, context: grpc.aio.ServicerContext[Any, Any]) -> bytes:
            return encode_value(await handler(peer_of(context).name, decode_value(Application, request)))

        for path in JOIN_METHODS:
            self._add_unary_method(path.rpartition("/")[2], handle_join_request)

    async def ask[A](self, region: Region, request: Ask[A], *, deadline: float) -> A:
        encoded, metadata = encode_value(request), self._build_call_metadata()
        self._check_request(request)
        addresses, fallbacks = self.list_configured_addresses(region), self.list_fallbacks(region)
        failures: list[str] = []
        refusals: dict[str, DwError] = {}

        async def ask_endpoint(address: str) -> bytes | None:
            if address in fallbacks and refusals.keys() >= set(addresses):  # the endpoints work
                return None
            key = _ChannelKey(region.authorities, address, request.bulk)
            seconds_left = deadline - self._clock.monotonic()
            reason = "" if key in self._channels else await _check_dial_target(address, seconds_left)
            if not reason:
                seconds = deadline - self._clock.monotonic()
                seconds = SLOW_LINK_SECONDS if request.carries_objects and seconds > 0 else seconds
                try:
                    return await self._call(
                        region, key, type(request).__name__, encoded, seconds=seconds, metadata=metadata
                    )
                except DwError as error:
                    if error.code in {UNKNOWN_METHOD, *request.node_errors}:  # in an upgrade, old nodes lack a method
                        refusals[address] = error
                        return None
                    if not (error.retryable and error.code.startswith("rpc.")):
                        raise
                    reason = error.code.removeprefix("rpc.")
            if seconds_left > 0:
                self._endpoints.avoid(address, SHUNNED_SECONDS)
            failures.append(f"{address}: {reason}")
            return None

        candidates = self._endpoints.add_fallbacks(addresses, fallbacks)
        answer = await self._endpoints.try_in_turn(candidates, ask_endpoint, partial(self._ping, region))
        if answer is not None:
            reply: A = decode_value(reply_type_of(type(request)), answer)
            return reply
        if refusals and (refusals.keys() >= set(addresses) or refusals.keys() == set(fallbacks)):
            raise list(refusals.values())[-1]
        raise _make_unreachable_error(region, failures[0] if failures else "an endpoint is silent")

    async def identify_node(self, region: Region, address: str, seconds: float) -> NodeId | None:
        """Returns the node of the region that answers a new connection to the address, or None if none does."""
        if await _check_dial_target(address, seconds):
            return None
        async with _dial(address, replace(self._credential, authority=region.authorities.encode())) as channel:
            method: Any = channel.unary_unary(f"/{SERVICE}/{AskNodeId.__name__}")
            try:
                reply = await call(method, b"", seconds=seconds, mutation=False, metadata=self._build_call_metadata())
            except DwError as error:
                return UNIDENTIFIED if error.code == UNKNOWN_METHOD else None
        return decode_value(NodeIdReply, reply).node

    async def probe_listener(self, address: str) -> str:
        """Returns why the address does not reach this cluster's inter-region listener, or "" if it does.

        It makes a call to the address. The TLS handshake proves that the address belongs to this cluster. The
        inter-region listener then rejects the call, because it admits only other regions. No other listener returns the
        same error codes, so the code identifies it.
        """
        if why := await _check_dial_target(address, KNOCK_SECONDS):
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

    async def _ping(self, region: Region, address: str, seconds: float) -> bool:
        """Returns whether a node answers at the address. An error that the node sends is an answer too."""
        key, federation = _ChannelKey(region.authorities, address, bulk=False), self._federation()
        if key not in self._channels and await _check_dial_target(address, seconds):
            return False
        greeting = encode_value(Greeting(revision=0 if federation is None else federation.charter.revision))
        try:
            await self._call(
                region, key, Greeting.__name__, greeting, seconds=seconds, metadata=self._build_call_metadata()
            )
        except DwError as error:
            return error.code not in _NO_ANSWER
        return True

    async def _rank_for_stream(self, region: Region) -> Sequence[str]:
        """Returns the region's addresses, starting with one that answers now. A stream cannot be repeated elsewhere."""
        addresses = self._endpoints.add_fallbacks(self.list_configured_addresses(region), self.list_fallbacks(region))
        ping = partial(self._ping, region)
        if len(addresses) == 1:
            return addresses

        async def check(address: str) -> str | None:
            return address if await ping(address, KNOCK_SECONDS) else None

        answering = await self._endpoints.try_in_turn(addresses, check, ping)
        return sorted(addresses, key=lambda address: address != answering)

    def _reconnect(self, address: str) -> None:
        self._retire_channels([key for key in self._channels if key.address == address])

    async def _call(
        self,
        region: Region,
        key: _ChannelKey,
        name: str,
        encoded: bytes,
        *,
        seconds: float,
        metadata: tuple[tuple[str, str], ...],
    ) -> bytes:
        channel = self._get_or_open_channel(
            key
        )  # it connects only when it is used, and shows that the address was checked
        if key.bulk and len(encoded) >= STRIPED_BYTES_MIN:
            key = self._choose_stripe(region, key, len(encoded))
            channel = self._get_or_open_channel(key)
        method: grpc.aio.UnaryUnaryMultiCallable[bytes, bytes] = channel.unary_unary(f"/{SERVICE}/{name}")
        self._unanswered_bytes[key] += len(encoded)
        try:
            return await call(method, encoded, seconds=seconds, mutation=False, metadata=metadata)
        finally:
            self._unanswered_bytes -= Counter({key: len(encoded)})

    def _choose_stripe(self, region: Region, key: _ChannelKey, size: int) -> _ChannelKey:
        """Chooses the connection for a large request: the first one that is not full.

        This keeps the number of open connections low, so that their TCP windows stay large.
        """
        federation = self._federation()
        senders = max(1, self._count_nodes() * (1 if federation is None else len(federation.peers())))
        count = min(max(2, STRIPES_MAX // len(self.list_configured_addresses(region))), STRIPES_PER_LISTENER // senders)
        stripes = [key._replace(stripe=number) for number in range(1, count + 1)]
        full_bytes = min(STRIPE_BYTES, STRIPE_REQUESTS * size)
        chosen = min(stripes, key=lambda stripe: self._unanswered_bytes[stripe] // full_bytes, default=key)
        for spare in stripes[chosen.stripe : 2 * chosen.stripe]:  # a handshake would stall the window as it doubles
            if spare not in self._channels:
                self._get_or_open_channel(spare).get_state(try_to_connect=True)
        return chosen

    def _build_call_metadata(self) -> tuple[tuple[str, str], ...]:
        federation = self._federation()
        return ((EPOCH, str(0 if federation is None else federation.own.epoch)),)

    def _authorize_caller(self, context: grpc.aio.ServicerContext[Any, Any], audience: Audience) -> Region:
        epoch = next((str(value) for name, value in context.invocation_metadata() or () if name == EPOCH), "")
        return self._admission.authorize_region(peer_of(context), parse_number(epoch) or 0, audience)

    def _add_unary_method(self, method: str, answer: Callable[..., Awaitable[bytes]]) -> None:
        if self._server is not None:
            self._server.add_generic(SERVICE, {method: grpc.unary_unary_rpc_method_handler(answer)})

    def list_configured_addresses(self, region: Region) -> Sequence[str]:
        """Returns the region's endpoints, or the proxies that replace them."""
        return self._proxies.get(region.name) or region.endpoints

    def _get_or_open_channel(self, key: _ChannelKey) -> grpc.aio.Channel:
        if key not in self._channels:
            self._channels[key] = _dial(key.address, replace(self._credential, authority=key.authorities.encode()))
        return self._channels[key]

    def _retire_channels(self, keys: list[_ChannelKey]) -> None:
        for key in keys:
            _ = self._closing.spawn(self._channels.pop(key).close(LEAVE_SECONDS), name=key.address)


async def send_join_request(token: JoinToken, application: Application, clock: Clock, *, deadline: float) -> Acceptance:
    """Sends a join request to the region that issued the token. Raises that region's error, or Unavailable."""
    last_error: DwError = Unavailable("federation.unreachable", "the token contains no address")
    for address in token.addresses:
        if why := await _check_dial_target(address, deadline - clock.monotonic()):
            last_error = _make_inviter_error(address, why)
            continue
        async with _dial(address, token.credential) as channel:
            method: Any = channel.unary_unary(APPLY)
            try:
                seconds = deadline - clock.monotonic()
                return decode_value(
                    Acceptance, await call(method, encode_value(application), seconds=seconds, mutation=False)
                )
            except Unavailable as error:
                silent = error.code.startswith("rpc.")
                last_error = _make_inviter_error(address, error.code.removeprefix("rpc.")) if silent else error
    raise last_error


def _make_inviter_error(address: str, why: str) -> Unavailable:
    return Unavailable(
        "federation.unreachable",
        f"the inviting region is unreachable ({address}: {why})",
        hint=(
            "check that this address leads to `regions` in its [listen] section; if its endpoints changed, create "
            "a new invitation"
        ),
    )


async def _check_dial_target(address: str, seconds: float) -> str:
    """Resolves an address, and returns why it must not be dialed, or an empty string if it may be.

    gRPC resolves the name again when it connects, and may get a different host. TLS verification then fails for an
    untrusted host, so that host sees a handshake but no request.
    """
    host, _, port = address.rpartition(":")
    try:
        async with asyncio.timeout(seconds):
            await resolve_permitted(host.strip("[]"), parse_number(port) or 0, ANYWHERE)
    except (PermissionDenied, Unavailable) as error:
        return error.message
    except TimeoutError:
        return "deadline"
    return ""


def _dial(address: str, credential: Credential) -> grpc.aio.Channel:
    options = channel_options(NODE_DOMAIN, wide_area=True)
    return grpc.aio.secure_channel(address, channel_credentials(credential), options=options)


def _make_unreachable_error(region: Region, reason: str) -> Unavailable:
    return Unavailable(
        "federation.unreachable",
        f"region {region.name} is unreachable ({reason})",
        hint="check that its nodes are running, their certificates are valid, and its endpoints are reachable",
    )
