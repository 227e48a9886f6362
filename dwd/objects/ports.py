"""What gateways know of objects: typed requests and answers, no HTTP.

`deadline` is in seconds of the monotonic clock everywhere. Keys are str whose UTF-8 form is at most 1,024 bytes.
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Callable, Sequence
from typing import Protocol

from dwd.base.policy import Policy
from dwd.base.replication import Rule
from dwd.base.versions import Lock, Versioning
from dwd.objects.access.acl import AclSpec
from dwd.objects.access.actions import Action
from dwd.objects.access.facts import NOTHING_SAID, Said
from dwd.objects.access.ownership import Ownership
from dwd.objects.access_port import AccessControl
from dwd.objects.core.encryption_options import EncryptionOptions
from dwd.objects.core.lifecycle_actions import Due
from dwd.objects.core.ranges import ByteRange, RangeRequest
from dwd.objects.encryption import Encryption
from dwd.objects.upload_port import Body, Uploads
from dwd.objects.values import (
    ANY_POLICY,
    NO_CONDITION,
    Attributes,
    BucketInfo,
    Caller,
    Checksum,
    ChecksumKind,
    CopySource,
    Deletion,
    ListPage,
    ListRequest,
    ObjectHeaders,
    ObjectInfo,
    Precondition,
    Sighting,
    VersionPage,
    VersionRequest,
    as_copied,
)
from dwd.runtime.files import Buffer

STEP_SECONDS = 30.0
"""The longest that one step of a download may take: whoever reads a large object slowly is not cut off."""


class ObjectReader(Protocol):
    """An opened object: its facts and its verified bytes."""

    @property
    def info(self) -> ObjectInfo: ...

    @property
    def range(self) -> ByteRange:
        """What `chunks` yields; the whole object unless a range was asked for."""
        ...

    @property
    def checksum(self) -> Checksum | None:
        """Of what `chunks` yields; None where none is known: of ranges that are neither the object nor a part."""
        ...

    def chunks(self) -> AsyncGenerator[Buffer, None]:
        """To be closed by whoever stops early. However long the reader takes to ask, each next piece comes in
        STEP_SECONDS or not at all. Raises Corrupt, Unavailable, DeadlineExceeded.
        """
        ...

    def spans(self) -> AsyncGenerator[list[Buffer], None]:
        """Yields what `chunks` does, with the pieces that came together in one list, which the caller may empty."""
        ...

    def within(self, wanted: ByteRange) -> ObjectReader:
        """Returns a reader of a part of `range`. It reads the same version, and needs no new look at the object."""
        ...


class Objects(Uploads, Protocol):
    """The object API of a region. Every method raises Unavailable, Busy, DeadlineExceeded or OutcomeUnknown besides
    what it names; NotFound codes: objects.no_such_bucket, objects.no_such_key, objects.no_such_upload.
    """

    @property
    def access(self) -> AccessControl:
        """Who may use buckets and objects."""
        ...

    async def create_bucket(
        self,
        caller: Caller,
        bucket: str,
        *,
        policy: Policy = ANY_POLICY,
        compression: int | None = None,
        encryption: Encryption | None = None,
        ownership: Ownership | None = None,
        acl: AclSpec | None = None,
        then: Sequence[Action] = (),
        deadline: float,
    ) -> BucketInfo:
        """`compression`, `encryption` None: the cluster's default. The caller must be allowed `then` on the new bucket.
        Raises AlreadyExists: objects.bucket_owned_by_you / objects.bucket_exists; InvalidArgument.
        """
        ...

    async def set_bucket_at_rest(
        self,
        caller: Caller,
        bucket: str,
        *,
        compression: int | None = None,
        encryption: Encryption | None = None,
        to_default: bool = False,
        options: EncryptionOptions | None = None,
        deadline: float,
    ) -> BucketInfo:
        """For objects stored from the answer on. None leaves what it is; `to_default` gives up the bucket's own
        encryption for the cluster's default. Raises InvalidArgument, NotFound objects.no_such_named_key.
        """
        ...

    async def delete_bucket(self, caller: Caller, bucket: str, *, deadline: float) -> None:
        """Raises Conflict objects.bucket_not_empty."""
        ...

    async def set_versioning(self, caller: Caller, bucket: str, versioning: Versioning, *, deadline: float) -> None:
        """Acknowledged once no write can go by the earlier setting. Raises InvalidArgument for OFF where versions were
        kept; Conflict objects.locked_bucket for SUSPENDED where versions are locked.
        """
        ...

    async def document(self, caller: Caller, bucket: str, kind: str, *, deadline: float) -> bytes:
        """A document that clients keep with the bucket (policy, CORS rules ...); empty where there is none."""
        ...

    async def read_document_time(self, bucket: str, kind: str, *, deadline: float) -> int:
        """Returns when the document was stored, in Unix milliseconds, or 0. There is no access check."""
        ...

    def is_minio_compatible(self, bucket: str) -> bool:
        """Returns whether the bucket follows MinIO where that differs from AWS. The answer may be a moment old."""
        ...

    def known_document(self, bucket: str, kind: str) -> bytes:
        """What this node knows of a document, whoever asks: it may be a moment old."""
        ...

    async def set_document(
        self, caller: Caller, bucket: str, kind: str, document: bytes, *, replaces: bytes | None = None, deadline: float
    ) -> None:
        """Keep the document, or remove it where it is empty. Raises Conflict if `replaces` is not the stored one."""
        ...

    async def destinations(self, caller: Caller, bucket: str, *, deadline: float) -> tuple[Rule, ...]:
        """Returns the rules by which the bucket is replicated to other regions; none where it names none."""
        ...

    async def set_destinations(self, caller: Caller, bucket: str, rules: tuple[Rule, ...], *, deadline: float) -> None:
        """Has this region hold the bucket, and others what the rules choose. With none, a bucket that names no regions
        stays in all. Raises InvalidArgument geo.no_federation, geo.invalid_region.
        """
        ...

    def serving_url(self, bucket: str) -> str:
        """Returns where requests go that this region does not serve; empty unless the bucket redirects them."""
        ...

    def expiry(self, info: ObjectInfo) -> Due | None:
        """When the latest version of an object expires, and by which lifecycle rule; None: it does not."""
        ...

    async def bucket(
        self,
        caller: Caller,
        bucket: str,
        *,
        action: Action | None = Action.LIST_BUCKET,
        key: str | None = None,
        deadline: float,
    ) -> BucketInfo:
        """`action`: what the caller must be allowed, at `key` if one is given; None: nothing."""
        ...

    async def require_writable(self, caller: Caller, bucket: str, prefix: str, *, deadline: float) -> None:
        """Raises PermissionDenied unless the caller may write every key with the prefix."""
        ...

    async def buckets(self, caller: Caller, *, deadline: float) -> tuple[BucketInfo, ...]: ...

    async def put(
        self,
        caller: Caller,
        bucket: str,
        key: str,
        body: Body,
        *,
        headers: ObjectHeaders,
        precondition: Precondition = NO_CONDITION,
        encryption: Encryption | None = None,
        idempotency_key: str = "",
        acl: AclSpec | None = None,
        deadline: float,
    ) -> ObjectInfo:
        """`encryption` None: as the bucket says. `idempotency_key`: where the same user sent the same request with it
        within a day, by whatever node, nothing is stored and the answer is that of then. Raises Conflict
        objects.precondition_failed, objects.idempotency_key_reused (another request had it); NotFound
        objects.no_such_named_key.
        """
        ...

    async def open(
        self,
        caller: Caller,
        bucket: str,
        key: str,
        *,
        wanted: RangeRequest | None = None,
        part_number: int | None = None,
        customer_key: bytes = b"",
        version: str = "",
        deadline: float,
    ) -> ObjectReader:
        """`deadline` is that of opening alone; reading has one for each step (STEP_SECONDS). `version` as ObjectInfo
        names it; empty: the latest.

        Raises InvalidArgument objects.range_not_satisfiable (field size), objects.no_such_part,
        objects.customer_key_needed, objects.customer_key_not_used; PermissionDenied objects.customer_key_wrong;
        NotFound objects.no_such_version, objects.is_delete_marker (fields `version`, `marker`, also where the latest is
        one).
        """
        ...

    async def head(
        self,
        caller: Caller,
        bucket: str,
        key: str,
        *,
        customer_key: bytes = b"",
        version: str = "",
        action: Action = Action.GET_OBJECT,
        deadline: float,
    ) -> ObjectInfo:
        """`action`: what the caller must be allowed; a customer's key is wanted for GET_OBJECT alone. Raises as `open`
        does.
        """
        ...

    async def attributes(
        self,
        caller: Caller,
        bucket: str,
        key: str,
        *,
        customer_key: bytes = b"",
        version: str = "",
        after: int = 0,
        limit: int = 1_000,
        deadline: float,
    ) -> Attributes:
        """With up to `limit` parts behind the first `after`. Raises as `open` does."""
        ...

    async def delete(
        self,
        caller: Caller,
        bucket: str,
        key: str,
        *,
        precondition: Precondition = NO_CONDITION,
        idempotency_key: str = "",
        deadline: float,
    ) -> Deletion:
        """Where versions are kept a delete marker hides them, and none goes. `idempotency_key` as in `put`."""
        ...

    async def delete_seen(
        self,
        caller: Caller,
        bucket: str,
        key: str,
        sighting: Sighting,
        *,
        version: str = "",
        bypass: bool = False,
        deadline: float,
    ) -> Deletion:
        """Delete the object, or the version named, if it is as the client says; what is not there is deleted already.
        Raises Conflict objects.precondition_failed, InvalidArgument objects.null_is_not_fixed; as `delete_version`.
        """
        ...

    async def delete_version(
        self,
        caller: Caller,
        bucket: str,
        key: str,
        version: str,
        *,
        bypass: bool = False,
        expected_stamp: int = 0,
        deadline: float,
    ) -> Deletion:
        """Delete one version for good. `bypass`: also one in governance. Raises PermissionDenied objects.locked."""
        ...

    async def describe(
        self,
        caller: Caller,
        bucket: str,
        key: str,
        change: Callable[[ObjectHeaders], ObjectHeaders],
        *,
        version: str = "",
        action: Action = Action.PUT_OBJECT_TAGGING,
        said: Said = NOTHING_SAID,
        deadline: float,
    ) -> ObjectInfo:
        """Change what is said of an object (tags, access), and not its bytes or date. `change` may be called again when
        somebody else changes it at the same time. `said`: what policies may ask of the request's body. Raises as `head`
        does.
        """
        ...

    async def lock_version(
        self,
        caller: Caller,
        bucket: str,
        key: str,
        *,
        version: str = "",
        retention: Lock | None = None,
        hold: bool | None = None,
        bypass: bool = False,
        deadline: float,
    ) -> ObjectInfo:
        """Lock a version until a time, hold it, or both; None leaves what is. Raises PermissionDenied objects.locked
        where a lock would become weaker, InvalidArgument objects.bucket_without_lock; else as `head` does.
        """
        ...

    async def restore(
        self, caller: Caller, bucket: str, key: str, *, days: int, version: str = "", deadline: float
    ) -> bool:
        """Have a copy on this cluster, for so many days from now, of an object whose class is kept elsewhere. True: it
        is being made; False: there is one already, or the object is here anyway. Raises as `head` does.
        """
        ...

    async def copy(
        self,
        caller: Caller,
        source: CopySource,
        bucket: str,
        key: str,
        *,
        headers: Callable[[ObjectHeaders], ObjectHeaders] = as_copied,
        checksum: ChecksumKind | None = None,
        precondition: Precondition = NO_CONDITION,
        encryption: Encryption | None = None,
        acl: AclSpec | None = None,
        deadline: float,
    ) -> ObjectInfo:
        """`headers` makes the copy's out of the source's; `encryption` as in `put`. Raises Conflict
        objects.precondition_failed.
        """
        ...

    async def list(self, caller: Caller, request: ListRequest, *, deadline: float) -> ListPage: ...

    async def list_versions(self, caller: Caller, request: VersionRequest, *, deadline: float) -> VersionPage:
        """Of a bucket that never kept versions: its objects, each called "null"."""
        ...
