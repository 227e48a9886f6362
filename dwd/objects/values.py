"""Defines the object API's request and response types. Keys are strings of at most 1,024 UTF-8 bytes."""

from collections.abc import Mapping
from dataclasses import field, replace
from enum import Enum

from dwd.base.frozen import fast_dataclass, frozen
from dwd.base.header_format import CONTENT_TYPE_DEFAULT
from dwd.base.policy import Policy
from dwd.base.versions import UNLOCKED, Lock, Origin, Versioning
from dwd.base.writers import UNKNOWN, Writer, read_writer
from dwd.objects.access.facts import NO_FACTS, RequestFacts, Said
from dwd.objects.access.rights import Rights
from dwd.objects.core.edits import UNEDITED, TagHistory
from dwd.objects.encryption import NOT_ENCRYPTED, Encryption, KmsOptions

ANY_POLICY = Policy(profile="")
"""Selects the cluster's default placement policy for a new bucket."""
EVERY_REGION = "*"
"""The replication destination that stands for all other current regions, except witnesses."""
SOURCE_ETAG = "dwd-source-etag"
"""The user metadata key in which an imported or mirrored object keeps the ETag of its source object."""


@fast_dataclass
class Caller:
    """The identity and request context of a caller of the object API."""

    user: str
    """The user name. It is empty for anonymous callers, who get only the public access that policies and ACLs grant."""
    access_key: str
    admin: bool
    """Whether the caller may act on every bucket as its owner."""
    facts: RequestFacts = field(default=NO_FACTS, compare=False, repr=False)
    """The request properties that policy conditions test."""
    rights: Rights | None = field(default=None, repr=False)
    """The rights from the caller's own IAM policies, or None if it has no such policies."""
    session_keys: Said | None = field(default=None, compare=False, repr=False)
    """The values that temporary credentials supply for policy condition keys."""


@frozen
class Precondition:
    """A write condition that the state machine checks atomically. ETags have no quotes, and "*" matches any."""

    if_match: tuple[str, ...] = ()
    if_none_match: tuple[str, ...] = ()
    is_regional: bool = False
    """Whether this region checks it alone. That is safe only for a self-test's condition, which never holds."""


NO_CONDITION = Precondition()


@frozen
class Sighting:
    """The conditions that an object or version must meet to be deleted. None matches anything."""

    etag: str | None = None
    """The expected ETag. An asterisk matches any."""
    size: int | None = None
    modified_unix_seconds: int | None = None

    def matches(self, info: ObjectInfo) -> bool:
        return (
            self.etag in {None, "*", info.etag}
            and self.size in {None, info.size}
            and self.modified_unix_seconds in {None, info.modified_unix_ms // 1_000}
        )


class ReplicationStatus(Enum):
    """A version's cross-region replication status."""

    PENDING = "PENDING"
    COMPLETED = "COMPLETED"
    FAILED = "FAILED"
    """A destination region has rejected the version."""
    REPLICA = "REPLICA"
    """The version was written in another region."""


class ChecksumKind(Enum):
    CRC32 = "CRC32"
    CRC32C = "CRC32C"
    CRC64NVME = "CRC64NVME"
    SHA1 = "SHA1"
    SHA256 = "SHA256"
    SHA512 = "SHA512"
    MD5 = "MD5"
    XXHASH64 = "XXHASH64"
    XXHASH3 = "XXHASH3"
    XXHASH128 = "XXHASH128"


@frozen
class Checksum:
    """A checksum in base64, as S3 shows it. `composite` marks a multipart checksum with a "-N" suffix."""

    kind: ChecksumKind
    value: str
    composite: bool = False


@fast_dataclass
class ObjectHeaders:
    """The metadata that is stored with an object."""

    content_type: str = CONTENT_TYPE_DEFAULT
    system: Mapping[str, str] = field(default_factory=dict)
    """Standard HTTP headers by lower-case name, such as cache-control, content-encoding and expires."""
    user: Mapping[str, str] = field(default_factory=dict)
    """The user metadata, at most 2 KiB in total. Names are in lower case, without the x-amz-meta- prefix."""
    tags: Mapping[str, str] = field(default_factory=dict)
    storage_class: str = ""
    """The object's storage class. An empty string means STANDARD."""
    access: str = ""
    """The encoded owner and ACL. Empty means the bucket's default."""
    lock: Lock | None = None
    """The requested lock, or None for the bucket's default. `ObjectInfo.lock` is the lock in effect."""
    restored_until_ms: int = 0
    """When the restored copy of an archived object expires, or 0 if there is none."""
    kms: KmsOptions | None = None
    origin: Origin | None = None
    writer: Writer = field(default=UNKNOWN, compare=False, repr=False)
    """Who wrote the stored version. A new version records its own caller instead."""


def inherit_headers(source: ObjectHeaders) -> ObjectHeaders:
    """Returns the headers that a copy inherits by default. Metadata that records an import is removed."""
    user = {name: value for name, value in source.user.items() if name != SOURCE_ETAG}
    return replace(
        source,
        user=user,
        storage_class="",
        access="",
        lock=None,
        restored_until_ms=0,
        kms=None,
        origin=None,
        writer=UNKNOWN,
    )


@frozen
class BucketInfo:
    name: str
    owner: str
    policy: Policy
    created_unix_ms: int
    compression: int = 0
    """The zstd compression level, or 0 if objects are not compressed."""
    encryption: Encryption = NOT_ENCRYPTED
    """The default for requests that specify no encryption."""
    versioning: Versioning = Versioning.OFF
    locks: bool = False
    """Whether the bucket has Object Lock enabled."""


@fast_dataclass
class ObjectInfo:
    bucket: str
    key: str
    size: int
    etag: str
    modified_unix_ms: int
    headers: ObjectHeaders
    """The stored metadata. In listings, it has only the storage class and `restored_until_ms`."""
    checksum: Checksum | None
    part_count: int
    """The number of parts, or 0 if the object was not a multipart upload."""
    encryption: Encryption = NOT_ENCRYPTED
    version: str = ""
    """The version id. It is empty in a bucket that was never versioned."""
    lock: Lock = UNLOCKED
    replaced: bool = False
    """Whether the key already had an object. Only `put` sets it."""
    replication: ReplicationStatus | None = None
    """The replication status. `head` and `open` set it if the bucket has an explicit list of regions."""
    tag_history: TagHistory = UNEDITED
    """The edits of the tags. `head` sets it."""


@fast_dataclass
class Deletion:
    """The result of a delete. `existed` says whether there was anything to delete.

    `version` is the id of the deleted version or of the new delete marker.
    """

    existed: bool
    version: str = ""
    marker: bool = False


@fast_dataclass
class VersionInfo:
    """One version of a listing. A delete marker has neither size nor etag."""

    object: ObjectInfo
    marker: bool
    latest: bool
    stored_headers: bytes = field(default=b"", compare=False, repr=False)

    @property
    def writer(self) -> Writer:
        """Who wrote the version. It is decoded on demand, because S3 does not list it."""
        return read_writer(self.stored_headers)


@frozen
class VersionRequest:
    """Requests the versions after (`after_key`, `after_version`), ordered by key and then newest first."""

    bucket: str
    prefix: str = ""
    delimiter: str = ""
    after_key: str = ""
    after_version: str = ""
    limit: int = 1_000


@frozen
class VersionPage:
    versions: tuple[VersionInfo, ...]
    prefixes: tuple[str, ...]
    truncated: bool
    next_key: str
    next_version: str


@frozen
class ListRequest:
    bucket: str
    prefix: str = ""
    delimiter: str = ""
    after: str = ""
    """The position after which the listing starts. Only greater keys and common prefixes are returned."""
    limit: int = 1_000


@frozen
class ListPage:
    """A page of objects and common prefixes, each in UTF-8 byte order.

    If the page is truncated, `next_after` is its greatest key or prefix.
    """

    objects: tuple[ObjectInfo, ...]
    prefixes: tuple[str, ...]
    truncated: bool
    next_after: str


@frozen
class UploadInfo:
    upload_id: str
    bucket: str
    key: str
    initiated_unix_ms: int
    checksum_kind: ChecksumKind | None = None
    checksum_composite: bool = True
    encryption: Encryption = NOT_ENCRYPTED
    owner: str = ""
    """The future object's owner. Only listings of uploads and parts set it."""
    initiator: str = ""
    """The user who started the upload. It is set together with `owner`."""
    storage_class: str = ""
    """The future object's storage class. An empty string means STANDARD."""
    kms: KmsOptions | None = None
    """The SSE-KMS options. Only `create_upload` sets them."""


@frozen
class PartInfo:
    number: int
    size: int
    etag: str
    modified_unix_ms: int
    checksum: Checksum | None
    encryption: Encryption = NOT_ENCRYPTED
    """The upload's encryption. Listings leave it at its default."""
    kms: KmsOptions | None = None


@frozen
class PartFacts:
    """The stored metadata of one part of a completed object. Numbers start at 1."""

    number: int
    size: int
    checksum: Checksum | None


@frozen
class Attributes:
    """An object's metadata and, for a multipart object, one page of its parts."""

    object: ObjectInfo
    parts: tuple[PartFacts, ...]


@frozen
class CompletedPart:
    number: int
    etag: str
    checksum: Checksum | None = None


@frozen
class Claim:
    """The properties that a client expects of a completed upload. Omitted ones are not checked."""

    checksum: Checksum | None = None
    checksum_composite: bool | None = None
    size: int | None = None
    customer_key: bytes = field(default=b"", repr=False)


NO_CLAIM = Claim()


@frozen
class UploadPage:
    uploads: tuple[UploadInfo, ...]
    prefixes: tuple[str, ...]
    truncated: bool
    missing_regions: tuple[str, ...] = ()
    """The regions that did not respond. Their uploads are missing from the page."""


@frozen
class PartPage:
    upload: UploadInfo
    parts: tuple[PartInfo, ...]
    truncated: bool


@frozen
class CopySource:
    bucket: str
    key: str
    precondition: Precondition = Precondition()
    modified_since_unix_ms: int | None = None
    unmodified_since_unix_ms: int | None = None
    customer_key: bytes = field(default=b"", repr=False)
    version: str = ""
