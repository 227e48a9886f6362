"""Defines `Request`, which describes a request in the same way for all APIs.

The middleware passes this description to its checks and to its observers.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import IntEnum, StrEnum

from dwd.base.errors import DwError, PermissionDenied, Unauthenticated
from dwd.base.formats.audit.copies import AuditCopy

SAMPLE_BYTES = 512


class Interface(StrEnum):
    """The interfaces through which requests reach a node."""

    S3 = "s3"
    REST = "rest"
    GRPC = "grpc"
    CONSOLE = "console"
    POSTGRES = "postgres"
    RUNBOOK = "runbook"
    """A step of a runbook (an automated operations procedure). It acts as the operator who started the runbook."""


class Effect(StrEnum):
    """What a request does if it succeeds."""

    LOOK = "look"
    """Reads cluster state or bucket settings. It is also the default for unclassified requests."""
    LIST = "list"
    """Returns the names of objects."""
    READ = "read"
    """Returns the content, metadata or tags of an object."""
    WRITE = "write"
    DELETE = "delete"
    POLICY = "policy"
    """Creates, deletes or configures a bucket, or changes an object's ACL, retention or legal hold."""
    INSPECT = "inspect"
    """Reads something sensitive that is not an object, such as the audit log."""
    ADMIN = "admin"
    """Changes the cluster."""
    SIGN_IN = "sign-in"
    QUERY = "query"
    """Runs an SQL statement. Each object and table that the statement reads is a separate request."""


CHANGES = frozenset({Effect.WRITE, Effect.DELETE, Effect.POLICY, Effect.ADMIN})
ALWAYS_RECORDED = frozenset({Effect.POLICY, Effect.INSPECT, Effect.ADMIN, Effect.SIGN_IN, Effect.QUERY})
OF_OBJECTS = frozenset({Effect.LIST, Effect.READ, Effect.WRITE, Effect.DELETE})


class Audit(IntEnum):
    """How much of the access to a bucket's objects is recorded. Each level includes those before it."""

    OFF = 0
    WRITES = 1
    ALL = 2
    STRICT = 3
    """Fails closed: nothing changes and nothing is answered unless its record is durable."""


@dataclass(slots=True, kw_only=True, eq=False)
class Request:
    """A request, filled in gradually by its API. Checks may set only `purpose`, `notes` and `canary`.

    Hazard: `headers` and `query` hold secrets. The client controls every string except `who`, `role` and `certificate`.
    """

    door: Interface
    id: str = ""
    address: str = ""
    """The client's address, without its port."""
    tls_version: str = ""
    """The TLS version, such as "1.3", or empty for plain HTTP.

    gRPC does not expose the version, so its requests report the minimum that it accepts, "1.2".
    """
    proxied: bool = False
    """Whether the settings say that a proxy in front of this listener terminates TLS."""
    headers: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The headers by lowercase name. For gRPC these are the metadata, and for a POST upload the form fields."""
    query: Mapping[str, str] = field(default_factory=dict, repr=False)
    action: str = ""
    """The name of the operation.

    Examples are "PutObject" (S3), "put_blob" (REST), "Admin/CreateUser" (admin API), "sql:Query" and "SignIn".
    """
    effect: Effect = Effect.LOOK
    bucket: str = ""
    key: str = ""
    """The key of the object, or the prefix of a listing."""
    version: str = ""
    target: str = ""
    """The name of the user, key, job or whatever else an administrative call is about."""
    credential: str = ""
    """The access key or token ID. It is unverified while `who` is empty."""
    who: str = ""
    """The authenticated caller, or empty if there is none.

    The form is "user/NAME", "operator/NAME", or "token/ID" for an operator's token.
    """
    role: str = ""
    """The role of an operator or a token, such as "auditor"; "admin" or "user" for an access key."""
    certificate: str = ""
    """The SHA-256 of an operator's public key, in hex."""
    totp: str = field(default="", repr=False)
    """The one-time code that came with a sign-in."""
    presigned: bool = False
    """Whether the signature came in a URL or a form. The sender may then be someone other than the signer."""
    signature_v2: bool = False
    """Whether the URL or the form is signed with Signature Version 2."""
    whole: Request | None = None
    """The parent of a subrequest. Examples of subrequests are one key of a batch and the source of a copy."""
    message: object = field(default=None, repr=False)
    """The protobuf message of a call of the admin API. It may hold secrets."""
    fields: str = ""
    """The arguments of an administrative call, as JSON without secrets."""
    before: str = ""
    after: str = ""
    """`before` and `after` hold the old and new values of the setting or policy that the request changes."""
    purpose: str = ""
    """The purpose of the access, which a check may set for the audit log."""
    notes: str = ""
    """Text that a check may add for the audit log, such as the grant that allowed the request."""
    canary: bool = False
    """Whether the request comes from the cluster's own self-tests. A check sets it."""
    audit: Audit = Audit.OFF
    size: int = 0
    """The bytes of content received or sent."""
    sample: bytes = field(default=b"", repr=False)
    """The first SAMPLE_BYTES of the data that the request writes. They are never stored in the audit log."""
    code: str = ""
    """The code of the error that ended the request, or empty on success."""
    refused: bool = False
    """Whether authentication or authorization failed. Any error from a check counts."""
    unproven: bool = False
    """Whether the key, signature, token or certificate was rejected."""
    begun: bool = False
    """Whether the intent to make this change is durable in the audit log."""
    recorded: bool = False
    """Whether the request's outcome has been passed to the audit log."""
    audit_copy: AuditCopy | None = field(default=None, repr=False)
    """The copy of the audit record that was committed with the request's last change."""
    count: int = 1
    """The number of requests that this one represents.

    A gateway worker (an extra process that serves S3) merges requests that differ only in their object. `size` is then
    their total size.
    """
    followed: Mapping[str, bytes] | None = field(default=None, repr=False)
    """The content samples of a merged request, by object key. They replace `key` and `sample`.

    Only the objects that intrusion detection tracks are included.
    """
    followed_at: Mapping[str, float] | None = field(default=None, repr=False)
    """The machine's monotonic time of the first read or last write of each object in `followed`."""

    def fail(self, error: DwError) -> None:
        """Records the error that ended the request."""
        self.code = error.code
        self.unproven = isinstance(error, Unauthenticated)
        self.refused = self.refused or self.unproven or isinstance(error, PermissionDenied)
        if self.effect is Effect.SIGN_IN:  # the audit log names somebody who was identified, but not let in
            self.target = str(error.fields.get("person", self.target))

    def create_subrequest(self, effect: Effect, bucket: str, key: str, version: str = "") -> Request:
        """Returns a subrequest for another object, with the same caller."""
        part = self.create_sibling(self.action, effect)
        part.bucket, part.key, part.version, part.whole = bucket, key, version, self
        return part

    def create_sibling(self, action: str, effect: Effect) -> Request:
        """Returns a new request with the same caller and connection details."""
        return Request(
            door=self.door,
            id=self.id,
            address=self.address,
            tls_version=self.tls_version,
            proxied=self.proxied,
            headers=self.headers,
            query=self.query,
            action=action,
            effect=effect,
            credential=self.credential,
            who=self.who,
            role=self.role,
            certificate=self.certificate,
            totp=self.totp,
            presigned=self.presigned,
            signature_v2=self.signature_v2,
            canary=self.canary,
        )
