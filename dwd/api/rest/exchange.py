"""The input of a handler, independent of any HTTP library. A handler returns a `dwd.api.s3.exchange.Reply`."""

from __future__ import annotations

import base64
import binascii
import re
from collections.abc import Awaitable, Callable, Mapping
from concurrent.futures import Executor
from contextlib import AbstractAsyncContextManager
from typing import TYPE_CHECKING, TypeVar

from dwd.api.rest.core.operations import JSON, Operation
from dwd.api.rest.core.problems import encode
from dwd.api.rest.options import RestOptions
from dwd.api.rest.principal import Principal
from dwd.api.s3.body import BodySource, UploadBody
from dwd.api.s3.core.head import RequestHead
from dwd.api.s3.core.payload import plan_payload
from dwd.api.s3.exchange import Reply
from dwd.base.clock import Clock
from dwd.base.errors import InvalidArgument, InvariantViolation, PermissionDenied
from dwd.base.frozen import frozen
from dwd.base.validation.fields import Refusal, TextField, declare
from dwd.base.validation.json_read import Json, read_json
from dwd.base.validation.rules import UTF8, length
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Effect, Request
from dwd.objects.access.token_scopes import Need, reaches, require
from dwd.objects.ports import Objects
from dwd.objects.s3protocol.signing import UNSIGNED_PAYLOAD
from dwd.objects.values import Caller
from dwd.runtime.budget import ByteBudget
from dwd.runtime.turns import in_turns

if TYPE_CHECKING:
    from dwd.api.rest.core.models import RequestBody


IDEMPOTENCY_CHARACTERS_MAX = 255
IDEMPOTENCY_KEY = declare(
    TextField(
        name="rest.Idempotency-Key",
        about="A client-chosen id that makes a request safe to retry.",
        rules=(length(1, IDEMPOTENCY_CHARACTERS_MAX), UTF8),
        refusal=Refusal(code="rest.idempotency_key"),
    )
)
JSON_DEPTH_MAX = 16
JSON_VALUES_MAX = 4_000
"""What is made of them is made in one go, which takes some milliseconds."""
BodyT = TypeVar("BodyT", bound="RequestBody")
_OF_BODY = ("content-length", "transfer-encoding", "content-md5")
"""Headers that say something of the body."""
_SHA256 = re.compile(r"(?:^|,)\s*sha-256=:([A-Za-z0-9+/=]+):\s*(?=$|,|;)")


@frozen
class RestContext:
    """The dependencies that all requests share. `filling` limits the buffers that receive request bodies."""

    objects: Objects
    clock: Clock
    options: RestOptions
    filling: ByteBudget
    executor: Executor | None
    middleware: Middleware


@frozen
class Exchange:
    """One request that was admitted. `principal` is None where anybody may ask."""

    head: RequestHead
    """Its bucket and key are those that the path names."""
    variables: Mapping[str, str]
    """Of the path, decoded."""
    principal: Principal | None
    source: BodySource
    context: RestContext
    request: Request
    local: bool = False
    """A program on this machine asks for itself. Only operations for anybody are told."""

    @property
    def request_id(self) -> str:
        return self.request.id

    @property
    def bearer(self) -> Principal:
        """Who calls."""
        if self.principal is None:
            raise InvariantViolation("an unauthenticated operation asked for its caller")
        return self.principal

    @property
    def caller(self) -> Caller:
        """Who calls, to the object API."""
        return self.bearer.caller

    @property
    def objects(self) -> Objects:
        return self.context.objects

    def part(self, effect: Effect, key: str) -> AbstractAsyncContextManager[None]:
        """Has the work inside checked and recorded as the access to one blob of a batch."""
        return self.context.middleware.passing(self.request.part(effect, self.head.bucket, key))

    def require(self, need: Need, bucket: str, start: str = "") -> None:
        """Raises PermissionDenied unless the caller's token allows it, see `dwd.objects.access.token_scopes`."""
        require(self.bearer.role, self.bearer.scopes, need, bucket, start)

    def require_reach(self, need: Need, bucket: str) -> None:
        """As `require`, for something in the bucket: what it is about is judged by itself."""
        require(self.bearer.role, (), need, bucket)
        if not reaches(self.bearer.scopes, bucket):
            require(self.bearer.role, self.bearer.scopes, need, bucket)

    def require_user(self) -> None:
        """Raises PermissionDenied rest.no_user for an operator's token, which acts as nobody who could own things."""
        if self.bearer.is_operator:
            raise PermissionDenied(
                "rest.no_user",
                "an operator token is not associated with a user",
                hint="use a token with the role writer",
            )

    async def document(self, model: type[BodyT], bytes_max: int) -> BodyT:
        """The JSON body. Raises InvalidArgument rest.bad_body, and what `json_object` does."""
        return model.parse(await self.json_object(bytes_max))

    async def json_object(self, bytes_max: int) -> dict[str, Json]:
        """The object in the body; an empty one where there is no body. Raises InvalidArgument rest.media_type,
        rest.bad_body, validation.json, and what `body` does.
        """
        kind = self.head.headers.get("content-type", JSON).partition(";")[0].strip().lower()
        if kind != JSON:
            raise InvalidArgument("rest.media_type", f"unsupported content type {kind[:64]}", hint=f"send {JSON}")
        data = await self.body().read_all(bytes_max)
        reading = read_json(data or b"{}", bytes_max=bytes_max, depth_max=JSON_DEPTH_MAX, values_max=JSON_VALUES_MAX)
        found = await in_turns(reading)
        if not isinstance(found, dict):
            raise InvalidArgument("rest.bad_body", "the body is not a JSON object")
        return found

    def body(self) -> UploadBody:
        """The body, to be read at most once. Raises InvalidArgument when its head already cannot hold."""
        headers = self.head.headers
        kept = {name: headers[name] for name in _OF_BODY if name in headers}
        options = self.context.options
        return UploadBody(
            self.source,
            plan_payload(kept, content_sha256(headers.get("content-digest")) or UNSIGNED_PAYLOAD),
            None,
            self.context.executor,
            filling=self.context.filling,
            seconds_for=options.transfer_seconds,
            step_seconds=options.step_seconds,
        )

    def idempotency_key(self) -> str:
        """Empty where the request has none. Raises InvalidArgument rest.idempotency_key."""
        found = self.head.headers.get("idempotency-key")
        if found is None:
            return ""
        IDEMPOTENCY_KEY.check(found)
        return found

    def refuse_idempotency_key(self) -> None:
        """Raises InvalidArgument rest.idempotency_not_offered: who sends a key must not believe that it is kept."""
        if "idempotency-key" in self.head.headers:
            raise InvalidArgument(
                "rest.idempotency_not_offered",
                "this operation does not support Idempotency-Key",
                hint="omit the header; if a response is lost, check whether the request took effect before you retry",
            )

    def deadline(self, transfer_bytes: int = 0) -> float:
        """When an operation that moves so many bytes must be done, on the monotonic clock."""
        return self.context.clock.monotonic() + self.context.options.transfer_seconds(transfer_bytes)


Handler = Callable[[Exchange], Awaitable[Reply]]


@frozen
class Endpoint:
    """An operation and what carries it out."""

    operation: Operation
    handle: Handler
    effect: Effect = Effect.LOOK
    method: str = ""
    """Its name in the admin API. The handler of such an endpoint has the request admitted, once it has the message."""


def json_reply(document: Mapping[str, object], *, status: int = 200, headers: Mapping[str, str] | None = None) -> Reply:
    return Reply(status=status, headers={"Content-Type": JSON, **(headers or {})}, body=encode(document))


def content_sha256(text: str | None) -> str:
    """Returns the SHA-256 in hex from `Content-Digest: sha-256=:BASE64:` (RFC 9530), or nothing without that header.

    Raises InvalidArgument rest.invalid_digest for a header without a SHA-256, because nobody would check it.
    """
    if text is None:
        return ""
    match = _SHA256.search(text)
    try:
        digest = base64.b64decode(match[1], validate=True) if match else b""
    except binascii.Error:
        digest = b""
    if len(digest) != 32:
        raise InvalidArgument(
            "rest.invalid_digest",
            "Content-Digest does not contain a sha-256 value",
            hint="use the form sha-256=:BASE64:",
        )
    return digest.hex()
