"""Values of the object API: requests and answers, no HTTP. Keys are str whose UTF-8 form is at most 1,024 bytes."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import field, replace
from enum import Enum

from dwd.base.frozen import fast_dataclass, frozen
from dwd.base.header_format import CONTENT_TYPE_DEFAULT
from dwd.base.policy import Policy
from dwd.base.versions import UNLOCKED, Lock, Origin, Versioning
from dwd.objects.access.facts import NO_FACTS, RequestFacts, Said
from dwd.objects.access.rights import Rights
from dwd.objects.encryption import NOT_ENCRYPTED, Encryption, KmsOptions

ANY_POLICY = Policy(profile="")
"""Of a bucket whose maker says nothing: the cluster's."""
EVERY_REGION = "*"
"""As a destination of replication: all regions that store objects now."""
SOURCE_ETAG = "dwd-source-etag"
"""User metadata by which imports and mirrors know their copies: the etag of what the object was made from."""


@fast_dataclass
class Caller:
    """Who uses the object API, and what their request says of itself."""

    user: str
    """Empty of one who did not sign: they may do what policies and access control lists allow everybody."""
    access_key: str
    admin: bool
    """May act on every bucket, as its owner does."""
    facts: RequestFacts = field(default=NO_FACTS, compare=False, repr=False)
    """What conditions of policies ask for."""
    rights: Rights | None = field(default=None, repr=False)
    """None if the caller has no policies of its own."""
    session_keys: Said | None = field(default=None, compare=False, repr=False)
    """The condition keys of temporary credentials."""


@frozen
class Precondition:
    """Judged inside the state machine, so it is atomic. Etags without quotes; "*" = any."""

    if_match: tuple[str, ...] = ()
    if_none_match: tuple[str, ...] = ()


NO_CONDITION = Precondition()


@frozen
class Sighting:
    """What an object, or the version named, must be to be deleted. None: whatever it is."""

    etag: str | None = None
    """"*" for any."""
    size: int | None = None
    modified_unix_seconds: int | None = None

    def is_of(self, info: ObjectInfo) -> bool:
        return (
            self.etag in {None, "*", info.etag}
            and self.size in {None, info.size}
            and self.modified_unix_seconds in {None, info.modified_unix_ms // 1_000}
        )


class ReplicationStatus(Enum):
    """How far a version has come on its way to the other regions of its bucket."""

    PENDING = "PENDING"
    COMPLETED = "COMPLETED"
    FAILED = "FAILED"
    """A region has refused it."""
    REPLICA = "REPLICA"
    """It was written in another region."""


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
    """`value` is base64 as S3 shows it; `composite` for multipart "-N" checksums."""

    kind: ChecksumKind
    value: str
    composite: bool = False


@fast_dataclass
class ObjectHeaders:
    """What the client said about an object besides its bytes."""

    content_type: str = CONTENT_TYPE_DEFAULT
    system: Mapping[str, str] = field(default_factory=dict)
    """cache-control, content-disposition, content-encoding, content-language, expires: lower-case names."""
    user: Mapping[str, str] = field(default_factory=dict)
    """x-amz-meta-* without the prefix, lower-case names; at most 2 KiB in all."""
    tags: Mapping[str, str] = field(default_factory=dict)
    storage_class: str = ""
    """Empty: the standard one."""
    access: str = ""
    """Who else may use the object, opaque here; empty: as the bucket says."""
    lock: Lock | None = None
    """Wanted for the new version; None: as the bucket says. What holds now is `ObjectInfo.lock`."""
    restored_until_ms: int = 0
    """Until when an archived object has a copy on this cluster; 0: it has none, or needs none."""
    kms: KmsOptions | None = None
    origin: Origin | None = None


def as_copied(source: ObjectHeaders) -> ObjectHeaders:
    """What a copy takes over from its source unless it is told otherwise. It is no import's copy, whatever the source
    is.
    """
    user = {name: value for name, value in source.user.items() if name != SOURCE_ETAG}
    return replace(
        source, user=user, storage_class="", access="", lock=None, restored_until_ms=0, kms=None, origin=None
    )


@frozen
class BucketInfo:
    name: str
    owner: str
    policy: Policy
    created_unix_ms: int
    compression: int = 0
    """A zstd level; 0: objects are not compressed."""
    encryption: Encryption = NOT_ENCRYPTED
    """Of objects whose request says nothing of it."""
    versioning: Versioning = Versioning.OFF
    locks: bool = False
    """Whether versions of its objects can be locked."""


@fast_dataclass
class ObjectInfo:
    bucket: str
    key: str
    size: int
    etag: str
    modified_unix_ms: int
    headers: ObjectHeaders
    """Listings tell only the storage class and `restored_until_ms`."""
    checksum: Checksum | None
    part_count: int
    """0 unless made by multipart."""
    encryption: Encryption = NOT_ENCRYPTED
    version: str = ""
    """Its name; empty in a bucket that never kept versions."""
    lock: Lock = UNLOCKED
    replaced: bool = False
    """Told by the put that stored it: there was an object of this key."""
    replication: ReplicationStatus | None = None
    """Told by `head` and `open`, where the bucket names its regions."""


@fast_dataclass
class Deletion:
    """`existed`: there was something to delete. `version` is what was deleted, or the delete marker that was made."""

    existed: bool
    version: str = ""
    marker: bool = False


@frozen
class VersionInfo:
    """One version of a listing. A delete marker has neither size nor etag."""

    object: ObjectInfo
    marker: bool
    latest: bool


@frozen
class VersionRequest:
    """Versions behind (after_key, after_version), by key and newest first."""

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
    """Only keys (and common prefixes) greater than this."""
    limit: int = 1_000


@frozen
class ListPage:
    """Objects and common prefixes, each in UTF-8 byte order. `next_after` is the greatest of both when truncated."""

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
    """Of what it becomes; told by listings of uploads and parts only."""
    initiator: str = ""
    """Who began it; told where `owner` is."""
    storage_class: str = ""
    """As in ObjectHeaders."""
    kms: KmsOptions | None = None
    """Set only by the call that begins the upload."""


@frozen
class PartInfo:
    number: int
    size: int
    etag: str
    modified_unix_ms: int
    checksum: Checksum | None
    encryption: Encryption = NOT_ENCRYPTED
    """Of the upload; left at its default in listings."""
    kms: KmsOptions | None = None


@frozen
class PartFacts:
    """What is remembered of a part of an object; they are numbered from 1 on."""

    number: int
    size: int
    checksum: Checksum | None


@frozen
class Attributes:
    """An object, and a page of its parts where it was made of some."""

    object: ObjectInfo
    parts: tuple[PartFacts, ...]


@frozen
class CompletedPart:
    number: int
    etag: str
    checksum: Checksum | None = None


@frozen
class Claim:
    """What a client says of the object that its parts become. What it does not say is not checked."""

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
    """These regions did not answer, so the page lacks their uploads."""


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
