"""The request and reply types of S3 handlers, independent of any HTTP library."""

from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from concurrent.futures import Executor
from contextlib import AbstractAsyncContextManager
from dataclasses import field
from typing import TYPE_CHECKING

from dwd.api.s3.authentication import Authenticator, Identity
from dwd.api.s3.body import BodySource, UploadBody
from dwd.api.s3.core.access_lines import Touched
from dwd.api.s3.core.head import RequestHead
from dwd.api.s3.core.locations import object_url
from dwd.api.s3.core.payload import PayloadPlan, plan_payload
from dwd.api.s3.core.routing import Operation
from dwd.api.s3.options import GatewayOptions
from dwd.base.clock import Clock
from dwd.base.frozen import fast_dataclass
from dwd.base.work import Work
from dwd.net.middleware.chain import Middleware
from dwd.net.middleware.request import Effect, Request
from dwd.objects.access.actions import Action
from dwd.objects.access_port import AccessControl
from dwd.objects.authentication import Credential
from dwd.objects.ports import Objects
from dwd.objects.values import Caller, ObjectInfo
from dwd.runtime.budget import ByteBudget
from dwd.runtime.files import Buffer
from dwd.runtime.turns import run_in_steps

if TYPE_CHECKING:
    from dwd.api.s3.minio.services import MinioServices
    from dwd.objects.iam.issuer import SessionIssuer

XML_TYPE = "application/xml"
LoadIssuer = Callable[[], Awaitable["SessionIssuer"]]
LoadIam = Callable[[], Awaitable[Callable[["Exchange", Credential, bytes], Awaitable["Reply"]]]]
"""Loads the handler of the IAM API, which also takes the caller's verified credential and the request body."""


@fast_dataclass
class Exchange:
    """One authenticated request, with the services that its handler needs.

    `filling` is the memory budget for upload buffers.
    """

    head: RequestHead
    operation: Operation
    identity: Identity
    authenticator: Authenticator
    """Authenticates requests whose signature is in the body or depends on it."""
    source: BodySource
    objects: Objects
    clock: Clock
    options: GatewayOptions
    filling: ByteBudget
    executor: Executor | None
    middleware: Middleware
    request: Request
    issuer: LoadIssuer | None = None
    iam: LoadIam | None = None
    minio: MinioServices | None = None

    @property
    def caller(self) -> Caller:
        return self.identity.caller

    @property
    def access(self) -> AccessControl:
        """The API for policies, ACLs and other access settings."""
        return self.objects.access

    def authorize_extra_object(
        self, effect: Effect, bucket: str, key: str, version: str
    ) -> AbstractAsyncContextManager[None]:
        """Returns a context in which the middleware checks and audits access to an object not named in the URL."""
        return self.middleware.wrap_request(self.request.create_subrequest(effect, bucket, key, version))

    def body(self, *, own_checksum: bool = True) -> UploadBody:
        """Returns the request body, which can be read only once.

        With `own_checksum=False`, x-amz-checksum-* is not checked against it. Raises InvalidArgument for invalid
        payload headers.
        """
        return self.body_from(
            self.source, plan_payload(self.head.headers, self.identity.payload, own_checksum=own_checksum)
        )

    def body_from(self, source: BodySource, plan: PayloadPlan) -> UploadBody:
        """Wraps `source` in a body that enforces `plan` and the server's limits."""
        return UploadBody(
            source,
            plan,
            self.identity.signing,
            self.executor,
            filling=self.filling,
            seconds_for=self.options.transfer_seconds,
            step_seconds=self.options.step_seconds,
        )

    async def parse_body[Document](
        self, read: Callable[[bytes], Work[Document]], bytes_max: int, *, own_checksum: bool = True
    ) -> Document:
        """Reads the whole body and parses it with `read`. Errors from reading, verifying and parsing propagate."""
        data = await self.body(own_checksum=own_checksum).read_all(bytes_max)
        return await run_in_steps(read(data))

    async def look(self, action: Action) -> ObjectInfo:
        """Authorizes `action` and returns the metadata of the requested object or version."""
        head = self.head
        return await self.objects.head(
            self.caller,
            head.bucket,
            head.key,
            version=head.query.get("versionId", ""),
            action=action,
            deadline=self.deadline(),
        )

    async def read_document(self, kind: str) -> bytes:
        """Reads the bucket configuration named `kind`, such as "cors". Returns b"" if it is not set."""
        return await self.objects.document(self.caller, self.head.bucket, kind, deadline=self.deadline())

    async def store_document(self, kind: str, document: bytes) -> None:
        """Stores one configuration of the bucket, such as "cors". An empty `document` deletes it."""
        await self.objects.set_document(self.caller, self.head.bucket, kind, document, deadline=self.deadline())

    @property
    def has_tls(self) -> bool:
        """Whether the client has used TLS, to this node or to a trusted proxy."""
        return bool(self.request.tls_version) or self.caller.facts.proxy_tls

    @property
    def allows_customer_keys(self) -> bool:
        """Whether the client may send an SSE-C key on this connection.

        This is decided per connection, because a TLS listener may also accept plain HTTP.
        """
        return self.has_tls or self.options.customer_keys_over_http

    def url_of(self, key: str) -> str:
        """Returns the URL at which this client finds an object of the request's bucket."""
        return object_url(self.head.headers, self.head.bucket, key, domains=self.options.domains, tls=self.has_tls)

    def deadline(self, transfer_bytes: int = 0) -> float:
        """Returns the monotonic deadline for an operation that transfers `transfer_bytes`."""
        return self.clock.monotonic() + self.options.transfer_seconds(transfer_bytes)


@fast_dataclass
class Reply:
    """An HTTP response, whose content is `stream` if that is set, and otherwise `body`.

    A stream carries exactly `length` bytes, if that is known. A HEAD response has a length but no content.
    """

    status: int = 200
    reason: str = ""
    """Replaces the standard reason phrase in the status line."""
    headers: Mapping[str, str] = field(default_factory=dict)
    body: Buffer = b""
    stream: AsyncGenerator[Buffer | list[Buffer]] | None = None
    ahead: list[Buffer] = field(default_factory=list)
    """Buffers that were prefetched from `stream`.

    The sender empties this list as it writes. It also empties each list that `stream` yields.
    """
    length: int | None = None
    object_bytes: int | None = None
    touched: Sequence[Touched] = ()
    """The other objects that the request read or deleted.

    Access logs use this field and `object_bytes`, which is the full size of the requested object.
    """


Handler = Callable[[Exchange], Awaitable[Reply]]


def xml_reply(
    document: bytes, headers: Mapping[str, str] | None = None, *, status: int = 200, touched: Sequence[Touched] = ()
) -> Reply:
    return Reply(status=status, headers={"Content-Type": XML_TYPE, **(headers or {})}, body=document, touched=touched)
