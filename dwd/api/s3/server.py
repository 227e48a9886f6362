"""The S3 listener, built on aiohttp's low-level HTTP server.

Each request is admitted, parsed, routed, authenticated, checked by the middleware, handled and answered. If the node is
too busy to admit a request, it answers SlowDown before reading the body. `100 Continue` is sent only when the body is
first read, which is after admission and authentication.

Invariants: every response has x-amz-request-id. A connection is reused only if the end of the previous request's body
is known. No wait for a client exceeds `idle_seconds`.
"""

import asyncio
import secrets
import socket
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache
from itertools import chain

from aiohttp import web

from dwd.api.s3 import native_crc64, telemetry
from dwd.api.s3.access_logs import AccessLogs, build_access_entry, describe_access
from dwd.api.s3.authentication import Authenticator, Identity
from dwd.api.s3.body import BodySource
from dwd.api.s3.connection_trial import answer_trial, is_trial
from dwd.api.s3.core.head import RequestHead, check_headers, parse_head, parse_website_head
from dwd.api.s3.core.object_headers import reject_unsupported_headers
from dwd.api.s3.core.query_headers import with_query_headers
from dwd.api.s3.core.routing import Operation, route
from dwd.api.s3.cross_origin import handle_preflight, with_cors
from dwd.api.s3.error_replies import build_overload_response, error_reply
from dwd.api.s3.exchange import Exchange, LoadIam, LoadIssuer, Reply
from dwd.api.s3.main_server import MainServer, OtherRegions, keep_for_forwarding
from dwd.api.s3.middleware import build_middleware_request, run_request
from dwd.api.s3.minio.endpoints import (
    ADMIN_PREFIX,
    ENDPOINT_OPERATION,
    METRICS_PREFIXES,
    answer_endpoint,
    is_minio_endpoint,
    serve_metrics,
)
from dwd.api.s3.minio.headers import drop_empty_headers
from dwd.api.s3.minio.keys import normalize_head, require_unambiguous
from dwd.api.s3.minio.listing_metadata import wants_metadata
from dwd.api.s3.minio.options import check_options
from dwd.api.s3.minio.services import MinioServices
from dwd.api.s3.operations.table import HANDLERS
from dwd.api.s3.options import GatewayOptions
from dwd.api.s3.overload import OverloadQueue
from dwd.api.s3.read_batches import READ_METHODS, ReadBatches
from dwd.api.s3.redirects import find_region_redirect
from dwd.api.s3.refused_requests import describe_refusal, is_refusal
from dwd.api.s3.reply_writer import send
from dwd.api.s3.request_limiter import RequestLimiter, Ticket
from dwd.api.s3.socket_body import SocketBody
from dwd.api.s3.sockets import open_s3_sockets
from dwd.api.s3.telemetry import S3_CLASSES, AccessRecord, count_request
from dwd.base.admission import Admission
from dwd.base.clock import Clock
from dwd.base.errors import Busy, DwError, InvalidArgument, Unavailable
from dwd.base.slo.meter import SloMeter
from dwd.base.validation.rates import Rates
from dwd.net.http.drain import drain
from dwd.net.http.http import HttpLimits, HttpServer, can_keep_alive, join_headers, sender_of
from dwd.net.http.limiter import ConnectionLimiter, grouped
from dwd.net.http.listener import Listener
from dwd.net.http.proxies import doubt_if_relayed
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Request
from dwd.objects.authentication import Credentials
from dwd.objects.core.names import BUCKET_NAME, KEY
from dwd.objects.ports import Objects
from dwd.runtime.budget import ByteBudget
from dwd.runtime.observability import sampling
from dwd.runtime.observability.health import Health
from dwd.runtime.observability.refusals import Refusals
from dwd.runtime.threads import start_thread_pool
from dwd.runtime.turns import run_in_steps

HASH_THREADS = 2
LAST_LOGS_SECONDS = 2.0
_NO_REPLY = Reply()
_MAY_STAY_OPEN = frozenset({Operation.LISTEN.value, Operation.MINIO_ADMIN.value})
_ADMITTED_BY_HANDLER = (Operation.POST_OBJECT, Operation.STS, Operation.MINIO_ADMIN)
"""The operations whose sender or action only the handler knows."""

_check_bucket_name = lru_cache(maxsize=1_024)(BUCKET_NAME.check)
"""Validates a bucket name. Valid names are cached, because most requests name the same few buckets."""


class S3Server:
    """The S3 API's HTTP listener. `start` and `stop` are called once each, on the same event loop."""

    def __init__(
        self,
        objects: Objects,
        credentials: Credentials,
        clock: Clock,
        options: GatewayOptions | None = None,
        main_server: MainServer | None = None,
        middleware: Middleware | None = None,
    ) -> None:
        native_crc64.install()
        self._objects = objects
        self._clock = clock
        self._credentials = credentials
        self._middleware = middleware or Middleware()
        self._listener: Listener | None = None
        self.reconfigure(options or GatewayOptions())
        self._filling = ByteBudget(clock, self._options.filling_bytes_max, name="bodies being received")
        self._executor = start_thread_pool(HASH_THREADS, "dwd-gateway-hash")
        self._id_prefix = secrets.token_hex(5).upper()
        self._served = 0
        self._limiter = ConnectionLimiter("s3", self._options.gate, clock)
        self.requests = RequestLimiter(
            self._limiter, clock, places=self._options.requests_max, queue_seconds=self._options.place_seconds
        )
        self._batches = ReadBatches(self._limiter, self.requests)
        self._unwatch = telemetry.IN_FLIGHT.watch(lambda: self.active)
        self._main_server = main_server
        self.keeps_connections = True
        """If false, each response closes its connection, so that the client reconnects to another process."""
        self.admission: Callable[[], Admission] = lambda: Admission.OPEN
        """Returns whether the node is open for requests, failed over or stopping."""
        self.is_setting_up: Callable[[], bool] = lambda: False
        self.health = Health()
        self.queue = OverloadQueue(clock)
        self.other_regions: OtherRegions | None = None
        self.issuer: LoadIssuer | None = None
        self.iam: LoadIam | None = None
        self.minio: MinioServices | None = None
        self.meter = SloMeter()
        """Records the outcome and latency of requests, from which the SLOs are computed."""
        self._http: HttpServer | None = None
        self._refusals = Refusals("s3")
        self._rates = Rates(self._options.rate) if self._options.rate else None
        self.logs = AccessLogs(
            objects, clock, region=self._options.region, keep_seconds=self._options.bucket_log_seconds
        )
        """The access log worker, which the server's owner must run."""

    @property
    def clock(self) -> Clock:
        return self._clock

    @property
    def active(self) -> int:
        """The number of admitted requests in progress."""
        return len(self.requests.admitted)

    def reconfigure(self, options: GatewayOptions) -> None:
        """Applies the options that concern TLS, host names and signatures. The limits stay as they are."""
        credentials, objects, self._options = self._credentials, self._objects, options
        self._authenticator = Authenticator(
            credentials,
            self._clock,
            options,
            self._middleware,
            objects.is_minio_compatible,
            objects.stands_in_for_minio,
        )
        any_region = replace(options, any_region=True)  # admin clients sign without one
        self._admin_authenticator = Authenticator(credentials, self._clock, any_region, self._middleware)
        if self._listener is not None:
            self._listener.set_tls(options.tls, plain_too=options.plain_too)

    async def start(self) -> int:
        """Starts listening and returns the bound port. Raises Unavailable gateway.cannot_listen."""
        sockets = await open_s3_sockets(self._options)
        _ = self.start_on(sockets)
        return int(sockets[0].getsockname()[1])

    def start_on(self, sockets: Sequence[socket.socket]) -> Listener:
        """Serves on sockets that are already listening, as an alternative to `start`."""
        options = self._options
        limits = HttpLimits(
            keep_alive_seconds=options.keep_alive_seconds,
            linger_seconds=options.linger_seconds,
            header_line_bytes_max=options.header_line_bytes_max,
            header_lines_max=options.header_lines_max,
        )
        self._http = HttpServer(self._serve_request, self._reject_malformed, limits)
        listener = Listener(
            self._limiter,
            self._http.create_protocol,
            clock=self._clock,
            tls=options.tls,
            plain_too=options.plain_too,
            backlog=options.backlog,
            refusal=build_overload_response(self._generate_id()),
            proxies=options.proxies,
        )
        listener.start_on(sockets)
        self._listener = listener
        return listener

    async def stop(self, grace_seconds: float) -> None:
        """Drains the connections, and aborts those that are still open after `grace_seconds`."""
        self.keeps_connections, clock = False, self._clock
        if self._listener is not None and self._http is not None:
            cut_at = clock.monotonic() + grace_seconds
            await drain(self._listener, self._limiter, self._http, clock, is_late=lambda: clock.monotonic() >= cut_at)
        if self._main_server is None:
            with suppress(TimeoutError):
                async with asyncio.timeout(LAST_LOGS_SECONDS):
                    await self.logs.deliver()
        self._unwatch()
        self._executor.shutdown(wait=False, cancel_futures=True)

    async def _serve_request(self, request: web.BaseRequest) -> web.StreamResponse:
        started = self._clock.monotonic()
        headers, sender, proxies = join_headers(request), sender_of(request), self._options.proxies
        client = doubt_if_relayed(sender, headers) if proxies is None else proxies.resolve_client(sender, headers)
        record = AccessRecord(request_id=self._generate_id(), method=request.method, sender=client)
        body = SocketBody(
            request,
            expects_continue=headers.get("expect", "").lower() == "100-continue",
            idle_seconds=self._options.idle_seconds,
        )
        reply, answered = _NO_REPLY, 0.0
        record.trace = sampling.begin_request(self._clock)
        ticket, is_write = Ticket(request, record), record.method not in READ_METHODS
        self._batches.writes += is_write
        try:
            if not await self.requests.admit(ticket, headers, record.method):
                reply = self._build_refusal(_record_shed(record), request.raw_path, headers, record)
            elif self.queue.applies(self.requests.slots_in_use) and self.admission() is Admission.OPEN:
                reply = await self._queue_and_reply(ticket, headers, body)
            else:
                reply = await self._build_reply(request, headers, body, record)
            if self._batches.has_formed():
                await asyncio.sleep(0)
            if "origin" in headers:
                reply = with_cors(self._objects, reply, bucket=record.bucket, method=request.method, headers=headers)
            keep_alive = self.keeps_connections and not record.is_shed and self.admission() is Admission.OPEN
            close = not keep_alive or body.awaits_continue or body.silent or not can_keep_alive(request, headers)
            record.status = reply.status
            if record.operation in _MAY_STAY_OPEN:  # a stream is neither load nor latency
                ticket.release_slot()
                answered = self._clock.monotonic()
            outcome = await send(request, reply, record, close=close, idle_seconds=self._options.idle_seconds)
            if self._batches.has_formed():
                answered = answered or self._clock.monotonic()
                await asyncio.sleep(0)
            return outcome
        finally:
            self._batches.writes -= is_write
            try:
                record.bytes_in = body.received
                seconds, waited = (answered or self._clock.monotonic()) - started, ticket.transfer.waited_seconds
                telemetry.record_request(
                    record, seconds, self._clock, log=self._options.access_log, waited_seconds=waited
                )
                is_probe = not record.bucket and request.raw_path == "/" and "authorization" not in headers
                if not is_probe and record.operation != ENDPOINT_OPERATION:
                    count_request(self.meter, record, seconds - waited, S3_CLASSES)
                if reply.touched or self.logs.is_logged(record.bucket):
                    access = build_access_entry(request, record, reply, seconds, self._clock.unix_ms())
                    await run_in_steps(self.logs.record_request(access, reply.touched))
            finally:
                self.requests.finish(ticket)

    async def _queue_and_reply(self, ticket: Ticket, headers: dict[str, str], body: SocketBody) -> Reply:
        request, record = ticket.request, ticket.record
        async with self.queue.hold_slot("large" if ticket.transfers else request.method) as ticket.turn:
            if request.transport is None:  # the client gave up, and may have sent something newer since
                return self._build_refusal(_record_shed(record), request.raw_path, headers, record)
            return await self._build_reply(request, headers, body, record)

    async def _build_reply(
        self, request: web.BaseRequest, headers: dict[str, str], body: SocketBody, record: AccessRecord
    ) -> Reply:
        try:
            self._require_in_service(request, headers)
            _check_header_size(request, self._options)
            return await self._route_request(request.raw_path, headers, body, record)
        except DwError as error:
            return self._build_refusal(error, request.raw_path, headers, record)
        except Exception as error:  # noqa: BLE001  # whatever it is, this client gets an answer and others go on
            telemetry.log_unexpected_error(record.request_id, error)
            return self._build_refusal(DwError("gateway.failed", "internal error"), request.raw_path, headers, record)

    def _require_in_service(self, request: web.BaseRequest, headers: dict[str, str]) -> None:
        is_closed = self.admission() is Admission.CLOSED and not is_trial(request.method, headers)
        if is_closed and not is_minio_endpoint(request.method, request.raw_path, headers, self._options):
            raise _build_out_of_service_error()

    async def carry_out(self, target: str, headers: dict[str, str], body: BodySource, record: AccessRecord) -> Reply:
        """Executes a request that a worker process or another region forwarded.

        The forwarding side sends the reply to the client and logs it.
        """
        try:
            return await self._route_request(target, headers, body, record)
        except DwError as error:
            return self._build_refusal(error, target, headers, record)

    async def serve_local(self, target: str, headers: dict[str, str], body: BodySource, record: AccessRecord) -> Reply:
        """Executes a signed request from this node's console, and adds it to the bucket's access log.

        Errors are raised instead of being rendered.
        """
        started, reply = self._clock.monotonic(), _NO_REPLY
        try:
            if self.admission() is Admission.CLOSED:
                raise _build_out_of_service_error()
            reply = await self._route_request(target, headers, body, record)
        except DwError as error:
            reply = self._build_refusal(error, target, headers, record)
            raise
        finally:
            if reply is not _NO_REPLY and (reply.touched or self.logs.is_logged(record.bucket)):
                record.status = reply.status
                record.bytes_out = (reply.length or 0) if reply.stream else len(reply.body)
                seconds = self._clock.monotonic() - started
                access = describe_access(target, headers, record, reply, seconds, self._clock.unix_ms())
                await run_in_steps(self.logs.record_request(access, reply.touched))
        return reply

    async def _route_request(
        self, target: str, headers: dict[str, str], body: BodySource, record: AccessRecord
    ) -> Reply:
        if self.is_setting_up() and not await self._await_set_up(target):
            record.operation = ENDPOINT_OPERATION  # not a failure for the SLOs
            raise Unavailable("s3.failed_over", "The store is still being set up or upgraded. Please try again.")
        if is_minio_endpoint(record.method, target, headers, self._options, self.minio):
            return await self._serve_minio_endpoint(target, headers, body, record)
        site = parse_website_head(record.method, target, headers, self._options.website_domain)
        head = site or normalize_head(self._objects, parse_head(record.method, target, headers, self._options.domains))
        if is_trial(record.method, headers):
            record.operation = ENDPOINT_OPERATION
            self._authenticator.check_signing_region(head)
            return answer_trial(head)
        record.bucket, record.key = head.bucket[:64], head.key
        head = with_query_headers(head) if head.pairs else head
        operation = route(head) if site is None or head.method == "OPTIONS" else Operation.WEBSITE
        record.head, record.operation = head, operation.value
        if operation is Operation.STS and (ticket := self.requests.admitted.get(record.request_id)) and ticket.turn:
            ticket.turn.release()  # it may wait for a slow directory or provider, which must not hold up others
        if self._main_server is not None and (self._main_server.is_needed(head, operation) or wants_metadata(head)):
            return await self._admit_reply(await self._main_server.carry_out(target, headers, body, record), record)
        if operation is Operation.PREFLIGHT:
            return handle_preflight(self._objects, head)
        request = build_middleware_request(head, operation, record)
        identity: Identity | None = None
        if self._main_server is not None:
            with suppress(DwError):  # the daemon refuses it, and so counts and records it at once
                identity = await self._authenticator.authenticate(head, record.sender, request)
            if identity is None or self._main_server.suspects(request):
                return await self._admit_reply(await self._main_server.carry_out(target, headers, body, record), record)
            body = keep_for_forwarding(self._main_server, operation, target, headers, body, record)
        try:
            return await run_request(
                self._middleware, request, self._run_operation(head, operation, body, record, request, identity)
            )
        except DwError:
            record.credential = request.credential
            raise

    async def _await_set_up(self, target: str) -> bool:
        """Returns whether the store was set up within the time that a request may wait."""
        until = self._clock.monotonic() + (
            0 if target.startswith("/minio/health/") else self._options.start_wait_seconds
        )
        while self.is_setting_up() and self.keeps_connections and self._clock.monotonic() < until:  # noqa: ASYNC110
            await asyncio.sleep(0.1)
        return not self.is_setting_up()

    async def _serve_minio_endpoint(
        self, target: str, headers: dict[str, str], body: BodySource, record: AccessRecord
    ) -> Reply:
        is_admin_call = target.startswith((ADMIN_PREFIX, *METRICS_PREFIXES))
        record.operation = Operation.MINIO_ADMIN.value if is_admin_call else ENDPOINT_OPERATION
        record.bucket = record.key = ""
        if is_admin_call and (ticket := self.requests.admitted.get(record.request_id)) and ticket.turn:
            ticket.turn.release()  # it may wait for a key derivation, which must not hold up others
        if self._main_server is not None:
            return await self._main_server.carry_out(target, headers, body, record)
        if not is_admin_call or (minio := self.minio) is None:
            return answer_endpoint(target, self.health)
        if self.admission() is Admission.CLOSED:
            raise _build_out_of_service_error()
        record.head = head = replace(parse_head(record.method, target, headers), bucket="", key="")
        request = build_middleware_request(head, Operation.MINIO_ADMIN, record)

        async def run() -> Reply:
            if target.startswith(METRICS_PREFIXES):
                return await serve_metrics(
                    head, minio, self._middleware, request, is_public=self._options.public_metrics
                )
            identity = await self._admin_authenticator.authenticate(head, record.sender, request)
            return await self._run_operation(head, Operation.MINIO_ADMIN, body, record, request, identity)

        try:
            return await run_request(self._middleware, request, run())
        finally:
            record.credential = request.credential

    async def _run_operation(
        self,
        head: RequestHead,
        operation: Operation,
        body: BodySource,
        record: AccessRecord,
        request: Request,
        identity: Identity | None,
    ) -> Reply:
        if self._batches.may_form():
            await asyncio.sleep(0)
        identify = (
            self._authenticator.admit_anonymous if operation is Operation.STS else self._authenticator.authenticate
        )
        identity = identity or await identify(head, record.sender, request)
        if not all(head.headers.values()) and self._objects.is_minio_compatible(head.bucket):
            request.headers = drop_empty_headers(head.headers)
            head = replace(head, headers=request.headers, sent_headers=head.sent_headers or head.headers)
            identity = identity.with_headers(drop_empty_headers(identity.caller.facts.headers))
        record.caller, record.facts = identity.caller.user, identity.caller.facts
        if self._rates is not None:
            await self._check_rate(record, request)
        _check_head(head, operation)
        if operation not in _ADMITTED_BY_HANDLER:
            await self._middleware.admit(request)
        if self.other_regions is not None and (home := self.other_regions.home_of(head)):
            return await self._admit_reply(await self.other_regions.forward(home, head, body, record), record)
        if self._batches.has_formed():
            await asyncio.sleep(0)
        exchange = Exchange(
            head=head,
            operation=operation,
            identity=identity,
            authenticator=self._authenticator,
            source=body,
            objects=self._objects,
            clock=self._clock,
            options=self._options,
            filling=self._filling,
            executor=self._executor,
            middleware=self._middleware,
            request=request,
            issuer=self.issuer,
            iam=self.iam,
            minio=self.minio,
        )
        try:
            if head.sent_key:
                await require_unambiguous(exchange, head.bucket, head.sent_key, head.query.get("versionId", ""))
            reply = await HANDLERS[operation](exchange)
        except DwError as error:
            if (redirect := find_region_redirect(exchange, error)) is None:
                raise
            raise redirect from error
        return await self._admit_reply(reply, record) if record.method == "GET" else reply

    async def _check_rate(self, record: AccessRecord, request: Request) -> None:
        try:
            await (self._main_server or self).keep_rate(record.caller or f"from {grouped(record.sender.address)}")
        except Busy:
            request.refused = True
            raise

    async def _admit_reply(self, reply: Reply, record: AccessRecord) -> Reply:
        """Counts a large GET reply against the transfer limit, and returns the reply.

        Raises Busy if there is no room for the download. The middleware then does not record the object as read.
        """
        if record.method == "GET" and not await self.requests.admit_download(record, reply):
            raise _record_shed(record)
        return reply

    async def keep_rate(self, caller: str) -> None:
        """Enforces the caller's rate limit. Raises Busy if the limit is exceeded.

        This runs after authentication, so that nobody can use up another caller's allowance.
        """
        if self._rates is not None and (
            error := self._rates.take_or_get_error(caller, self._clock.monotonic(), "s3.slow_down")
        ):
            telemetry.count_rate_limited()
            raise error

    def _build_refusal(self, error: DwError, target: str, headers: dict[str, str], record: AccessRecord) -> Reply:
        self._refusals.note(error, caller=record.caller, request=record.request_id)
        reply = error_reply(error, target, record, region="" if self._options.any_region else self._options.region)
        if is_refusal(reply.status, record):
            refusal = describe_refusal(error, reply.status, target, headers, record, self._clock.unix_ms())
            self._middleware.refusals.add(refusal)
            record.reason, record.credential = refusal.message, refusal.key
        return reply

    def _reject_malformed(self) -> web.StreamResponse:
        """Returns the error response for invalid HTTP or oversized headers."""
        error = InvalidArgument("s3.bad_http", "The request is not valid HTTP, or its headers are too large.")
        record = AccessRecord(request_id=self._generate_id(), method="")
        reply = self._build_refusal(error, "", {}, record)
        response = web.Response(
            status=reply.status,
            body=bytes(reply.body),
            headers={**reply.headers, "x-amz-request-id": record.request_id},
        )
        response.force_close()
        record.status = reply.status
        telemetry.record_request(record, 0.0, self._clock, log=self._options.access_log)
        return response

    def _generate_id(self) -> str:
        self._served += 1
        return f"{self._id_prefix}{self._served:010X}"


def _build_out_of_service_error() -> Unavailable:
    return Unavailable("s3.failed_over", "This node is out of service. Please try another one.")


def _record_shed(record: AccessRecord) -> Busy:
    """Records that a request was rejected because the node is too busy, and returns the SlowDown error for it."""
    telemetry.count_shed()
    record.is_shed = True
    return Busy("s3.slow_down", "Please reduce your request rate.")


def _check_head(head: RequestHead, operation: Operation) -> None:
    if head.bucket:
        _check_bucket_name(head.bucket)
    if head.key:
        KEY.check(head.key)
    check_headers(head.headers)
    reject_unsupported_headers(head.headers)
    check_options(head, operation)


def _check_header_size(request: web.BaseRequest, options: GatewayOptions) -> None:
    size = len(b"".join(chain.from_iterable(request.raw_headers)))
    if size > options.header_bytes_max:
        raise InvalidArgument(
            "s3.head_too_large",
            "Your request header section exceeds the maximum allowed size",
            max_size_allowed=options.header_bytes_max,
        )
    if size > options.gate.head_bytes_max:
        raise InvalidArgument("s3.bad_http", "The request headers are too large.")
