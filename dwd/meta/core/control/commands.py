"""Commands of the control group. Each is judged in full before its first write; a refusal is committed and
remembered like any other result. Repeating one that already took effect changes nothing and succeeds, where that
can be told apart from a different request.
"""

from __future__ import annotations

from dataclasses import field
from enum import IntEnum

from dwd.base.frozen import frozen
from dwd.base.ids import ClusterId, DeviceId, GroupId, JobId, LayoutEpoch, NodeId, ShardEpoch
from dwd.base.policy import Criticality, Tier
from dwd.meta.core.control.events.commands import RecordEvent
from dwd.meta.core.control.iam.entities import IamEdit
from dwd.meta.core.control.job_rows import JobArgument, JobPlan, JobState, JobWish
from dwd.meta.core.control.records.commands import SetRecord, SetRecords
from dwd.meta.core.control.replication.commands import FederationCommand
from dwd.meta.core.control.rows import (
    PLAIN,
    AtRest,
    BoxChange,
    DeviceState,
    Domain,
    KeySource,
    Liveness,
    NodeAddresses,
    NodeStanding,
    Role,
    SealedRing,
    ShardRange,
    Standing,
    TokenRole,
    TokenScope,
)
from dwd.meta.core.control.settings.commands import ChangeSettings
from dwd.meta.core.control.slo_counters.commands import AddTallies


@frozen
class InitialiseCluster:
    """The first command of a cluster's life. Same cluster id again: nothing happens. Refused: AlreadyExists."""

    cluster: ClusterId
    name: str
    authority_certificate: bytes
    sealed_authority_key: bytes = field(repr=False)
    keyring_version: int
    shards: tuple[ShardRange, ...]


@frozen
class AddNode:
    """Admit a node. The same node with the same name again updates it. Refused: AlreadyExists (name taken),
    PermissionDenied meta.node_removed (a removed node comes back only as a newcomer, with another id).
    """

    node: NodeId
    name: str
    addresses: NodeAddresses
    domain: Domain
    sealing_key: bytes
    sealed_keyring: bytes
    keyring_version: int = 0
    """The active one of the encrypted ring. Refused: Busy meta.keyring_stale unless it is the present one."""


@frozen
class UpdateNode:
    """What a node says of itself at start. `version_newest` 0 (of a node that says nothing of it): the oldest.
    Refused: NotFound.
    """

    node: NodeId
    addresses: NodeAddresses
    domain: Domain
    version_newest: int = 1


@frozen
class RemoveNode:
    """Its rows go, its id is remembered as removed. Refused: SafetyRefused while it has devices that are not LOST or
    RETIRED, or while it is ACTIVE. Receipt.existed.
    """

    node: NodeId


@frozen
class SetNodeLiveness:
    """A transition, not a heartbeat. Refused: NotFound."""

    node: NodeId
    liveness: Liveness


@frozen
class SetNodeStanding:
    """ACTIVE -> DRAINING -> DRAINED, and back to ACTIVE from both. Refused: NotFound; Conflict meta.node_not_draining
    (DRAINED of one that is ACTIVE); SafetyRefused meta.last_active_node.
    """

    node: NodeId
    standing: NodeStanding


@frozen
class AddDevice:
    """The same device on the same node again updates weight, capacity, rack and zone. Refused: NotFound (node),
    Conflict.
    """

    device: DeviceId
    node: NodeId
    weight: int
    capacity_bytes: int
    rack: str = ""
    zone: str = ""


@frozen
class SetDeviceState:
    """What a device is able to do. Refused: NotFound; Conflict meta.device_gone (only ReturnDevice ends LOST and
    RETIRED); InvalidArgument: DRAINING is requested separately (SetDeviceDraining).
    """

    device: DeviceId
    state: DeviceState
    reason: str = ""


@frozen
class SetDeviceDraining:
    """What an operator wants of a device; it holds until it is taken back. Refused: NotFound; Conflict
    meta.device_gone.
    """

    device: DeviceId
    draining: bool


RETURN_DEVICE_VERSION = 20


@frozen
class ReturnDevice:
    """Makes a device active on the node where its disk was found. With `even_retired`, a retired device returns too,
    and is then draining.

    Refused: NotFound; Conflict meta.device_elsewhere (it works on another node); Conflict meta.device_gone (it is
    retired, or this node is leaving).
    """

    device: DeviceId
    node: NodeId
    even_retired: bool = False


@frozen
class StageLayout:
    """A layout to be looked at before it is applied; takes the place of another one that is staged. Compare-and-swap
    on `epoch` as ApplyLayout. Refused: Conflict meta.layout_epoch.
    """

    epoch: LayoutEpoch
    layout: bytes


@frozen
class DropStagedLayout:
    """Receipt.existed."""


@frozen
class ApplyLayout:
    """Compare-and-swap: `epoch` must be one more than the newest, and with a `staged_hash` the SHA-256 of what is
    staged must be it: that is applied then, and `layout` is empty. Whatever was staged is staged no more.
    Refused: Conflict meta.layout_epoch / meta.layout_staged, Busy.
    """

    epoch: LayoutEpoch
    layout: bytes
    staged_hash: bytes = b""


@frozen
class RetireLayouts:
    """Layouts below `below` hold no data any more: every shard is fenced and reports no block of them. The newest
    is never retired; of the retired ones the newest is kept, to go back to. Receipt.count.
    """

    below: LayoutEpoch


@frozen
class CreateBucket:
    """Refused: AlreadyExists objects.bucket_owned_by_you / objects.bucket_exists, NotFound (owner), Busy."""

    name: str
    owner: str
    profile: str
    at_rest: AtRest = PLAIN
    sealed_key: bytes = field(default=b"", repr=False)
    tier: Tier = Tier.CLUSTER
    criticality: Criticality = Criticality.NORMAL
    allow_fallback: bool = False


@frozen
class SetBucketAtRest:
    """Of objects stored from now on, under a new epoch (Receipt.count) that the shards are to be told; nothing happens
    where it is so already. Refused: NotFound; Conflict meta.bucket_changed (`epoch`, if given, is not the present one,
    or the bucket is being deleted); NotFound objects.no_such_named_key.
    """

    name: str
    at_rest: AtRest
    epoch: int = 0


@frozen
class SetBucketPolicy:
    """How the bucket's data is stored from now on, under a new epoch (Receipt.count), which the shards must be told
    (UnsealBucket). What it is already changes nothing and gives the present epoch. Refused: NotFound; Busy
    meta.bucket_sealed; Conflict meta.bucket_changed unless the bucket is at `expected_epoch`, if given.
    """

    name: str
    profile: str
    tier: Tier = Tier.CLUSTER
    criticality: Criticality = Criticality.NORMAL
    allow_fallback: bool = False
    expected_epoch: int = 0


@frozen
class BeginDeleteBucket:
    """State DELETING under a new epoch, which the shards are to be sealed with. Repeatable: a bucket that is DELETING
    keeps its epoch. Receipt.count: the epoch. Refused: NotFound; Conflict unless DELETING under `epoch`, if given.
    """

    name: str
    epoch: int = 0
    """To go on with a deletion that somebody else began; 0: whatever the bucket is."""


@frozen
class CancelDeleteBucket:
    """Back to ACTIVE under a new epoch (Receipt.count), which the shards must be told. Refused: NotFound, Conflict."""

    name: str
    epoch: int


@frozen
class FinishDeleteBucket:
    """Remove a bucket that is DELETING under `epoch`. Repeatable. Refused: Conflict."""

    name: str
    epoch: int


@frozen
class CreateUser:
    """Refused: AlreadyExists meta.user_exists."""

    name: str
    admin: bool = False


@frozen
class SetUserState:
    """Refused: NotFound."""

    name: str
    standing: Standing


@frozen
class DeleteUser:
    """With its access keys. Refused: NotFound; Conflict meta.user_owns_buckets."""

    name: str


@frozen
class CreateAccessKey:
    """Refused: NotFound (user); AlreadyExists; Busy (more than a user may have)."""

    access_key: str
    user: str
    sealed_secret: bytes = field(repr=False)


@frozen
class SetAccessKeyState:
    """Refused: NotFound."""

    access_key: str
    standing: Standing


@frozen
class ChangeIam:
    """Creates the key and makes the edits in their order, all or nothing. So a key never exists without its limits.

    Refused: NotFound iam.not_found; AlreadyExists iam.exists; Conflict iam.in_use; Busy iam.limit; as CreateAccessKey.
    """

    edits: tuple[IamEdit, ...]
    key: CreateAccessKey | None = None


@frozen
class DeleteAccessKey:
    """Receipt.existed."""

    access_key: str


@frozen
class CreateJoinToken:
    """`digest` is SHA-256 of the token's secret half. Expired tokens are swept by the same command. Refused: Busy."""

    token: str
    digest: bytes
    expires_unix_ms: int


@frozen
class UseJoinToken:
    """Consume a token for one node; the same node may use it again. Refused: PermissionDenied
    meta.token_unknown / meta.token_expired / meta.token_used.
    """

    token: str
    node: NodeId


@frozen
class SetSetting:
    """Keeps a text without history: what operators set goes by `ChangeSettings`. An empty value removes it.
    Refused: Busy (too many); Conflict meta.setting_changed.
    """

    name: str
    value: str
    expected: str | None = None
    """Compare-and-swap: the value it must have now, empty for not set. None: whatever it has."""


@frozen
class SetShardMap:
    """Compare-and-swap: `epoch` must be one more than the present one. Refused: Conflict meta.shard_epoch."""

    epoch: ShardEpoch
    ranges: tuple[ShardRange, ...]


# Commands that keep documents of buckets.


@frozen
class SetBucketDocument:
    """Keep a document of the bucket, in place of the one of that kind; empty: remove it. `fenced`: objects depend on
    it, so the bucket gets a new epoch (Receipt.count), which the shards must be told. What it is already changes
    nothing.
    Receipt.existed: there was one. Refused: NotFound; Busy meta.bucket_sealed; InvalidArgument meta.blob_length.
    """

    bucket: str
    kind: str
    document: bytes
    fenced: bool = False
    replaces: bytes | None = None
    """Unless the present document is this one, the command is refused: Conflict meta.document_changed. Daemons before
    version 17 do not know the field, so it is set only from then on.
    """


DocumentCommand = SetBucketDocument


# Commands about how much buckets and users may store.

REPLACES_VERSION = 19


class Holder(IntEnum):
    """The owner of a quota."""

    BUCKET = 0
    USER = 1
    """Of all buckets that the user owns, together."""


@frozen
class Quota:
    """The most that may be stored, counting all versions. 0 means no limit."""

    bytes: int = 0
    objects: int = 0


NO_QUOTA = Quota()


@frozen
class SetQuota:
    """Receipt.existed: there was one. Refused: NotFound; InvalidArgument."""

    holder: Holder
    name: str
    quota: Quota
    all_regions: bool = False
    """It is the quota of the federation, which holds beside that of this region."""
    replaces: Quota | None = None
    """Unless this is the present quota: Conflict meta.quota_changed. It is set from REPLACES_VERSION on."""


QuotaCommand = SetQuota


# Commands about named keys and the rotation of the cluster's keyring.


@frozen
class CreateNamedKey:
    """Refused: AlreadyExists; Busy (too many; meta.keyring_stale)."""

    name: str
    sealed_key: bytes = field(repr=False)


@frozen
class SetNamedKeyState:
    """Refused: NotFound."""

    name: str
    standing: Standing


@frozen
class RotateKeyring:
    """A new version of the cluster's keys: every node's copy of the ring at once, compare-and-swap. Boxes encrypted
    with an older version are refused from here on. Refused: Conflict meta.keyring_changed (`version` is not one more
    than the present one, or `rings` does not name the nodes there are).
    """

    version: int
    rings: tuple[SealedRing, ...] = field(repr=False)


@frozen
class RewrapBoxes:
    """Put boxes of the present version in the place of older ones that hold the same. What changed meanwhile, or is
    gone, is left alone. Receipt.count: how many were. Refused: Busy meta.keyring_stale.
    """

    boxes: tuple[BoxChange, ...] = field(repr=False)


@frozen
class RetireKeys:
    """Every node's ring without the versions before `version`, the present one. Refused: Conflict meta.keyring_in_use
    while a box names one of them, meta.keyring_changed as RotateKeyring.
    """

    version: int
    rings: tuple[SealedRing, ...] = field(repr=False)


KeyCommand = CreateNamedKey | SetNamedKeyState | RotateKeyring | RewrapBoxes | RetireKeys


# Commands about the cluster's certificate authorities. They need control group version AUTHORITIES_VERSION.

AUTHORITIES_VERSION = 2
"""The first control group version with these commands. An older binary must never receive them."""


@frozen
class StageAuthority:
    """Everybody trusts it from here on, beside the one that signs. Staged already: nothing happens. Refused: Conflict
    meta.authority_staged (another one is); Busy (too many, meta.keyring_stale).
    """

    name: str
    certificate: bytes
    sealed_key: bytes = field(repr=False)


@frozen
class SwitchAuthority:
    """The staged authority `name` signs from here on, and `old`, which did, is only trusted. `nodes` trust the new one:
    they must be all there are. Done already: nothing happens. Refused: NotFound; Conflict meta.authority_changed.
    """

    name: str
    old: str
    nodes: tuple[NodeId, ...]


@frozen
class DropAuthority:
    """Nobody trusts it any more: one that signed before, or one that was staged. `nodes` have certificates of another:
    they must be all there are. Not there: nothing happens. Refused: Conflict meta.authority_changed.
    """

    name: str
    nodes: tuple[NodeId, ...]


AuthorityCommand = StageAuthority | SwitchAuthority | DropAuthority


# Commands about operators: who may call the admin service, and as what. All need version 4 of the control group.


@frozen
class AddOperator:
    """Admit an operator by `key`, SHA-256 of its public key. The same name, role and key again renews it
    (Receipt.existed); a revoked name may come back with another key. `replace`: also a name that is in force, whose
    former key is out of force from then on.

    Refused: AlreadyExists meta.operator_exists; Conflict meta.operator_key_revoked; Busy (too many); SafetyRefused
    meta.last_admin (a replacement that leaves none).
    """

    name: str
    role: Role
    key: bytes
    expires_unix_ms: int
    added_by: str
    replace: bool = False


@frozen
class RenewOperator:
    """A new certificate for the same key. Refused: NotFound; PermissionDenied meta.operator_revoked / meta.operator_key
    (the name goes by another key now).
    """

    name: str
    key: bytes
    expires_unix_ms: int


@frozen
class RevokeOperator:
    """Its certificates are refused from then on, wherever this is known. Receipt.existed: they were already. Refused:
    NotFound; SafetyRefused meta.last_admin.
    """

    name: str


OperatorCommand = AddOperator | RenewOperator | RevokeOperator


# Commands about API tokens. All need a control that has them (dwd.meta.core.control.api_tokens).


@frozen
class CreateApiToken:
    """Refused: InvalidArgument; AlreadyExists meta.api_token_exists; NotFound meta.no_such_user; Busy (too many)."""

    token: str
    name: str
    role: TokenRole
    user: str
    scopes: tuple[TokenScope, ...]
    digest: bytes = field(repr=False)
    expires_unix_ms: int
    created_by: str


@frozen
class RevokeApiToken:
    """The token is refused from then on, wherever this is known. Receipt.existed: it was already. Refused: NotFound."""

    token: str


ApiTokenCommand = CreateApiToken | RevokeApiToken


# Commands about other S3 servers.


@frozen
class SetRemote:
    """Adds or updates a remote: jobs that use it go on with the new keys. Receipt.existed. Refused: Busy (too
    many; meta.keyring_stale), InvalidArgument.
    """

    name: str
    endpoint: str
    region: str
    virtual_host: bool
    authority: bytes
    source: KeySource
    profile: str
    access_key: str
    sealed_keys: bytes = field(repr=False)
    changed_by: str


@frozen
class RemoveRemote:
    """Forget a remote and its keys. Refused: NotFound; Conflict meta.remote_in_use while a live job names it."""

    name: str


RemoteCommand = SetRemote | RemoveRemote


# Splits and merges in the control group, from version 15 on. A resharding is named by its first child's group id.

SHARD_BUSY = "shard.busy"


@frozen
class BeginResharding:
    """Reserves one shard to be cut at `cut`, or two neighbours to be joined, and group ids for the children.

    Repeatable for one job. Receipt.count names the resharding. Refused: Conflict SHARD_BUSY, NotFound shard.unknown,
    InvalidArgument.
    """

    job: JobId
    parents: tuple[GroupId, ...]
    cut: bytes = b""
    voters: tuple[NodeId, ...]


@frozen
class NoteResharding:
    """Says that a voter is ready for the parents to close, or with `born` that it runs the children."""

    resharding: int
    node: NodeId
    born: bool = False


@frozen
class PublishResharding:
    """Puts the children in their parents' place in the map. Each has committed under a leader of its own."""

    resharding: int


@frozen
class EndResharding:
    """Forgets a resharding that is published, or that its first parent has called off."""

    resharding: int


MapCommand = BeginResharding | NoteResharding | PublishResharding | EndResharding


# Commands of the control group about jobs. Every one but CreateJob and AskJob names the lease it is sent under.


@frozen
class CreateJob:
    """Receipt.count: the job's id; Receipt.existed: a live job of this kind with these arguments, which stays as it
    is. The oldest jobs that are over are forgotten. Refused: InvalidArgument (bounds; job.plan_hash), Busy job.live.
    """

    kind: str
    arguments: tuple[JobArgument, ...]
    plan: JobPlan
    plan_hash: str
    asked_by: str


@frozen
class LeaseJob:
    """`node` runs the job for `lease_ms` from this entry's stamp on; a lease that expired, or whose node is DOWN, is
    taken over. Receipt.count: the lease's epoch.
    Refused: NotFound; Conflict job.leased (another holds it), job.not_leasable (paused or over).
    """

    job: JobId
    node: NodeId
    lease_ms: int


@frozen
class ReportJob:
    """Reports a step's progress and renews the lease. `lease_ms` 0 gives the job back. A job never returns to an
    earlier step. Refused: Conflict job.fenced, InvalidArgument.
    """

    job: JobId
    epoch: int
    step: int
    done: int
    total: int
    blocker: str
    cursor: bytes
    lease_ms: int


@frozen
class FinishJob:
    """`state` DONE, or FAILED with its error, or CANCELLED once undone. Refused: Conflict job.fenced."""

    job: JobId
    epoch: int
    state: JobState
    result: str = ""
    error_code: str = ""
    error: str = ""


@frozen
class AskJob:
    """An operator's request. It takes the lease away: the runner notices, and nothing it still sends takes effect.
    Repeating it changes nothing. Refused: NotFound; Conflict job.over, job.cancelling.
    """

    job: JobId
    wish: JobWish


JobCommand = CreateJob | LeaseJob | ReportJob | FinishJob | AskJob


# The unions of all the above.

UserCommand = (
    CreateUser
    | SetUserState
    | DeleteUser
    | CreateAccessKey
    | SetAccessKeyState
    | DeleteAccessKey
    | CreateJoinToken
    | UseJoinToken
)
ClusterCommand = (
    InitialiseCluster
    | AddNode
    | UpdateNode
    | RemoveNode
    | SetNodeLiveness
    | SetNodeStanding
    | AddDevice
    | SetDeviceState
    | SetDeviceDraining
    | ReturnDevice
    | StageLayout
    | DropStagedLayout
    | ApplyLayout
    | RetireLayouts
    | CreateBucket
    | SetBucketAtRest
    | BeginDeleteBucket
    | CancelDeleteBucket
    | FinishDeleteBucket
    | SetBucketPolicy
    | DocumentCommand
    | QuotaCommand
    | UserCommand
    | KeyCommand
    | AuthorityCommand
    | OperatorCommand
    | ApiTokenCommand
    | SetRecord
    | SetRecords
    | AddTallies
    | RemoteCommand
    | SetSetting
    | ChangeSettings
    | SetShardMap
    | MapCommand
    | JobCommand
)
ControlCommand = ClusterCommand | FederationCommand | RecordEvent | ChangeIam
