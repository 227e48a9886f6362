"""The HTTP listener that serves the REST API, health probes and metrics.

A request is routed, admitted, authenticated, rate-limited and then handled. If it is not admitted, it gets 503 before
its body is buffered. A client that asked for `100 Continue` gets it when the handler first reads the body.

Invariants: every response carries X-Request-Id. Every failure is reported as a problem document (RFC 9457). The server
never waits for a client longer than `idle_seconds`.
"""

import asyncio
import secrets
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial

from aiohttp import web

from dwd.api.rest import telemetry
from dwd.api.rest.authentication import Authenticator
from dwd.api.rest.core.operations import BLOBS, Operation
from dwd.api.rest.core.problems import build_problem_document, encode, problem_headers
from dwd.api.rest.core.routing import Route, Router
from dwd.api.rest.exchange import Endpoint, Exchange, RestContext
from dwd.api.rest.mounts import Mount, MountRequest
from dwd.api.rest.options import RestOptions
from dwd.api.rest.principal import Principal
from dwd.api.rest.user_share import UserShare
from dwd.api.s3 import telemetry as gateway_telemetry
from dwd.api.s3.core.head import RequestHead, check_headers, parse_head, parse_query, split_target
from dwd.api.s3.exchange import Reply
from dwd.api.s3.middleware import run_request
from dwd.api.s3.refused_requests import describe_reason
from dwd.api.s3.reply_writer import send
from dwd.api.s3.request_limiter import RequestLimiter, Ticket
from dwd.api.s3.socket_body import SocketBody
from dwd.api.s3.telemetry import AccessRecord, Classes, count_request
from dwd.base.admission import Admission
from dwd.base.clock import Clock
from dwd.base.errors import Busy, DwError, InvalidArgument, InvariantViolation, Unavailable
from dwd.base.slo.meter import SloMeter
from dwd.base.slo.objectives import RequestClass
from dwd.base.validation.rates import Rates
from dwd.net.http.drain import drain
from dwd.net.http.http import HttpLimits, HttpServer, can_keep_alive, join_headers, sender_of
from dwd.net.http.limiter import ConnectionLimiter
from dwd.net.http.listener import Listener
from dwd.net.http.protocol import BUSY_RESPONSE
from dwd.net.http.proxies import Sender
from dwd.net.http.sockets import get_peer_host, host_name, is_loopback, names_loopback
from dwd.net.keys.api_tokens import parse_bearer_token_id
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Effect, Interface, Request
from dwd.objects.core.names import BUCKET_NAME, KEY
from dwd.objects.ports import Objects
from dwd.runtime.budget import ByteBudget
from dwd.runtime.observability import sampling, watched_requests
from dwd.runtime.observability.refusals import Refusals
from dwd.runtime.threads import start_thread_pool

HASH_THREADS = 1
STOP_SECONDS = 2.0
"""How long shutdown waits for non-blob requests, some of which are endless streams."""
ID_HEADER = "X-Request-Id"
_LIMITS = HttpLimits(header_lines_max=128)
_CLASSES: Classes = {
    **dict.fromkeys(("put_blob", "get_blob", "head_blob", "delete_blob"), RequestClass.SMALL),
    "list_blobs": RequestClass.LIST,
}


class RestServer:
    """The REST API's HTTP listener. `start` and `stop` are called once each, on the same event loop.

    At first it serves only `probes`. The first request for any other path calls `load` to get all endpoints.
    """

    def __init__(
        self,
        probes: Sequence[Endpoint],
        load: Callable[[], Awaitable[Sequence[Endpoint]]],
        objects: Objects,
        authenticator: Authenticator,
        clock: Clock,
        options: RestOptions | None = None,
        *,
        middleware: Middleware | None = None,
        meter: SloMeter | None = None,
    ) -> None:
        self._options = options or RestOptions()
        self._clock = clock
        self._authenticator = authenticator
        self._set_routes(probes)
        self._probe_paths = frozenset(probe.operation.path.text for probe in probes)
        self._load, self._loading, self._is_loaded = load, asyncio.Lock(), False
        self._rates = Rates(self._options.rate)
        self._context = RestContext(
            objects=objects,
            clock=clock,
            options=self._options,
            filling=ByteBudget(clock, self._options.filling_bytes_max, name="bodies being received"),
            executor=start_thread_pool(HASH_THREADS, "dwd-rest-hash"),
            middleware=middleware or Middleware(),
        )
        self._id_prefix = secrets.token_hex(5)
        self._served = 0
        self._stopping = False
        self.meter = meter or SloMeter()
        """Records the outcome and latency of blob requests, from which the SLOs are computed."""
        self.admission: Callable[[], Admission] = lambda: Admission.OPEN
        """Returns whether the node accepts client requests. A failover changes this. Operators are always served."""
        self.clients: set[str] = set()
        """The ids of the requests for blobs that are in progress."""
        self.mounts: dict[str, Mount] = {}
        """The handlers of path prefixes, by first segment, such as "/ui"."""
        self.home = ""
        """The path to which `/` redirects, if any."""
        self.port = self._options.port
        self._limiter = ConnectionLimiter("admin", self._options.gate, clock)
        self.requests = RequestLimiter(
            self._limiter, clock, places=self._options.requests_max, queue_seconds=self._options.place_seconds
        )
        self._users = UserShare(self._options)
        self._refusals = Refusals("rest")
        self._http: HttpServer | None = None
        self._listener: Listener | None = None

    async def start(self) -> int:
        """Starts listening and returns the bound port. Raises Unavailable rest.cannot_listen."""
        options = self._options
        self._http = HttpServer(self._serve, self._reject_malformed, _LIMITS, cancels=True)
        listener = Listener(
            self._limiter,
            self._http.create_protocol,
            host=options.host,
            port=options.port,
            clock=self._clock,
            tls=options.tls,
            proxies=options.tcp_proxies,
            health_checkers=options.health_checkers,
            refusal=BUSY_RESPONSE,
        )
        try:
            self.port = await listener.start()
        except OSError as error:
            raise Unavailable(
                "rest.cannot_listen",
                f"cannot listen on {options.host}:{options.port} for the REST API: {error.strerror}",
                hint="check whether another daemon is running, or change [listen] admin",
            ) from error
        self._listener = listener
        return self.port

    async def stop(self, grace_seconds: float = STOP_SECONDS) -> None:
        """Drains the connections. Blob requests are aborted after `grace_seconds`, and other requests sooner."""
        self._stopping, began = True, self._clock.monotonic()

        def is_late() -> bool:
            wait_seconds = grace_seconds if self.clients else min(grace_seconds, STOP_SECONDS)
            return self._clock.monotonic() - began >= wait_seconds

        for mount in self.mounts.values():
            await mount.close()
        if self._listener is not None and self._http is not None:
            await drain(self._listener, self._limiter, self._http, self._clock, is_late=is_late)
        if self._context.executor is not None:
            self._context.executor.shutdown(wait=False, cancel_futures=True)

    def _set_routes(self, endpoints: Sequence[Endpoint]) -> None:
        self._router = Router(
            Route(method=endpoint.operation.method, template=endpoint.operation.path, target=endpoint)
            for endpoint in endpoints
        )
        self._blob_operations = frozenset(item.operation.name for item in endpoints if item.operation.tag == BLOBS)

    async def _load_endpoints(self) -> None:
        async with self._loading:
            if not self._is_loaded:
                self._set_routes(await self._load())
                self._is_loaded = True

    async def _serve(self, request: web.BaseRequest) -> web.StreamResponse:
        started = self._clock.monotonic()
        record = AccessRecord(request_id=self._next_id(), method=request.method, sender=sender_of(request))
        headers = join_headers(request)
        body = SocketBody(
            request,
            expects_continue=headers.get("expect", "").lower() == "100-continue",
            idle_seconds=self._options.idle_seconds,
        )
        ticket = Ticket(request, record)
        try:
            reply = await self._route_request(ticket, headers, body)
            leaving = self._stopping or record.error == "rest.busy" or self.admission() is not Admission.OPEN
            leaving = leaving or self._users.must_close(ticket, self._limiter.count)
            close = leaving or body.awaits_continue or body.silent or not can_keep_alive(request, headers)
            record.status = reply.status
            return await send(
                request, reply, record, close=close, idle_seconds=self._options.idle_seconds, id_header=ID_HEADER
            )
        finally:
            self.requests.finish(ticket)
            self._users.finish(ticket)
            self.clients.discard(record.request_id)
            seconds = self._clock.monotonic() - started
            telemetry.record_request(record, seconds, self._clock)
            if record.operation in self._blob_operations:
                record.bytes_in = body.received
                count_request(self.meter, record, seconds - ticket.transfer.waited_seconds, _CLASSES)

    async def _route_request(self, ticket: Ticket, headers: dict[str, str], body: SocketBody) -> Reply:
        request, record = ticket.request, ticket.record
        try:
            path, query = split_target(request.raw_path)
            if path in {"/minio/health/live", "/minio/health/ready"}:  # some health checks ask MinIO's console
                path = path.removeprefix("/minio")
            if path == "/" and self.home and request.method in {"GET", "HEAD"} and "authorization" not in headers:
                record.operation = "console"
                return Reply(status=302, headers={"Location": self.home})
            if mount := self.mounts.get("/" + path[1:].partition("/")[0]):
                record.operation = "console"
                await self._acquire_request_slot(ticket, headers)
                reply = await mount.answer(self._build_mount_request(ticket, headers, body))
                return reply if reply.stream is None else await self._admit_reply(reply, record)
            if not self._is_loaded and path not in self._probe_paths:
                await self._load_endpoints()
            endpoint, variables = self._router.find(request.method, path)
            record.operation, record.bucket = endpoint.operation.name, variables.get("bucket", "")
            if endpoint.operation.roles:  # probes and metrics are always answered: they show why a node is busy
                self._admit_and_start_trace(endpoint, record)
                await self._acquire_request_slot(ticket, headers)
            pairs = parse_query(query)
            head = RequestHead(
                method=request.method,
                raw_path=path,
                raw_query=query,
                bucket=record.bucket,
                key=variables.get("key", ""),
                pairs=pairs,
                query=dict(reversed(pairs)),
                headers=headers,
            )
            return await self._call_endpoint(endpoint, head, variables, body, record)
        except InvariantViolation as error:
            return self._report_failure(error, record)
        except DwError as error:
            return self._refuse(error, record)
        except Exception as error:  # noqa: BLE001 - whatever it is, this client gets an answer and others go on
            return self._report_failure(error, record)

    async def _call_endpoint(
        self,
        endpoint: Endpoint,
        head: RequestHead,
        variables: Mapping[str, str],
        body: SocketBody,
        record: AccessRecord,
    ) -> Reply:
        operation, middleware = endpoint.operation, self._context.middleware
        request = self._build_request(Interface.REST, head, record)
        request.action, request.effect = endpoint.method or operation.name, endpoint.effect
        request.key = head.key or (head.query.get("prefix", "") if endpoint.effect is Effect.LIST else "")
        request.bucket, request.version = head.bucket[:64], head.query.get("version", "")
        principal: Principal | None = None

        async def handle() -> Reply:
            nonlocal principal
            if operation.roles:
                principal = await self._authenticate(operation, head, record.sender, request)
                record.caller = principal.peer.name
            operation.check_query(head.pairs)
            if head.bucket:
                BUCKET_NAME.check(head.bucket)
            if head.key:
                KEY.check(head.key)
            check_headers(head.headers)
            if principal is not None and not endpoint.method:
                await middleware.admit(request)
            exchange = Exchange(
                head=head,
                variables=variables,
                principal=principal,
                source=body,
                context=self._context,
                request=request,
                local=principal is None and self._is_local(record.sender, head.headers.get("host", "")),
            )
            reply = await endpoint.handle(exchange)
            return await self._admit_reply(reply, record) if operation.tag == BLOBS else reply

        try:
            return await (run_request(middleware, request, handle()) if operation.roles else handle())
        except InvariantViolation:
            raise
        except DwError as error:
            for_operator = principal is not None and principal.is_operator
            return self._refuse(error, record, for_operator=for_operator, once="idempotency-key" in head.headers)

    def _build_request(self, interface: Interface, head: RequestHead, record: AccessRecord) -> Request:
        return Request(
            door=interface,
            id=record.request_id,
            address=record.sender.address,
            tls_version=record.sender.tls_version,
            proxied=self._options.tls_proxy,
            headers=head.headers,
            query=head.query,
        )

    def _is_local(self, sender: Sender, host: str) -> bool:
        """Whether the client is on this machine. False behind a proxy, or if Host is not loopback (DNS rebinding)."""
        is_proxied = self._options.tls_proxy or self._options.tcp_proxies
        return not is_proxied and is_loopback(sender.address) and names_loopback(host)

    def _is_private(self, sender: Sender, host: str) -> bool:
        """Returns whether a secret that the client sends is safe from being read on a network."""
        if sender.tls_version or self._options.tls_proxy or is_loopback(sender.address):
            return True
        return self._options.published_on_loopback and names_loopback(host)

    def _build_mount_request(self, ticket: Ticket, headers: dict[str, str], body: SocketBody) -> MountRequest:
        request, record = ticket.request, ticket.record
        sender = sender_of(request)
        secure = bool(sender.tls_version) or self._options.tls_proxy
        head = parse_head(request.method, request.raw_path, headers)
        host = headers.get("host", "")
        private = self._is_private(sender, host) or _is_tunnel(request, sender, host)
        console = self._build_request(Interface.CONSOLE, head, record)
        client = self._options.find_client(sender, headers)
        return MountRequest(
            head=head,
            body=body,
            record=record,
            request=console,
            secure=secure,
            private=private,
            client=client,
            admit_user=partial(self._admit_user, ticket),
        )

    def _admit_user(self, ticket: Ticket, share: float) -> None:
        if not self._users.try_admit(ticket, share):
            raise _build_overload_error()

    def _admit_and_start_trace(self, endpoint: Endpoint, record: AccessRecord) -> None:
        if endpoint.operation.tag == BLOBS:
            if self.admission() is Admission.CLOSED:
                raise Unavailable("rest.failed_over", "this node is out of service", hint="use another node")
            self.clients.add(record.request_id)
            record.trace = sampling.begin_request(self._clock)

    async def _acquire_request_slot(self, ticket: Ticket, headers: dict[str, str]) -> None:
        if not (self._options.requests_max and await self.requests.admit(ticket, headers, ticket.record.operation)):
            raise _build_overload_error()

    async def _admit_reply(self, reply: Reply, record: AccessRecord) -> Reply:
        if record.method == "GET" and not await self.requests.admit_download(record, reply):
            raise _build_overload_error()
        return reply

    async def _authenticate(
        self, operation: Operation, head: RequestHead, sender: Sender, request: Request
    ) -> Principal:
        """Authenticates and rate-limits the caller. Failed attempts count against the source address."""
        private = self._is_private(sender, head.headers.get("host", ""))
        request.credential = parse_bearer_token_id(head.headers.get("authorization", ""))
        await self._context.middleware.check_before_auth(request)
        try:
            principal = await self._authenticator.authenticate(
                head,
                self._options.find_client(sender, head.headers),
                private=private,
                fresh=not operation.without_control,
            )
        except DwError:
            self._enforce_rate(sender.address, request)
            raise
        request.who = principal.caller_name
        request.role = principal.role.name.lower()
        self._enforce_rate(principal.peer.name, request)
        return principal

    def _enforce_rate(self, caller: str, request: Request) -> None:
        """Raises Busy rest.too_many_requests if the caller exceeds its rate limit."""
        if error := self._rates.take_or_get_error(caller, self._clock.monotonic(), "rest.too_many_requests"):
            telemetry.count_rejection("rate")
            request.refused = True
            raise error

    def _refuse(self, error: DwError, record: AccessRecord, *, for_operator: bool = False, once: bool = False) -> Reply:
        """Builds the error reply. `once` means that the request has an Idempotency-Key, so it is safe to retry."""
        repeatable = once or record.method != "POST"
        problem = build_problem_document(error, record.request_id, for_operator=for_operator, repeatable=repeatable)
        record.error = error.code
        if watched_requests.BUFFERS:
            record.reason = describe_reason(error, record)
        self._refusals.note(error, caller=record.caller, request=record.request_id)
        return Reply(status=problem["status"], headers=problem_headers(problem), body=encode(problem))

    def _report_failure(self, error: Exception, record: AccessRecord) -> Reply:
        gateway_telemetry.log_unexpected_error(record.request_id, error)
        return self._refuse(DwError("rest.failed", "internal error"), record)

    def _reject_malformed(self) -> web.StreamResponse:
        """Builds the response to a request that is not valid HTTP, or whose headers are too large."""
        record = AccessRecord(request_id=self._next_id(), method="")
        error = InvalidArgument("rest.bad_http", "the request is not valid HTTP, or its headers are too large")
        reply = self._refuse(error, record)
        response = web.Response(
            status=reply.status, body=bytes(reply.body), headers={**reply.headers, ID_HEADER: record.request_id}
        )
        response.force_close()
        record.status = reply.status
        telemetry.record_request(record, 0.0, self._clock)
        return response

    def _next_id(self) -> str:
        self._served += 1
        return f"{self._id_prefix}{self._served:010x}"


def _build_overload_error() -> Busy:
    telemetry.count_rejection("requests")
    return Busy("rest.busy", "this node has reached its limit of concurrent requests", hint="retry later")


def _is_tunnel(request: web.BaseRequest, sender: Sender, host: str) -> bool:
    """Returns whether the request came through a tunnel, such as a forwarded port.

    Such a request names localhost as its host, and its source is this machine's own network address. Address
    translation can give a remote client the same source address, but that client's browser does not ask for localhost.
    """
    own = request.get_extra_info("sockname")
    return isinstance(own, tuple) and get_peer_host(own) == sender.address and host_name(host) == "localhost"
