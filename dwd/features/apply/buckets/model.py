"""Defines the fields that describe a bucket in a cluster configuration file."""

from typing import Annotated, Any, ClassVar, Literal, get_args

from pydantic import AfterValidator, BeforeValidator, ConfigDict, Field, PlainSerializer

from dwd.api.admin.kinds.fields import (
    COMMA_SEPARATED,
    Bytes,
    Keyword,
    PolicyDocument,
    in_unit,
)
from dwd.api.admin.kinds.handler import Entry, Secret
from dwd.api.admin.rpc.conflicts import KEEP_DAYS_MAX
from dwd.base.cluster_file.s3_documents import NOT_BOOLEAN, Cors, Lifecycle, Website, parse_object_lock
from dwd.base.replication import Consistency, RpoGuard, Strategy
from dwd.meta.core.control.buckets import COMPRESSION_LEVEL_MAX
from dwd.objects.access.acl import Permission

COMPRESSIONS = ("off", *(f"zstd:{level}" for level in range(1, COMPRESSION_LEVEL_MAX + 1)))
"""The compression names, indexed by level."""
Block = Literal["block_public_acls", "ignore_public_acls", "block_public_policy", "restrict_public_buckets"]
BLOCKS = get_args(Block)


def _format_size(size: int) -> int | str:
    units = (("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10))
    return next((f"{size >> bits}{unit}" for unit, bits in units if not size % (1 << bits)), size)


def _parse_lock(value: object) -> object:
    return parse_object_lock(str(value)) if isinstance(value, str | bool) else value


def _expand_all(value: object) -> object:
    return [] if isinstance(value, str) and value.lower() == "all" else value


def _normalize_regions(names: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(sorted({name.lower() for name in names}))


Count = Annotated[int, Field(ge=0, lt=2**63), NOT_BOOLEAN]
Size = Annotated[Bytes, PlainSerializer(_format_size)]


class BucketQuota(Entry):
    bytes: Size = 0
    objects: Count = 0


class ObjectLock(Entry):
    """Without a mode, objects can be locked but have no default retention."""

    mode: Literal["governance", "compliance"] | None = None
    days: Annotated[Count, in_unit("days")] = 0
    years: Count = 0


class KmsOptions(Entry):
    key_id: str = ""
    """The ARN or alias by which S3 clients know the named key."""
    bucket_key: bool = False
    blocks_customer_keys: bool | None = None


class AclGrant(Entry):
    grantee: str
    """A user, or the URI of one of S3's groups."""
    permission: Permission


class AccessLogging(Entry):
    bucket: Annotated[str, Field(min_length=1)]
    prefix: str = ""
    partitioned: bool = False


class Notification(Entry):
    id: Annotated[str, Field(min_length=1, max_length=255)]
    remote: str
    events: tuple[str, ...]
    prefix: str = ""
    suffix: str = ""
    type: Literal["Queue", "Topic", "CloudFunction"] = "Queue"


class ObjectRules(Entry):
    """The options of `dwctl bucket rules set`."""

    max_size: Size = 0
    types: tuple[str, ...] = ()
    key: str = ""
    plain_keys: bool = False
    json_schema: dict[str, Any] | bool | None = None


class ReplicationRule(Entry):
    region: Keyword
    prefix: str = ""
    tags: dict[str, str] = Field(default={})
    enabled: bool = True
    name: str = ""
    priority: Count = 0


class BucketReplication(Entry):
    regions: Annotated[
        tuple[str, ...], AfterValidator(_normalize_regions), COMMA_SEPARATED, BeforeValidator(_expand_all)
    ] = ()
    """Empty, or the word all, means all regions."""
    rules: Annotated[tuple[ReplicationRule, ...], Field(max_length=1_000)] = ()
    consistency: Consistency = Consistency.LOCAL
    rpo_seconds: Annotated[int, Field(ge=0, lt=2**32), in_unit("seconds")] = 0
    rpo_guard: RpoGuard = RpoGuard.OFF
    read_through: bool = False
    redirect: bool = False
    strategy: Strategy = Strategy.LAST_WRITER
    hook: str = ""
    conflict_keep_days: Annotated[int, Field(ge=1, le=KEEP_DAYS_MAX), in_unit("days")] = 7


class Bucket(Entry):
    """An omitted field keeps its value. Null or --prune removes those from `acl` on."""

    model_config = ConfigDict(coerce_numbers_to_str=True)
    never_reset = (
        *("owner", "owner_grant", "profile", "tier", "criticality", "allow_fallback", "compression", "encryption"),
        *("named_key", "versioning", "object_lock", "ownership", "block_public_access", "replication"),
    )
    always_exported: ClassVar[tuple[str, ...]] = ("criticality", "allow_fallback", "named_key", "replication")
    """An export states these even at their defaults, so that applying it undoes a later change."""

    owner: str | None = None
    """The default is the first administrator."""
    owner_grant: bool = True
    """If false, the owner counts only as the bucket's creator, and needs a policy to use it."""
    profile: Keyword | None = None
    """Such as auto, replica-3 or rs-4-2. A change starts a job that converts the stored data."""
    tier: Keyword = ""
    criticality: Literal["low", "normal", "high", "critical"] = "normal"
    allow_fallback: bool = False
    compression: Keyword | None = None
    """One of off, zstd, or zstd:1 to zstd:19."""
    encryption: bool | None = None
    named_key: str = ""
    versioning: Literal["off", "enabled", "suspended"] = "off"
    object_lock: Annotated[ObjectLock, BeforeValidator(_parse_lock, json_schema_input_type=ObjectLock | str)] | None = (
        None
    )
    """It enables versioning, and cannot be removed."""
    ownership: Literal["BucketOwnerEnforced", "BucketOwnerPreferred", "ObjectWriter", "none"] | None = None
    block_public_access: bool | tuple[Block, ...] | None = None
    """A list turns on only some of the four settings."""
    replication: BucketReplication = BucketReplication()
    acl: tuple[AclGrant, ...] | None = None
    policy: PolicyDocument | None = None
    lifecycle: Lifecycle | None = None
    cors: Cors | None = None
    website: Website | None = None
    tags: dict[str, str] | None = None
    logging: AccessLogging | None = None
    notifications: tuple[Notification, ...] | None = None
    notification_paths: Secret = None
    """The paths of the notifications' webhooks, as lines of ID=/PATH."""
    encryption_options: KmsOptions | None = None
    quota: BucketQuota | None = None
    quota_all_regions: BucketQuota | None = None
    rules: ObjectRules | None = None

    def has_access_block(self, setting: str) -> bool:
        """Returns whether a public access setting, one of `BLOCKS`, is on."""
        value = self.block_public_access
        return setting in value if isinstance(value, tuple) else bool(value)
