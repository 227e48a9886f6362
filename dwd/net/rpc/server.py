"""Runs the node's gRPC server, which requires TLS, reloads certificates and authorizes every call.

Hazard: gRPC keeps connections open when a certificate expires or a member is removed. Every call is therefore checked
separately. `close_peer` ends a removed member's streams at once. A periodic sweep ends streams when the peer's or this
node's certificate expires.
"""

import asyncio
import errno
import os
import socket
from collections.abc import Callable
from typing import Any, cast

import grpc

from dwd.base.clock import Clock
from dwd.base.errors import DwError, InvalidArgument, PermissionDenied, Unauthenticated, Unavailable
from dwd.base.ids import NodeId
from dwd.net.pki.credentials import Credential
from dwd.net.pki.peers import Peer, PeerKind, parse_identity
from dwd.net.rpc.admission import Admission, Bearers, CallInterceptor, Limits
from dwd.net.rpc.guard import Guard, PeerCache, build_own_expiry_error
from dwd.net.rpc.live import LiveCall, LiveCalls
from dwd.net.rpc.options import server_options
from dwd.runtime.observability.metrics import Audience, gauge

SWEEP_SECONDS = 1.0
"""The interval for rechecking streams, and thus the longest that one can outlive its authorization."""
STOP_GRACE_SECONDS = 5.0

_open = gauge("dwd.rpc.server.open_calls", "Calls in progress", "{call}", needed_by=Audience.DEVELOPERS)


class _ByName:
    """A server proxy that makes generated code add only generic handlers, which are looked up by name.

    This avoids the cost of registered methods: gRPC keeps a task for each, and waits on all of those tasks again for
    every call.
    """

    def __init__(self, server: grpc.aio.Server) -> None:
        self.add_generic_rpc_handlers = server.add_generic_rpc_handlers

    def add_registered_method_handlers(self, _service: str, _methods: object) -> None:
        """Does nothing. Generated code has added the same handlers as generic ones."""


class RpcServer:
    """A gRPC listener that belongs to the event loop on which it is created. Add services, then call `start`."""

    def __init__(
        self,
        address: str,
        credential: Credential,
        admission: Admission,
        *,
        clock: Clock,
        limits: Limits | None = None,
        identify: Callable[[bytes], Peer] | None = None,
        bearers: Bearers | None = None,
    ) -> None:
        """Creates a server for `address`, given as `host:port`. With port 0, the system chooses the port.

        `identify` maps certificates to peers, for callers outside this cluster. With `bearers`, callers present tokens
        instead of certificates.
        """
        bounds = limits or Limits()
        self._address = address
        self._mutual = bearers is None
        self._credential = credential
        self._clock = clock
        self._admission = admission
        self._live = LiveCalls(bounds)
        self._pending: grpc.ServerCertificateConfiguration | None = None
        self._sweep: asyncio.TimerHandle | None = None
        self._unwatch: Callable[[], None] | None = None
        self._expires_unix_ms = _read_expiry(credential)
        self._guard = Guard(
            identify=identify or PeerCache(credential.cluster_id).identify,
            admission=admission,
            live=self._live,
            clock=clock,
            own_expires_unix_ms=lambda: self._expires_unix_ms,
            bearers=bearers,
        )
        self._server = grpc.aio.server(
            interceptors=(self._guard,),
            options=server_options(
                streams_per_connection=bounds.streams_per_connection,
                connections_max=bounds.connections_max,
                wide_area=bounds.wide_area,
            ),
        )

    def add(self, register: Callable[[grpc.aio.Server], None]) -> None:
        """Adds a service before `start`: `add(lambda server: x_pb2_grpc.add_XServicer_to_server(servicer, server))`."""
        register(cast("grpc.aio.Server", _ByName(self._server)))

    def set_interceptor(self, door: CallInterceptor) -> None:
        """Makes every call pass through the interceptor. Call it before `start`."""
        self._guard.door = door

    def add_generic(self, service: str, methods: dict[str, grpc.RpcMethodHandler[Any, Any]]) -> None:
        """Adds methods with custom serializers, or with none for raw bytes. Call it before `start`."""
        self._server.add_generic_rpc_handlers((grpc.method_handlers_generic_handler(service, methods),))

    async def start(self) -> int:
        """Starts serving and returns the bound port.

        Raises Unavailable if the port is in use, and InvalidArgument for any other failure to listen.
        """
        try:
            port = self._server.add_secure_port(self._address, self._build_credentials())
        except RuntimeError as error:
            raise diagnose_listen_failure(self._address) from error
        await self._server.start()
        self._unwatch = _open.watch(lambda: self._live.total)
        self._schedule_sweep()
        return port

    async def stop(self, grace_seconds: float = STOP_GRACE_SECONDS) -> None:
        """Refuses new calls, ends streams, and gives running calls `grace_seconds` to finish. Safe to call twice."""
        if self._sweep is not None:
            self._sweep.cancel()
        if self._unwatch is not None:
            self._unwatch()
        self._live.end_streams(Unavailable("rpc.stopping", "the node is stopping"), lambda _: True)
        await self._server.stop(grace_seconds)

    def renew(self, credential: Credential) -> None:
        """Uses a new certificate for future connections. Existing ones continue."""
        self._credential = credential
        self._expires_unix_ms = _read_expiry(credential)
        self._pending = _build_tls_config(credential)

    def close_peer(self, node_id: NodeId) -> int:
        """Ends a removed node's streams and returns their number. The admission check handles its later calls."""
        error = PermissionDenied("rpc.removed", "this node is no longer a member of the cluster")
        return self._live.end_streams(error, lambda peer: peer.kind is PeerKind.NODE and peer.node_id == node_id)

    def close_unreachable(self, node_id: NodeId) -> int:
        """Ends the streams of an unreachable node, and returns their number.

        Otherwise the streams would hold their memory until a ping times out.
        """
        error = Unavailable("rpc.unreachable", "the called node cannot reach this node")
        return self._live.end_streams(error, lambda peer: peer.kind is PeerKind.NODE and peer.node_id == node_id)

    def close_denied(self) -> int:
        """Ends the streams that are no longer authorized, and returns their number. It runs every SWEEP_SECONDS.

        The cause may be a change of membership or role, or authorization data that is too stale.
        """

        def find_denial(stream: LiveCall) -> DwError | None:
            try:
                self._admission.check(stream.peer, stream.method)
            except DwError as error:
                return error
            return None

        return self._live.end_matching_streams(find_denial)

    def close_all(self, error: DwError) -> int:
        """Ends all streams with `error`, and returns their number."""
        return self._live.end_streams(error, lambda _: True)

    @property
    def stream_count(self) -> int:
        """The number of streams being served."""
        return self._live.stream_count

    def _build_credentials(self) -> grpc.ServerCredentials:
        return grpc.dynamic_ssl_server_credentials(
            _build_tls_config(self._credential),
            self._pop_new_config,  # type: ignore[arg-type]  # None is allowed, the stubs forget it
            require_client_authentication=self._mutual,
        )

    def _pop_new_config(self) -> grpc.ServerCertificateConfiguration | None:
        """Returns the renewed certificate once, or None to keep the current one.

        gRPC calls this on its own thread before each handshake.
        """
        pending, self._pending = self._pending, None
        return pending

    def _schedule_sweep(self) -> None:
        self._sweep = asyncio.get_running_loop().call_later(SWEEP_SECONDS, self._sweep_now)

    def _sweep_now(self) -> None:
        _ = self.end_expired()
        _ = self.close_denied()
        self._schedule_sweep()

    def end_expired(self) -> int:
        """Ends each stream for which the caller's or this node's certificate has expired, and returns their number.

        An expired bearer token also ends its stream. This runs every SWEEP_SECONDS.
        """
        now = self._clock.unix_ms()
        if self._expires_unix_ms <= now:
            return self.close_all(build_own_expiry_error())
        error = Unauthenticated(
            "security.certificate_expired", "the caller's certificate or token has expired", hint="renew it"
        )
        return self._live.end_streams(error, lambda peer: peer.expires_unix_ms <= now)


def _read_expiry(credential: Credential) -> int:
    return parse_identity(credential.certificate, credential.cluster_id).expires_unix_ms


def _build_tls_config(credential: Credential) -> grpc.ServerCertificateConfiguration:
    return grpc.ssl_server_certificate_configuration(
        [(credential.key, credential.certificate)], root_certificates=credential.authority
    )


def diagnose_listen_failure(address: str) -> DwError:
    """Returns an error that says why `address` cannot be bound. It retries the bind, because gRPC gives no cause."""
    host, _, port = address.rpartition(":")
    try:
        family, kind, protocol, _, target = socket.getaddrinfo(
            host.strip("[]"), int(port), type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE
        )[0]
        with socket.socket(family, kind, protocol) as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            probe.bind(target)
    except (OSError, ValueError) as error:
        number = error.errno if isinstance(error, OSError) else None
        reason = os.strerror(number) if number is not None and number > 0 else str(error)
        if number == errno.EADDRINUSE:
            return Unavailable(
                "rpc.port_in_use",
                f"cannot listen on {address}: {reason}",
                hint="stop the other dwd or program that uses the port; see `ss -ltnp`",
            )
        return InvalidArgument("rpc.cannot_listen", f"cannot listen on {address}: {reason}")
    return InvalidArgument("rpc.cannot_listen", f"cannot listen on {address}")
