"""Defines `Exchange`, the request that a REST handler receives, independent of any HTTP library.

A handler returns a `dwd.api.s3.exchange.Reply`.
"""

import base64
import binascii
import re
from collections.abc import Awaitable, Callable, Mapping
from concurrent.futures import Executor
from contextlib import AbstractAsyncContextManager
from typing import TYPE_CHECKING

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
from dwd.base.validation.fields import Refusal, TextField, register_field
from dwd.base.validation.json_read import Json, read_json
from dwd.base.validation.rules import UTF8, length_rule
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Effect, Request
from dwd.objects.access.token_scopes import Need, covers_bucket, require_token_access
from dwd.objects.ports import Objects
from dwd.objects.s3protocol.signing import UNSIGNED_PAYLOAD
from dwd.objects.values import Caller
from dwd.runtime.budget import ByteBudget
from dwd.runtime.turns import run_in_steps

if TYPE_CHECKING:
    from dwd.api.rest.core.models import RequestBody


IDEMPOTENCY_CHARACTERS_MAX = 255
IDEMPOTENCY_KEY = register_field(
    TextField(
        name="rest.Idempotency-Key",
        about="A client-chosen id that makes a request safe to retry.",
        rules=(length_rule(1, IDEMPOTENCY_CHARACTERS_MAX), UTF8),
        refusal=Refusal(code="rest.idempotency_key"),
    )
)
JSON_DEPTH_MAX = 16
JSON_VALUES_MAX = 4_000
"""The most values in a JSON body. At this limit, converting a body stalls the event loop for a few milliseconds."""
_BODY_HEADERS = ("content-length", "transfer-encoding", "content-md5")
_SHA256 = re.compile(r"(?:^|,)\s*sha-256=:([A-Za-z0-9+/=]+):\s*(?=$|,|;)")


@frozen
class RestContext:
    """The dependencies that all requests share. `filling` is the memory budget for receiving request bodies."""

    objects: Objects
    clock: Clock
    options: RestOptions
    filling: ByteBudget
    executor: Executor | None
    middleware: Middleware


@frozen
class Exchange:
    """An admitted request. `principal` is None for operations that need no token."""

    head: RequestHead
    """The request's method, path and headers. Its `bucket` and `key` come from the path."""
    variables: Mapping[str, str]
    """The decoded path variables."""
    principal: Principal | None
    source: BodySource
    context: RestContext
    request: Request
    local: bool = False
    """Whether the request comes directly from this machine. It is set only for operations that need no token."""

    @property
    def request_id(self) -> str:
        return self.request.id

    @property
    def bearer(self) -> Principal:
        """The authenticated principal."""
        if self.principal is None:
            raise InvariantViolation("an unauthenticated operation asked for its caller")
        return self.principal

    @property
    def caller(self) -> Caller:
        """The caller's identity for the object API."""
        return self.bearer.caller

    @property
    def objects(self) -> Objects:
        return self.context.objects

    def authorize_batch_item(self, effect: Effect, key: str) -> AbstractAsyncContextManager[None]:
        """Returns a context that authorizes and audits the access to one blob of a batch."""
        return self.context.middleware.wrap_request(self.request.create_subrequest(effect, self.head.bucket, key))

    def require(self, need: Need, bucket: str, start: str = "") -> None:
        """Checks that the caller's token allows the kind of access in `need`. `start` is a key or prefix in the bucket.

        Raises PermissionDenied. See `dwd.objects.access.token_scopes`.
        """
        require_token_access(self.bearer.role, self.bearer.scopes, need, bucket, start)

    def require_bucket_scope(self, need: Need, bucket: str) -> None:
        """Raises PermissionDenied unless the token's role allows `need` and its scopes include some part of the bucket.

        The handler must still check each key with `require`.
        """
        require_token_access(self.bearer.role, (), need, bucket)
        if not covers_bucket(self.bearer.scopes, bucket):
            require_token_access(self.bearer.role, self.bearer.scopes, need, bucket)

    def require_user(self) -> None:
        """Raises PermissionDenied rest.no_user for an operator's token, which has no user to own resources."""
        if self.bearer.is_operator:
            raise PermissionDenied(
                "rest.no_user",
                "an operator token is not associated with a user",
                hint="use a token with the role writer",
            )

    async def read_document[BodyT: RequestBody](self, model: type[BodyT], bytes_max: int) -> BodyT:
        """Reads the JSON body and validates it against `model`.

        Raises InvalidArgument rest.bad_body, and the errors of `read_json_object`.
        """
        return model.parse(await self.read_json_object(bytes_max))

    async def read_json_object(self, bytes_max: int) -> dict[str, Json]:
        """Reads the body as a JSON object. An empty body gives an empty object.

        Raises InvalidArgument rest.media_type, rest.bad_body or validation.json, and the errors of `body`.
        """
        kind = self.head.headers.get("content-type", JSON).partition(";")[0].strip().lower()
        if kind != JSON:
            raise InvalidArgument("rest.media_type", f"unsupported content type {kind[:64]}", hint=f"send {JSON}")
        data = await self.body().read_all(bytes_max)
        reading = read_json(data or b"{}", bytes_max=bytes_max, depth_max=JSON_DEPTH_MAX, values_max=JSON_VALUES_MAX)
        parsed = await run_in_steps(reading)
        if not isinstance(parsed, dict):
            raise InvalidArgument("rest.bad_body", "the body is not a JSON object")
        return parsed

    def body(self) -> UploadBody:
        """Returns the body, which can be read only once. Raises InvalidArgument if its headers are invalid."""
        headers = self.head.headers
        body_headers = {name: headers[name] for name in _BODY_HEADERS if name in headers}
        options = self.context.options
        return UploadBody(
            self.source,
            plan_payload(body_headers, content_sha256(headers.get("content-digest")) or UNSIGNED_PAYLOAD),
            None,
            self.context.executor,
            filling=self.context.filling,
            seconds_for=options.transfer_seconds,
            step_seconds=options.step_seconds,
        )

    def idempotency_key(self) -> str:
        """Returns the Idempotency-Key header, or "". Raises InvalidArgument rest.idempotency_key."""
        key = self.head.headers.get("idempotency-key")
        if key is None:
            return ""
        IDEMPOTENCY_KEY.check(key)
        return key

    def refuse_idempotency_key(self) -> None:
        """Raises InvalidArgument rest.idempotency_not_offered if the request has an Idempotency-Key header.

        Operations that do not support the header call this, so that the header is not silently ignored.
        """
        if "idempotency-key" in self.head.headers:
            raise InvalidArgument(
                "rest.idempotency_not_offered",
                "this operation does not support Idempotency-Key",
                hint="omit the header; if a response is lost, check whether the request took effect before you retry",
            )

    def deadline(self, transfer_bytes: int = 0) -> float:
        """Returns the monotonic deadline for an operation that transfers this many bytes."""
        return self.context.clock.monotonic() + self.context.options.transfer_seconds(transfer_bytes)


Handler = Callable[[Exchange], Awaitable[Reply]]


@frozen
class Endpoint:
    """An operation and its handler."""

    operation: Operation
    handle: Handler
    effect: Effect = Effect.LOOK
    method: str = ""
    """The admin API method that this endpoint calls, if any.

    The handler of such an endpoint runs the middleware's admission checks itself, after it has read the message.
    """


def json_reply(document: Mapping[str, object], *, status: int = 200, headers: Mapping[str, str] | None = None) -> Reply:
    return Reply(status=status, headers={"Content-Type": JSON, **(headers or {})}, body=encode(document))


def content_sha256(text: str | None) -> str:
    """Returns the SHA-256 in hex from `Content-Digest: sha-256=:BASE64:` (RFC 9530), or "" without that header.

    Raises InvalidArgument rest.invalid_digest for a header without a SHA-256, because other digests are not verified.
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
