"""Defines the object API that gateways call, as typed requests and responses without HTTP.

`deadline` is in seconds of the monotonic clock everywhere. Keys are str whose UTF-8 form is at most 1,024 bytes.
"""

from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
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
    inherit_headers,
)
from dwd.runtime.files import Buffer

STEP_SECONDS = 30.0
"""The timeout of each fetch in a download. There is no overall timeout, so slow clients can read large objects."""


class ObjectReader(Protocol):
    """An opened object, with its metadata and verified data."""

    @property
    def info(self) -> ObjectInfo: ...

    @property
    def range(self) -> ByteRange:
        """The byte range that `chunks` yields, by default the whole object."""
        ...

    @property
    def checksum(self) -> Checksum | None:
        """The checksum of `range`, or None if unknown. Only whole objects and parts have one."""
        ...

    def chunks(self) -> AsyncGenerator[Buffer]:
        """Yields the data, each chunk within STEP_SECONDS of being requested.

        A caller that stops early must close the generator. Raises Corrupt, Unavailable or DeadlineExceeded.
        """
        ...

    def spans(self) -> AsyncGenerator[list[Buffer]]:
        """Yields the same data as `chunks`, in one list per fetch. The caller may empty each list."""
        ...

    def within(self, wanted: ByteRange) -> ObjectReader:
        """Returns a reader for a subrange of the same version, without another object lookup."""
        ...


class Objects(Uploads, Protocol):
    """The object API of a region. Any method may raise Unavailable, Busy, DeadlineExceeded or OutcomeUnknown.

    NotFound has the codes objects.no_such_bucket, objects.no_such_key and objects.no_such_upload.
    """

    @property
    def access(self) -> AccessControl:
        """The access control API for buckets and objects."""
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
        documents: Mapping[str, bytes] = frozendict(),
        deadline: float,
    ) -> BucketInfo:
        """Creates a bucket. The caller also needs permission for each action in `then` on the new bucket.

        `compression` and `encryption` default to the cluster's settings. The bucket gets `documents` in their order,
        and `then` must include the actions that store them. Raises InvalidArgument, and AlreadyExists
        objects.bucket_owned_by_you or objects.bucket_exists.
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
        """Sets the compression and encryption of future objects. None leaves a setting unchanged.

        `to_default` restores the cluster's default encryption. Raises InvalidArgument, and NotFound
        objects.no_such_named_key.
        """
        ...

    async def delete_bucket(self, caller: Caller, bucket: str, *, deadline: float) -> None:
        """Deletes an empty bucket. Raises Conflict objects.bucket_not_empty."""
        ...

    async def set_versioning(self, caller: Caller, bucket: str, versioning: Versioning, *, deadline: float) -> None:
        """Changes the versioning state, and returns once no write can use the old one.

        Raises InvalidArgument for OFF, and Conflict objects.locked_bucket for SUSPENDED under Object Lock.
        """
        ...

    async def document(self, caller: Caller, bucket: str, kind: str, *, deadline: float) -> bytes:
        """Returns a bucket configuration document, such as its CORS rules. It is empty if unset."""
        ...

    async def read_document_time(self, bucket: str, kind: str, *, deadline: float) -> int:
        """Returns when the document was stored, in Unix milliseconds, or 0. There is no access check."""
        ...

    def is_minio_compatible(self, bucket: str) -> bool:
        """Returns whether the bucket follows MinIO where MinIO and AWS differ. The result may be slightly stale."""
        ...

    def stands_in_for_minio(self) -> bool:
        """Returns whether the whole store follows MinIO, also in the meaning of policies."""
        return False

    def known_document(self, bucket: str, kind: str) -> bytes:
        """Returns this node's possibly stale copy of a bucket configuration document, without an access check."""
        ...

    async def set_document(
        self, caller: Caller, bucket: str, kind: str, document: bytes, *, replaces: bytes | None = None, deadline: float
    ) -> None:
        """Stores a bucket configuration document. An empty document removes the setting.

        Raises Conflict if `replaces` is given and differs from the stored document.
        """
        ...

    async def destinations(self, caller: Caller, bucket: str, *, deadline: float) -> tuple[Rule, ...]:
        """Returns the bucket's cross-region replication rules, if it has any."""
        ...

    async def set_destinations(
        self, caller: Caller, bucket: str, rules: tuple[Rule, ...], *, keep_copies: bool = True, deadline: float
    ) -> None:
        """Sets the rules that replicate objects to other regions. This region keeps the whole bucket.

        With `keep_copies`, as in AWS, a region that is no longer a destination keeps the copies that it has.
        If the bucket has no region restriction, empty `rules` leave it stored in all regions.
        Raises InvalidArgument geo.no_federation or geo.invalid_region.
        """
        ...

    def serving_url(self, bucket: str) -> str:
        """Returns the redirect URL for requests that this region does not serve, or an empty string."""
        ...

    def expiry(self, info: ObjectInfo) -> Due | None:
        """Returns when and by which lifecycle rule the latest version expires, or None."""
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
        """Returns the bucket's metadata if the caller is allowed `action`, on `key` if given.

        An `action` of None skips the access check.
        """
        ...

    async def require_writable(self, caller: Caller, bucket: str, prefix: str, *, deadline: float) -> None:
        """Raises PermissionDenied unless the caller may write every key with the prefix."""
        ...

    async def buckets(self, caller: Caller, *, deadline: float) -> tuple[BucketInfo, ...]: ...

    async def list_bucket_page(
        self, caller: Caller, *, deadline: float, after: str = "", prefix: str = "", limit: int = 0
    ) -> tuple[BucketInfo, ...]: ...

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
        """Stores an object. `encryption` defaults to the bucket's setting.

        If the user repeats a request with its `idempotency_key` within a day, any node returns the original response
        and stores nothing. Raises Conflict objects.precondition_failed, Conflict objects.idempotency_key_reused (by a
        different request) and NotFound objects.no_such_named_key.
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
        """Opens `version`, or the latest. `deadline` covers only opening; each read step gets STEP_SECONDS.

        Raises InvalidArgument objects.range_not_satisfiable (field `size`), objects.no_such_part,
        objects.customer_key_needed or objects.customer_key_not_used. Raises PermissionDenied
        objects.customer_key_wrong, and NotFound objects.no_such_version or objects.is_delete_marker. If the version
        is a delete marker, the error has the fields `version` and `marker`, even if no version was specified.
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
        """Returns the metadata if `action` is allowed. Only GET_OBJECT needs the SSE-C key. Raises as `open` does."""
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
        """Returns the attributes and up to `limit` parts, skipping the first `after`. Raises as `open` does."""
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
        """Deletes the object, or adds a delete marker if versioned. See `put` for `idempotency_key`."""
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
        """Deletes the object or version if it meets the preconditions in `sighting`. Succeeds if it does not exist.

        Raises Conflict objects.precondition_failed, InvalidArgument objects.null_is_not_fixed and the errors of
        `delete_version`.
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
        """Permanently deletes one version. `bypass` overrides governance retention.

        Raises PermissionDenied objects.locked.
        """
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
        """Updates an object's headers, such as tags or the ACL, but not its data or modification time.

        `change` may be called again after a concurrent update. `said` holds policy condition values from the request
        body. Raises as `head` does.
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
        """Sets a version's retention, legal hold or both. None leaves a setting unchanged.

        Raises PermissionDenied objects.locked if the lock would weaken, InvalidArgument objects.bucket_without_lock,
        and the errors of `head`.
        """
        ...

    async def restore(
        self, caller: Caller, bucket: str, key: str, *, days: int, version: str = "", deadline: float
    ) -> bool:
        """Keeps a local copy of an object from a remote tier for `days` days from now.

        Returns True if the copy is being made, and False if the data is already local. Raises as `head` does.
        """
        ...

    async def copy(
        self,
        caller: Caller,
        source: CopySource,
        bucket: str,
        key: str,
        *,
        headers: Callable[[ObjectHeaders], ObjectHeaders] = inherit_headers,
        checksum: ChecksumKind | None = None,
        precondition: Precondition = NO_CONDITION,
        encryption: Encryption | None = None,
        acl: AclSpec | None = None,
        deadline: float,
    ) -> ObjectInfo:
        """Copies an object. `headers` derives the copy's headers from the source's.

        See `put` for `encryption`. Raises Conflict objects.precondition_failed.
        """
        ...

    async def list(self, caller: Caller, request: ListRequest, *, deadline: float) -> ListPage: ...

    async def list_versions(self, caller: Caller, request: VersionRequest, *, deadline: float) -> VersionPage:
        """Returns one page of versions. In a bucket that was never versioned, every version id is "null"."""
        ...
