"""Defines immutable types for the table rows of the control group, the Raft group for cluster-wide state."""

from dataclasses import field
from enum import IntEnum

from dwd.base.frozen import frozen
from dwd.base.ids import ClusterId, DeviceId, GroupId, LayoutEpoch, NodeId, Stamp
from dwd.base.policy import Criticality, Policy, Tier
from dwd.base.versions import Versioning

ZERO_STAMP = Stamp(0)


class Liveness(IntEnum):
    UP = 0
    DOWN = 1


class DeviceState(IntEnum):
    ACTIVE = 0
    """Holds data and takes new fragments."""
    FAILED = 1
    """The device has I/O errors or a missing directory, although its node is up. It is never written to."""
    LOST = 2
    """The device is permanently lost. Its data is rebuilt elsewhere."""
    RETIRED = 3
    """The device was emptied on purpose."""
    DRAINING = 4
    """Works, but is being emptied. It serves reads, takes no new fragments and is left out of new layouts."""
    READ_ONLY = 5
    """Its file system rejects writes. It serves reads while its data is moved elsewhere."""


class NodeStanding(IntEnum):
    """A node's administrative state, set by operators. `Liveness` says whether the node responds."""

    ACTIVE = 0
    DRAINING = 1
    """The node's data and voting Raft replicas are moving away, and it gets no new ones. Its gateway keeps serving."""
    DRAINED = 2
    """The node stores nothing that is still needed, and may be removed."""


class BucketState(IntEnum):
    ACTIVE = 0
    DELETING = 1
    """The bucket's shards are being closed to writes and checked for objects. The bucket already rejects writes.

    It may become ACTIVE again.
    """


class Encryption(IntEnum):
    """A bucket's default encryption, for requests that specify none."""

    OFF = 0
    """Blocks are not encrypted. Data that is stored inline in the metadata is always encrypted."""
    ON = 1
    """Each object is encrypted with its own data key, which the bucket's key wraps."""
    NAMED_KEY = 2
    """Each object's data key is wrapped by a cluster key that is selected by name, like a KMS key."""


@frozen
class AtRest:
    """A bucket's compression and encryption settings."""

    compression: int = 0
    """A zstd level; 0 is off."""
    encryption: Encryption = Encryption.OFF
    named_key: str = ""


PLAIN = AtRest()
"""No compression and no encryption."""


class Standing(IntEnum):
    """Whether a user or a credential is enabled."""

    ENABLED = 0
    DISABLED = 1


class Role(IntEnum):
    """An operator's role. `dwd.api.plugins.access` defines which methods each role may call."""

    AUDITOR = 0
    """May read everything except object data, and change nothing."""
    BACKUP = 1
    """May read everything, including object data, and change nothing."""
    OPERATOR = 2
    """Runs the cluster, but cannot manage users, keys, operators or the certificate authority."""
    ADMIN = 3
    """May do everything."""


@frozen
class NodeAddresses:
    """The host:port addresses at which other nodes and clients reach a node's listeners."""

    grpc: str
    s3: str
    admin: str


@frozen
class Domain:
    """The failure domains that a node belongs to, largest first. The node itself is the smallest domain."""

    region: str = ""
    zone: str = ""
    rack: str = ""


@frozen
class NodeRow:
    node: NodeId
    name: str
    addresses: NodeAddresses
    domain: Domain
    sealing_key: bytes
    """The node's public key. The cluster keyring is encrypted with it, so that only this node can read its copy."""
    sealed_keyring: bytes
    liveness: Liveness
    liveness_since: Stamp
    joined: Stamp
    version_newest: int = 1
    """The newest command version that the node's binary supports."""
    standing: NodeStanding = NodeStanding.ACTIVE
    standing_since: Stamp = ZERO_STAMP


@frozen
class RemovedNodeRow:
    """A removed node. Nodes that know this row reject its certificate, and its ID can never rejoin."""

    node: NodeId
    name: str
    removed: Stamp


@frozen
class DeviceRow:
    device: DeviceId
    node: NodeId
    weight: int
    """The placement weight: the capacity in GiB, unless an operator set it."""
    capacity_bytes: int
    state: DeviceState
    state_since: Stamp
    reason: str
    rack: str
    """The device's rack, which overrides the node's if not empty. A disk shelf may be a failure domain of its own."""
    zone: str = ""
    """Overrides the node's zone when not empty."""
    draining: bool = False
    """The device is to be emptied. This is separate from `state`, so that draining resumes after a failure."""


@frozen
class LayoutRow:
    """One version of the map from blocks to devices. The control group does not interpret the bytes in `layout`.

    A layout is kept as long as any block may refer to it. After that it is marked `retired`, and only the newest
    retired layout is kept.
    """

    epoch: LayoutEpoch
    layout: bytes
    applied: Stamp
    retired: bool = False


@frozen
class StagedLayoutRow:
    """A proposed layout that waits for an operator to apply it."""

    epoch: LayoutEpoch
    layout: bytes
    staged: Stamp


@frozen
class BucketRow:
    name: str
    owner: str
    profile: str
    state: BucketState
    epoch: int
    """The log index of the bucket's last change that affects shards. Writes to the bucket carry this number."""
    created: Stamp
    at_rest: AtRest = PLAIN
    sealed_key: bytes = field(default=b"", repr=False)
    """The bucket's encryption key, encrypted with the cluster keyring (dwd.net.keys.data_keys)."""
    tier: Tier = Tier.CLUSTER
    criticality: Criticality = Criticality.NORMAL
    allow_fallback: bool = False
    versioning: Versioning = Versioning.OFF
    object_lock: bytes = b""
    """The object lock configuration, which is opaque here. It is empty if there is none."""
    rules: Stamp = ZERO_STAMP
    """When the bucket's content rules last changed, or 0 if it has none."""

    @property
    def policy(self) -> Policy:
        return Policy(
            profile=self.profile, tier=self.tier, criticality=self.criticality, allow_fallback=self.allow_fallback
        )


@frozen
class UserRow:
    name: str
    admin: bool
    standing: Standing
    created: Stamp


@frozen
class AccessKeyRow:
    access_key: str
    user: str
    sealed_secret: bytes = field(repr=False)
    """The secret key, encrypted with the cluster keyring by whoever created the access key.

    The access key ID is used as the encryption context.
    """
    standing: Standing
    created: Stamp


@frozen
class NamedKeyRow:
    """An encryption key that buckets and requests select by name, like a KMS key."""

    name: str
    standing: Standing
    created: Stamp
    sealed_key: bytes = field(repr=False)
    """The key material, encrypted with the cluster keyring (dwd.net.keys.data_keys)."""


class BoxKind(IntEnum):
    """The kinds of secrets in the control group that the cluster keyring encrypts."""

    AUTHORITY = 0
    ACCESS_KEY = 1
    BUCKET = 2
    NAMED_KEY = 3
    REMOTE = 4
    RECORD = 5


@frozen
class SealedBox:
    """An encrypted secret. `name` identifies its owner within `kind`, and is empty for the certificate authority."""

    kind: BoxKind
    name: str
    box: bytes = field(repr=False)


@frozen
class BoxChange:
    kind: BoxKind
    name: str
    old: bytes = field(repr=False)
    new: bytes = field(repr=False)


@frozen
class SealedRing:
    """The cluster keyring, encrypted so that only `node` can read it."""

    node: NodeId
    box: bytes = field(repr=False)


@frozen
class OperatorRow:
    """A user of the admin service.

    `key` is the SHA-256 of the operator's public key. Until the public key is known, `key` is empty and
    `expires_unix_ms` is 0. `added_by` is who requested the certificate.
    """

    name: str
    role: Role
    key: bytes
    expires_unix_ms: int
    standing: Standing
    created: Stamp
    changed: Stamp
    added_by: str


@frozen
class JoinTokenRow:
    token: str
    """The token's ID. Only a digest of its secret is stored."""
    digest: bytes
    expires_unix_ms: int
    used_by: NodeId | None


@frozen
class ShardRange:
    """The key range of the shard `group`. It runs from `start` (see `shard_key`) up to the next range's start."""

    start: bytes
    group: GroupId


@frozen
class ClusterRow:
    cluster: ClusterId
    name: str
    authority_certificate: bytes
    """The public certificate of the cluster's certificate authority, in PEM format."""
    sealed_authority_key: bytes
    keyring_version: int
    created: Stamp


class AuthorityState(IntEnum):
    """The role of a non-signing certificate authority during a rotation."""

    NEW = 0
    """The authority starts signing once every node trusts it."""
    OLD = 1
    """The authority used to sign, and is removed once none of its certificates is in use."""


@frozen
class AuthorityRow:
    """A trusted certificate authority that does not sign. The signing one is in `ClusterRow`."""

    name: str
    """The authority's name, as assigned by `dwd.net.pki.trust`."""
    certificate: bytes
    """The authority's public certificate, in PEM format."""
    sealed_key: bytes = field(repr=False)
    """The encrypted private key. It is empty for an OLD authority."""
    state: AuthorityState
    since: Stamp


@frozen
class SettingRow:
    name: str
    value: str
    changed: Stamp


def shard_key(bucket: str, key: str) -> bytes:
    """Returns the sort key that maps an object to a shard. Bucket names have no NUL, so buckets never interleave."""
    return bucket.encode() + b"\0" + key.encode()


# API tokens, with their roles and scopes.


class TokenRole(IntEnum):
    """What the bearer of a token may do.

    The first four match the operator roles (`Role`). The others are for applications, and only give access to objects.
    """

    AUDITOR = 0
    BACKUP = 1
    OPERATOR = 2
    ADMIN = 3
    READER = 4
    """Reads objects."""
    WRITER = 5
    """Reads, writes and deletes objects, and makes buckets."""


class ScopeAccess(IntEnum):
    """Narrows what the token's role allows within one scope."""

    READ_WRITE = 0
    READ = 1
    WRITE = 2


@frozen
class TokenScope:
    """A set of objects that a token may access: those in `bucket` whose keys begin with `prefix`."""

    bucket: str
    prefix: str = ""
    access: ScopeAccess = ScopeAccess.READ_WRITE


@frozen
class ApiTokenRow:
    """A REST API token. `token` is its ID. The secret is not stored, only its SHA-256 in `digest`."""

    token: str
    name: str
    """What the token is for, as described by its creator."""
    role: TokenRole
    user: str
    """The user as whom a reader or writer acts; empty for operator roles."""
    scopes: tuple[TokenScope, ...]
    """The buckets and prefixes that the token is limited to. If empty, it has access wherever its user does."""
    digest: bytes = field(repr=False)
    expires_unix_ms: int
    standing: Standing
    created: Stamp
    changed: Stamp
    created_by: str


# External S3 servers and the sources of their credentials.


class KeySource(IntEnum):
    """Where the credentials for a remote come from."""

    STORED = 0
    """The control group stores them, encrypted."""
    ENVIRONMENT = 1
    """The environment variables of each node's daemon."""
    PROFILE = 2
    """A named profile in the AWS credentials or config file on each node."""
    ROLE = 3
    """The role of each node's pod or instance."""


@frozen
class RemoteRow:
    """An external S3 server. `endpoint` is empty for AWS. `authority` is a custom CA certificate (PEM), if needed."""

    name: str
    endpoint: str
    region: str
    virtual_host: bool
    authority: bytes
    source: KeySource
    profile: str
    access_key: str
    """The access key ID. It is empty unless the credentials are stored."""
    sealed_keys: bytes = field(repr=False)
    changed: Stamp
    changed_by: str
