"""Rows of the control group as values."""

from __future__ import annotations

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
    """I/O errors or a missing directory; its node is there. Never written to."""
    LOST = 2
    """Given up: what it held is rebuilt elsewhere."""
    RETIRED = 3
    """Emptied on purpose."""
    DRAINING = 4
    """ACTIVE, and to be emptied: it is read, takes no new fragments and stands in no new layout."""
    READ_ONLY = 5
    """Its file system takes no writes any more: it is read, and what it holds is moved elsewhere."""


class NodeStanding(IntEnum):
    """What an operator wants of a node; whether it answers is its liveness."""

    ACTIVE = 0
    DRAINING = 1
    """Takes nothing new: what it holds, data and votes, moves to others. Its gateway serves on."""
    DRAINED = 2
    """Holds nothing that anybody needs, and may be removed."""


class BucketState(IntEnum):
    ACTIVE = 0
    DELETING = 1
    """Shards are being sealed and checked for emptiness; refuses writes, may become ACTIVE again."""


class Encryption(IntEnum):
    """What a bucket asks of new objects whose request says nothing of it."""

    OFF = 0
    """Blocks as they are; inline bytes are encrypted in any case."""
    ON = 1
    """Under a data key of the object, wrapped by the bucket's."""
    NAMED_KEY = 2
    """Wrapped by a named key of the cluster."""


@frozen
class AtRest:
    """How the objects of a bucket lie on devices."""

    compression: int = 0
    """A zstd level; 0 is off."""
    encryption: Encryption = Encryption.OFF
    named_key: str = ""


PLAIN = AtRest()
"""Blocks as they are."""


class Standing(IntEnum):
    """Of users and access keys."""

    ENABLED = 0
    DISABLED = 1


class Role(IntEnum):
    """What an operator may do; which methods that is stands in `dwd.api.plugins.access`."""

    AUDITOR = 0
    """Reads everything but what objects hold, and changes nothing."""
    BACKUP = 1
    """Reads everything, objects too, and changes nothing."""
    OPERATOR = 2
    """Runs the cluster; has no say over users, keys, operators and the authority."""
    ADMIN = 3
    """Everything."""


@frozen
class NodeAddresses:
    """host:port of each listener as other nodes and clients reach it."""

    grpc: str
    s3: str
    admin: str


@frozen
class Domain:
    """Failure domains, largest first; the node itself is the smallest."""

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
    """The node's public key to which cluster keys are encrypted."""
    sealed_keyring: bytes
    liveness: Liveness
    liveness_since: Stamp
    joined: Stamp
    version_newest: int = 1
    """Of commands, that its binary knows."""
    standing: NodeStanding = NodeStanding.ACTIVE
    standing_since: Stamp = ZERO_STAMP


@frozen
class RemovedNodeRow:
    """A node that was removed: its certificate is refused wherever this is known, its id never joins again."""

    node: NodeId
    name: str
    removed: Stamp


@frozen
class DeviceRow:
    device: DeviceId
    node: NodeId
    weight: int
    """GiB of capacity, or what the operator said."""
    capacity_bytes: int
    state: DeviceState
    state_since: Stamp
    reason: str
    rack: str
    """Overrides the node's rack when not empty (a shelf of disks may be a domain of its own)."""
    zone: str = ""
    """Overrides the node's zone when not empty."""
    draining: bool = False
    """To be emptied, whatever becomes of it meanwhile: a device that fails and returns goes on draining."""


@frozen
class LayoutRow:
    """`layout` is opaque here (dwd.blocks.core). All layouts that some block row may still name are kept, and of those
    that none names (`retired`) the newest.
    """

    epoch: LayoutEpoch
    layout: bytes
    applied: Stamp
    retired: bool = False


@frozen
class StagedLayoutRow:
    """A layout that waits for an operator."""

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
    """Log index of the last change that shards must know; every shard command carries it."""
    created: Stamp
    at_rest: AtRest = PLAIN
    sealed_key: bytes = field(default=b"", repr=False)
    """The bucket's key, encrypted with the cluster keyring (dwd.net.keys.data_keys)."""
    tier: Tier = Tier.CLUSTER
    criticality: Criticality = Criticality.NORMAL
    allow_fallback: bool = False
    versioning: Versioning = Versioning.OFF
    object_lock: bytes = b""
    """Its document of object lock, opaque here; empty while it has none."""
    rules: Stamp = ZERO_STAMP
    """When its document of rules changed last; 0 while it has none."""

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
    """Encrypted with the cluster keyring by whoever created the key; context: the access key id."""
    standing: Standing
    created: Stamp


@frozen
class NamedKeyRow:
    """A key that objects may be encrypted with by name."""

    name: str
    standing: Standing
    created: Stamp
    sealed_key: bytes = field(repr=False)
    """Encrypted with the cluster keyring (dwd.net.keys.data_keys)."""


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
    """`name`: of the access key, bucket, named key, remote or record; empty for the authority's."""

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
    """The keyring in a box that only this node opens."""

    node: NodeId
    box: bytes = field(repr=False)


@frozen
class OperatorRow:
    """Who may call the admin service. `key` is SHA-256 of the public key, empty while it is not known, as
    `expires_unix_ms` is 0 then. `added_by` is who asked for the certificate.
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
    """The token's id; the secret half is only in the operator's hands, as a digest here."""
    digest: bytes
    expires_unix_ms: int
    used_by: NodeId | None


@frozen
class ShardRange:
    """`group` owns keys from `start` (see `shard_key`) up to the next range's start."""

    start: bytes
    group: GroupId


@frozen
class ClusterRow:
    cluster: ClusterId
    name: str
    authority_certificate: bytes
    """PEM of the cluster's certificate authority; public."""
    sealed_authority_key: bytes
    keyring_version: int
    created: Stamp


class AuthorityState(IntEnum):
    """What an authority beside the one that signs is there for."""

    NEW = 0
    """It signs once every node trusts it."""
    OLD = 1
    """It signed before; it goes once no certificate of it is in use."""


@frozen
class AuthorityRow:
    """An authority that is trusted beside the one that signs (which stands in the row of the cluster)."""

    name: str
    """The name that `dwd.net.pki.trust` gives it."""
    certificate: bytes
    """PEM; public."""
    sealed_key: bytes = field(repr=False)
    """Empty of an old one."""
    state: AuthorityState
    since: Stamp


@frozen
class SettingRow:
    name: str
    value: str
    changed: Stamp


def shard_key(bucket: str, key: str) -> bytes:
    """Where (bucket, key) lies in the order of shards: bucket names hold no NUL, so buckets never interleave."""
    return bucket.encode() + b"\0" + key.encode()


# API tokens as values: what a token may do, and where.


class TokenRole(IntEnum):
    """What the bearer of a token may do. The first four are those of operators (`dwd.meta.core.control.rows.Role`),
    the others are for applications: they reach objects, and nothing else.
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
    """What a scope allows, of what the role of its token allows."""

    READ_WRITE = 0
    READ = 1
    WRITE = 2


@frozen
class TokenScope:
    """The keys of one bucket that begin with `prefix`."""

    bucket: str
    prefix: str = ""
    access: ScopeAccess = ScopeAccess.READ_WRITE


@frozen
class ApiTokenRow:
    """A token of the REST API. `token` is its id; the secret is in the bearer's hands only, `digest` its SHA-256."""

    token: str
    name: str
    """What it is for, in its maker's words."""
    role: TokenRole
    user: str
    """The user as whom a reader or writer acts; empty of operators' tokens."""
    scopes: tuple[TokenScope, ...]
    """None: wherever the user may act."""
    digest: bytes = field(repr=False)
    expires_unix_ms: int
    standing: Standing
    created: Stamp
    changed: Stamp
    created_by: str


# Other S3 servers as the control group knows them, and where the keys for them come from.


class KeySource(IntEnum):
    """Who has the keys that requests to a remote are signed with."""

    STORED = 0
    """The control group stores them, encrypted."""
    ENVIRONMENT = 1
    """The environment of each node's daemon."""
    PROFILE = 2
    """A profile in the AWS files of each node."""


@frozen
class RemoteRow:
    """`endpoint` is empty for AWS. `authority` (PEM) signed the server's certificate, where the system's do not do."""

    name: str
    endpoint: str
    region: str
    virtual_host: bool
    authority: bytes
    source: KeySource
    profile: str
    access_key: str
    """The half that is no secret; empty unless the keys are stored."""
    sealed_keys: bytes = field(repr=False)
    changed: Stamp
    changed_by: str
