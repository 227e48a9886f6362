"""Intercepts every gRPC call to authenticate, authorize and count it, and to convert its errors.

Invariants: no handler runs for an unauthorized peer. Tracebacks and the text of unexpected exceptions are only logged;
the caller gets a request ID. A stream that the server ends always carries the reason.
"""

import asyncio
import inspect
import secrets
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import aclosing, contextmanager
from contextvars import ContextVar
from typing import TYPE_CHECKING, Any

import grpc
import structlog

from dwd.base.clock import Clock
from dwd.base.errors import DwError, InvariantViolation, Unauthenticated
from dwd.base.ids import ClusterId
from dwd.net.pki.peers import Peer, PeerKind, parse_identity
from dwd.net.rpc.admission import Admission, Bearers, Behaviour, CallInterceptor
from dwd.net.rpc.errors import Unexpected, abort, status_of
from dwd.net.rpc.live import LiveCall, LiveCalls
from dwd.runtime.observability.metrics import Audience, counter, histogram
from dwd.runtime.observability.refusals import Refusals

CERTIFICATES_CACHED_MAX = 1_000
METHODS_CACHED_MAX = 1_000

if TYPE_CHECKING:  # generic in the stubs only
    Context = grpc.aio.ServicerContext[Any, Any]
    Handler = grpc.RpcMethodHandler[Any, Any]

_caller: ContextVar[Peer] = ContextVar("dwd_rpc_caller")
_log = structlog.get_logger("dwd.rpc")
_calls = counter(
    "dwd.rpc.server.calls",
    "Completed calls, by method and gRPC status",
    "{call}",
    labels=("method", "status"),
    needed_by=Audience.ON_CALL,
)
_seconds = histogram(
    "dwd.rpc.server.seconds",
    "Duration of non-streaming calls",
    "s",
    labels=("method",),
    needed_by=Audience.DEVELOPERS,
)


class Guard(grpc.aio.ServerInterceptor):
    """The interceptor that authenticates, authorizes and counts each call.

    It wraps each method's handler once and caches the result, which keeps the cost of each call low.
    """

    def __init__(
        self,
        *,
        identify: Callable[[bytes], Peer],
        admission: Admission,
        live: LiveCalls,
        clock: Clock,
        own_expires_unix_ms: Callable[[], int],
        bearers: Bearers | None = None,
    ) -> None:
        self._bearers = bearers
        self._own_expires_unix_ms = own_expires_unix_ms
        self._admission = admission
        self._live = live
        self._clock = clock
        self._identify = identify
        self._handlers: dict[str, Handler] = {}
        self._refusals = Refusals("grpc")
        self.door: CallInterceptor | None = None

    async def intercept_service(
        self,
        continuation: Callable[[grpc.HandlerCallDetails], Awaitable[Handler | None]],
        handler_call_details: grpc.HandlerCallDetails,
    ) -> Handler | None:
        peer: Peer | None = None
        try:
            if self._bearers is None:
                return await self._get_handler(continuation, handler_call_details)
            peer = self._bearers.identify(_get_authorization(handler_call_details.invocation_metadata))
            handler = await self._get_handler(continuation, handler_call_details)
            if handler is not None:
                self._admission.check(peer, handler_call_details.method)
        except DwError as error:
            self._refusals.note(error, caller="")
            return self._make_rejecting_handler(handler_call_details.method, peer, error)
        return handler

    def _make_rejecting_handler(self, method: str, peer: Peer | None, error: DwError) -> Handler:
        """Returns a handler that rejects the call without reading its request.

        It is a streaming handler, because gRPC would buffer the whole request before calling a unary one.
        """

        async def refuse(_requests: Any, context: Context) -> None:
            refusal = error if self.door is None else await self.door.refuse(method, context, peer, error)
            _calls.add(1, method="unknown", status=status_of(refusal).name)
            await abort(context, refusal)

        return grpc.stream_stream_rpc_method_handler(refuse)

    async def _get_handler(
        self,
        continuation: Callable[[grpc.HandlerCallDetails], Awaitable[Handler | None]],
        handler_call_details: grpc.HandlerCallDetails,
    ) -> Handler | None:
        method = handler_call_details.method
        known = self._handlers.get(method)
        if known is not None:
            return known
        handler = await continuation(handler_call_details)
        if handler is None:
            return None
        if len(self._handlers) >= METHODS_CACHED_MAX:
            raise InvariantViolation("too many methods for one server")
        return self._handlers.setdefault(method, self._wrap(method, handler))

    def _wrap(self, method: str, handler: Handler) -> Handler:
        codec = {
            "request_deserializer": handler.request_deserializer,
            "response_serializer": handler.response_serializer,
        }
        behaviour = _require_handler(
            handler.unary_unary or handler.stream_unary or handler.unary_stream or handler.stream_stream
        )
        if self.door is not None:
            behaviour = self.door.wrap(method, behaviour, takes_stream=handler.request_streaming)
        match handler.request_streaming, handler.response_streaming:
            case False, False:
                return grpc.unary_unary_rpc_method_handler(self._wrap_unary(method, behaviour), **codec)
            case True, False:
                return grpc.stream_unary_rpc_method_handler(self._wrap_stream(method, behaviour), **codec)
            case False, True:
                return grpc.unary_stream_rpc_method_handler(
                    self._wrap_stream(method, _adapt_generator(behaviour)), **codec
                )
            case _:
                return grpc.stream_stream_rpc_method_handler(
                    self._wrap_stream(method, _adapt_generator(behaviour)), **codec
                )

    def _wrap_unary(self, method: str, behaviour: Behaviour) -> Behaviour:
        async def handle_call(request: Any, context: Context) -> Any:
            started = self._clock.monotonic()
            status = "OK"
            try:
                peer = await self._admit(method, context, request)
                try:
                    return await behaviour(request, context)
                finally:
                    self._live.remove_call(peer)
            except grpc.aio.BaseError, asyncio.CancelledError:
                status = "BROKEN_OFF"
                raise
            except Exception as error:  # noqa: BLE001 - the edge: whatever a handler raises must leave as a status
                public_error = self._sanitize_error(method, error)
                status = status_of(public_error).name
                await abort(context, public_error)
            finally:
                _calls.add(1, method=method, status=status)
                _seconds.record(self._clock.monotonic() - started, method=method)

        return handle_call

    def _wrap_stream(self, method: str, behaviour: Behaviour) -> Behaviour:
        async def handle_call(request: Any, context: Context) -> Any:
            status = "OK"
            stream: LiveCall | None = None
            try:
                peer = await self._admit(method, context, request)
                try:
                    stream = LiveCall(peer, _get_current_task(), method, connection=context.peer())
                    self._live.add_stream(stream)
                    return await behaviour(request, context)
                finally:
                    if self._live.counts(method):
                        self._live.remove_call(peer)
                    if stream is not None:
                        self._live.remove_stream(stream)
            except asyncio.CancelledError:
                if stream is None or stream.ended_by is None:
                    status = "BROKEN_OFF"
                    raise
                stream.task.uncancel()
                status = status_of(stream.ended_by).name
                await abort(context, stream.ended_by)
            except grpc.aio.BaseError:
                status = "BROKEN_OFF"
                raise
            except Exception as error:  # noqa: BLE001 - the edge: whatever a handler raises must leave as a status
                public_error = self._sanitize_error(method, error)
                status = status_of(public_error).name
                await abort(context, public_error)
            finally:
                _calls.add(1, method=method, status=status)

        return handle_call

    async def _admit(self, method: str, context: Context, request: Any) -> Peer:
        """Authenticates, authorizes and counts a call, or raises DwError.

        On success, the caller must call `LiveCalls.remove_call` when a call that counts ends.
        """
        peer: Peer | None = None
        try:
            if self._bearers is None:
                peer = self._identify(certificate_of(context))
            else:
                peer = self._bearers.identify(_get_authorization(context.invocation_metadata()))
                self._bearers.keep_rate(peer)
            self._authorize_and_count(peer, method)
        except DwError as error:
            if self.door is None:
                raise
            raise await self.door.refuse(method, context, peer, error, request) from None
        return peer

    def _authorize_and_count(self, peer: Peer, method: str) -> None:
        now = self._clock.unix_ms()
        if self._own_expires_unix_ms() <= now:
            raise build_own_expiry_error()
        if peer.expires_unix_ms <= now:
            raise Unauthenticated(
                "security.certificate_expired", f"the certificate of {peer} has expired", hint="renew the certificate"
            )
        self._admission.check(peer, method)
        if self._live.counts(method):
            self._live.add_call(peer)
        _caller.set(peer)

    def _sanitize_error(self, method: str, error: Exception) -> DwError:
        """Returns an error that is safe to send. A bug is logged and replaced by an error with a request ID."""
        if isinstance(error, InvariantViolation) or not isinstance(error, DwError):
            request_id = secrets.token_hex(8)
            _log.error("rpc.handler_failed", method=method, request_id=request_id, exc_info=error)
            return Unexpected(
                "rpc.internal",
                f"internal error on the node, request ID {request_id}",
                hint="search the node's log for this ID",
                request_id=request_id,
            )
        caller = _caller.get(None)
        if caller is not None and caller.kind is not PeerKind.NODE:  # the entry node records forwarded requests
            self._refusals.note(error, caller=str(caller), request=method)
        return error


def build_own_expiry_error() -> Unauthenticated:
    """Returns the error with which this node rejects calls once its own certificate has expired.

    The node must check this itself, because callers verify its certificate only when they connect.
    """
    return Unauthenticated(
        "security.own_certificate_expired",
        "the certificate of the called node has expired",
        hint="renew the certificate",
    )


def peer_of(context: Context) -> Peer:  # noqa: ARG001 - says where the answer holds: inside that call's handler
    """Returns the authenticated caller. Valid only inside a handler and the tasks that it starts."""
    try:
        return _caller.get()
    except LookupError as error:
        raise InvariantViolation("no call is in progress") from error


@contextmanager
def bind_caller(peer: Peer) -> Iterator[None]:
    """Sets the caller that `peer_of` returns, for a call that another API has admitted."""
    before = _caller.set(peer)
    try:
        yield
    finally:
        _caller.reset(before)


class PeerCache:
    """Caches the peer identity in each certificate. It does not verify certificates, because TLS already has."""

    def __init__(self, cluster_id: ClusterId) -> None:
        self._cluster_id = cluster_id
        self._known: dict[bytes, Peer] = {}

    def identify(self, certificate: bytes) -> Peer:
        """Returns the peer that the certificate identifies. Raises Unauthenticated or VersionRefused."""
        peer = self._known.get(certificate)
        if peer is None:
            peer = parse_identity(certificate, self._cluster_id)
            if len(self._known) >= CERTIFICATES_CACHED_MAX:
                self._known.clear()
            self._known[certificate] = peer
        return peer


def certificate_of(context: Context) -> bytes:
    certificates = context.auth_context().get("x509_pem_cert")
    if not certificates:
        raise Unauthenticated("security.no_certificate", "the caller presented no certificate")
    return bytes(next(iter(certificates)))


def _get_authorization(metadata: Iterable[Any] | None) -> str:
    return next((str(value) for key, value in metadata or () if key == "authorization"), "")


def _adapt_generator(behaviour: Behaviour) -> Behaviour:
    """Converts an async generator handler to a coroutine that writes its responses. Other handlers are unchanged."""
    if not inspect.isasyncgenfunction(behaviour):
        return behaviour

    async def write_all(request: Any, context: Context) -> None:
        async with aclosing(behaviour(request, context)) as answers:
            async for response in answers:
                await context.write(response)

    return write_all


def _require_handler(behaviour: Callable[..., Any] | None) -> Behaviour:
    if behaviour is None:
        raise InvariantViolation("a handler has no implementation")
    return behaviour


def _get_current_task() -> asyncio.Task[object]:
    task = asyncio.current_task()
    if task is None:
        raise InvariantViolation("a handler runs outside of a task")
    return task
