"""Streams events to `mc watch` and to the listeners of MinIO's SDKs, as lines of JSON, at GET /BUCKET?events.

Invariant: the credential and its rights are checked again before each write. When a stream ends, clients reconnect, and
then learn the reason.
"""

from collections.abc import AsyncGenerator
from contextlib import suppress
from dataclasses import replace

import structlog

from dwd.api.s3.exchange import Exchange, Reply
from dwd.api.s3.minio.services import SESSION_TOKEN, MinioServices
from dwd.base.admission import Admission
from dwd.base.errors import DwError, InvalidArgument, NotFound, PermissionDenied, Unavailable
from dwd.base.notifications import OFFERED, OFFERED_BY_FEED, Rule, is_minio_event
from dwd.net.middleware.request import Effect
from dwd.objects.access.actions import Action
from dwd.objects.authorisation import load_bucket_access
from dwd.objects.iam.stand_in import stands_in_for_minio
from dwd.objects.values import Caller
from dwd.runtime.files import Buffer

KEEP_ALIVE_SECONDS, CHECK_SECONDS = 1.0, 5.0
_PARAMETERS = frozenset({"events", "prefix", "suffix", "ping"})
_HEADERS = {"Content-Type": "text/event-stream", "Cache-Control": "no-cache", "X-Accel-Buffering": "no"}
_log = structlog.get_logger("dwd.notifying")


async def handle_listen(exchange: Exchange) -> Reply:
    """Handles ListenBucketNotification. Every change after the response's headers is reported."""
    if exchange.minio is None:
        raise InvalidArgument("s3.not_implemented", "This server does not offer listeners.", parameter="events")
    stream = _EventStream(exchange, exchange.minio).generate(_read_rule(exchange))
    return Reply(headers=_HEADERS, ahead=[await anext(stream)], stream=stream)


def _read_rule(exchange: Exchange) -> Rule:
    head = exchange.head
    if others := head.query.keys() - _PARAMETERS:  # this includes presigned URLs, whose expiry a stream would outlive
        raise InvalidArgument("s3.invalid_argument", f"A listener cannot have the parameter {min(others)[:64]}.")
    names = {value for name, value in head.pairs if name == "events"}
    if unknown := [name for name in names - OFFERED if not is_minio_event(name)]:
        raise InvalidArgument("s3.invalid_argument", f"The event is not supported: {min(unknown)[:64]}")
    if not (events := tuple(names & OFFERED_BY_FEED)):
        message = "None of these events would come. Listen for s3:ObjectCreated:* or s3:ObjectRemoved:*."
        raise InvalidArgument("s3.not_implemented", message)
    prefix, suffix = head.query.get("prefix", ""), head.query.get("suffix", "")
    if exchange.minio and stands_in_for_minio(exchange.minio.objects.meta.view):
        prefix, suffix = prefix.rstrip("*"), suffix.lstrip("*")
    return Rule(rule_id="", form="", webhook="", events=events, prefix=prefix, suffix=suffix)


class _EventStream:
    def __init__(self, exchange: Exchange, services: MinioServices) -> None:
        self._exchange, self._services, self._clock = exchange, services, exchange.clock
        head = exchange.head
        self._bucket = head.bucket
        self._key_id = (
            services.read_signing_key_id(head) if SESSION_TOKEN in head.headers else exchange.caller.access_key
        )
        self._secret = ""
        self._checked_at = self._clock.monotonic()

    async def generate(self, rule: Rule) -> AsyncGenerator[Buffer]:
        """Yields a keep-alive once the listener is registered, and then events. Only that first step raises DwError."""
        feed, clock = self._services.feed, self._clock
        keep_alive = b'{"Records":null}\n' if "ping" in self._exchange.head.query else b" "
        async with feed.listen((await self._authorize()).user, self._bucket, rule) as listener:
            yield keep_alive
            written_at = clock.monotonic()
            while not listener.has_fallen_behind:
                lines = await feed.take_lines(self._bucket, listener)
                if lines or clock.monotonic() >= written_at + KEEP_ALIVE_SECONDS:
                    try:
                        buckets = await self._select_permitted({line.bucket for line in lines})
                    except DwError:
                        return
                    yield b"".join(line.text for line in lines if line.bucket in buckets) or keep_alive
                    written_at = clock.monotonic()
            _log.warning(
                "disconnected a listener that has fallen behind; it misses events",
                bucket=self._bucket,
                hint="narrow its filter, or use a webhook",
            )

    async def _select_permitted(self, buckets: set[str]) -> set[str]:
        """Returns the buckets whose events may be sent now. Raises DwError if the stream must end."""
        caller, permitted = await self._authorize(), {self._bucket}
        for bucket in buckets - permitted:
            with suppress(PermissionDenied, NotFound):
                async with self._exchange.authorize_extra_object(Effect.LIST, bucket, self._exchange.request.key, ""):
                    await self._require_bucket(caller, bucket)
                permitted.add(bucket)
        return permitted

    async def _authorize(self) -> Caller:
        """Returns the caller with their present rights. Raises DwError unless they may listen."""
        exchange, caller = self._exchange, self._exchange.caller
        if self._services.admission() is not Admission.OPEN:
            raise Unavailable("s3.failed_over", "This node is going out of service. Please try another one.")
        if self._key_id:
            credential = await self._services.find_credential(self._key_id, exchange.head)
            if self._secret not in {"", credential.secret}:
                raise PermissionDenied("objects.access_denied", "The access key has a new secret.")
            caller, self._secret = credential.caller, credential.secret
        caller = replace(caller, facts=replace(exchange.caller.facts, unix_ms=self._clock.unix_ms()))
        if self._bucket:
            await self._require_bucket(caller, self._bucket)
        elif not caller.admin:
            raise PermissionDenied("objects.access_denied", "Only an administrator can listen to all buckets.")
        if self._clock.monotonic() >= self._checked_at + CHECK_SECONDS:
            self._checked_at = self._clock.monotonic()
            await exchange.middleware.check_again(exchange.request)
        return caller

    async def _require_bucket(self, caller: Caller, bucket: str) -> None:
        context = self._services.objects
        access = await load_bucket_access(context, caller, bucket, deadline=self._exchange.deadline())
        access.require(Action.LISTEN_BUCKET_NOTIFICATION)
        if not stands_in_for_minio(context.meta.view):  # older policies hide keys by denying only this
            access.require(Action.LIST_BUCKET)
