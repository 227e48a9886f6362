"""Defines the commands of the control group, which is the Raft group for cluster-wide state.

Each command is fully validated before its first write. "Refused:" lists the errors with which it can be rejected. A
refusal is committed and stored like any other result. Repeating a command that already took effect succeeds without
changes, if it can be recognized as a repeat.

A layout is a numbered table that places data on devices. A bucket's epoch rises when its settings change, so that
shards can reject writes based on older settings.
"""

from dataclasses import field
from enum import IntEnum

from dwd.base import gates
from dwd.base.formats.audit.copies import AuditCopy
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
from dwd.meta.core.control.shard_map import Resharding
from dwd.meta.core.control.slo_counters.commands import AddTallies


@frozen
class InitialiseCluster:
    """Creates the cluster. Repeating it with the same cluster ID does nothing. Refused: AlreadyExists."""

    cluster: ClusterId
    name: str
    authority_certificate: bytes
    sealed_authority_key: bytes = field(repr=False)
    keyring_version: int
    shards: tuple[ShardRange, ...]


@frozen
class AddNode:
    """Adds a node, or updates the existing node with the same ID and name.

    Refused: AlreadyExists if the name is taken; PermissionDenied meta.node_removed, since a removed node must rejoin
    with a new ID.
    """

    node: NodeId
    name: str
    addresses: NodeAddresses
    domain: Domain
    sealing_key: bytes
    sealed_keyring: bytes
    keyring_version: int = 0
    """The active key version in `sealed_keyring`.

    The command fails with Busy meta.keyring_stale unless this is the cluster's current version.
    """


@frozen
class UpdateNode:
    """Stores what a node reports at startup. Refused: NotFound.

    `version_newest` is the newest group version that the node supports. 0 stands for the oldest version.
    """

    node: NodeId
    addresses: NodeAddresses
    domain: Domain
    version_newest: int = 1


@frozen
class RemoveNode:
    """Deletes a node and records its ID as removed. Receipt.existed says whether it existed.

    Refused: SafetyRefused while the node is ACTIVE, or has devices that are not LOST or RETIRED.
    """

    node: NodeId


@frozen
class SetNodeLiveness:
    """Records that a node went up or down. It is not a heartbeat. Refused: NotFound."""

    node: NodeId
    liveness: Liveness


@frozen
class SetNodeStanding:
    """Moves a node from ACTIVE to DRAINING to DRAINED, or back to ACTIVE.

    Refused: NotFound; Conflict meta.node_not_draining if it skips DRAINING; SafetyRefused meta.last_active_node.
    """

    node: NodeId
    standing: NodeStanding


@frozen
class AddDevice:
    """Adds a device to a node, or updates its weight, capacity, rack and zone.

    Refused: NotFound if the node is unknown; Conflict.
    """

    device: DeviceId
    node: NodeId
    weight: int
    capacity_bytes: int
    rack: str = ""
    zone: str = ""


@frozen
class SetDeviceState:
    """Sets a device's health state.

    Refused: NotFound; Conflict meta.device_gone if it is LOST or RETIRED (use ReturnDevice); InvalidArgument for
    DRAINING (use SetDeviceDraining).
    """

    device: DeviceId
    state: DeviceState
    reason: str = ""


@frozen
class SetDeviceDraining:
    """Sets or clears an operator's request to drain a device. Refused: NotFound; Conflict meta.device_gone."""

    device: DeviceId
    draining: bool


RETURN_DEVICE_VERSION = gates.RETURN_DEVICE


@frozen
class ReturnDevice:
    """Puts a known device back in service, on the node where its disk was found.

    A retired device returns only with `even_retired`, and is then drained. Refused: NotFound; Conflict
    meta.device_elsewhere (it is in service on another node); Conflict meta.device_gone (it is retired, or this node is
    leaving).
    """

    device: DeviceId
    node: NodeId
    even_retired: bool = False


@frozen
class StageLayout:
    """Stages a layout for review, replacing any staged one.

    Refused: Conflict meta.layout_epoch unless `epoch` is one more than the newest.
    """

    epoch: LayoutEpoch
    layout: bytes


@frozen
class DropStagedLayout:
    """Discards the staged layout. Receipt.existed says whether there was one."""


@frozen
class ApplyLayout:
    """Activates a layout and clears the staged one. `epoch` must be one more than the newest.

    With `staged_hash`, `layout` is empty and the staged layout is applied, provided that its SHA-256 matches. Refused:
    Conflict meta.layout_epoch or meta.layout_staged; Busy.
    """

    epoch: LayoutEpoch
    layout: bytes
    staged_hash: bytes = b""


@frozen
class RetireLayouts:
    """Retires the layouts with an epoch lower than `below`, except those in `keep`. Receipt.count is their number.

    Every shard must already reject new blocks in those layouts, and must have reported that no block still uses them.
    The newest layout is never retired, and the newest retired one is kept for rollback.
    """

    below: LayoutEpoch
    keep: tuple[LayoutEpoch, ...] = ()


@frozen
class CreateBucket:
    """Creates a bucket.

    Refused: AlreadyExists objects.bucket_owned_by_you or objects.bucket_exists; NotFound for the owner; Busy.
    """

    name: str
    owner: str
    profile: str
    at_rest: AtRest = PLAIN
    sealed_key: bytes = field(default=b"", repr=False)
    tier: Tier = Tier.CLUSTER
    criticality: Criticality = Criticality.NORMAL
    allow_fallback: bool = False
    created: int = 0
    """The creation timestamp of a bucket that returns from the trash."""
    without_grant: bool = False
    """Whether to record, in the same step, that the owner has only created the bucket."""
    audit: AuditCopy | None = None


@frozen
class SetBucketAtRest:
    """Sets the compression and encryption of a bucket's new objects.

    A change starts a new bucket epoch (Receipt.bucket_epoch), which the caller must send to the shards.

    Refused: NotFound for the bucket; NotFound objects.no_such_named_key; Conflict meta.bucket_changed if a given
    `epoch` is outdated or the bucket is being deleted.
    """

    name: str
    at_rest: AtRest
    epoch: int = 0


@frozen
class SetBucketPolicy:
    """Sets a bucket's storage policy.

    Receipt.bucket_epoch is the bucket's epoch. A change starts a new one, which the caller must send to the shards with
    UnsealBucket.

    Refused: NotFound; Busy meta.bucket_sealed; Conflict meta.bucket_changed if a given `expected_epoch` is outdated.
    """

    name: str
    profile: str
    tier: Tier = Tier.CLUSTER
    criticality: Criticality = Criticality.NORMAL
    allow_fallback: bool = False
    expected_epoch: int = 0


@frozen
class BeginDeleteBucket:
    """Marks a bucket as DELETING under a new epoch (Receipt.bucket_epoch).

    The caller then uses that epoch to block writes in the bucket's shards. A bucket that is already DELETING keeps its
    epoch. Refused: NotFound; Conflict if `epoch` is given and the bucket is not DELETING under that epoch.
    """

    name: str
    epoch: int = 0
    """The epoch of a deletion to resume, or 0 to accept the bucket in any state."""


@frozen
class CancelDeleteBucket:
    """Makes a bucket ACTIVE again under a new epoch (Receipt.bucket_epoch), which the caller must send to the shards.

    Refused: NotFound; Conflict.
    """

    name: str
    epoch: int


@frozen
class FinishDeleteBucket:
    """Removes a bucket that is DELETING under `epoch`. It is idempotent.

    Refused: Conflict, and the errors of SetRecord.
    """

    name: str
    epoch: int
    records: tuple[SetRecord, ...] = ()
    """What outlasts the bucket. These are stored only if this command removes it."""
    audit: AuditCopy | None = None


@frozen
class CreateUser:
    """Creates a user. Refused: AlreadyExists meta.user_exists."""

    name: str
    admin: bool = False


@frozen
class SetUserState:
    """Enables or disables a user. Refused: NotFound."""

    name: str
    standing: Standing


@frozen
class DeleteUser:
    """Deletes a user and their access keys. Refused: NotFound; Conflict meta.user_owns_buckets."""

    name: str


KEY_OPTIONS_VERSION = gates.KEY_OPTIONS
"""The group version from which every node applies `disabled` and `replace` of CreateAccessKey."""


@frozen
class CreateAccessKey:
    """Creates an access key. Refused: NotFound for the user; AlreadyExists; Busy if the user has too many."""

    access_key: str
    user: str
    sealed_secret: bytes = field(repr=False)
    disabled: bool = False
    replace: bool = False
    """Whether it replaces the same user's key with this ID, and that key's restrictions."""


@frozen
class SetAccessKeyState:
    """Enables or disables an access key. Refused: NotFound."""

    access_key: str
    standing: Standing


@frozen
class ChangeIam:
    """Applies the IAM edits in order, after creating the `user` and the access `key`, if they are given.

    All happens atomically, so that neither exists without its restrictions. Refused: NotFound iam.not_found;
    AlreadyExists iam.exists; Conflict iam.in_use, iam.changed; Busy iam.limit; errors of CreateUser or CreateAccessKey.
    """

    edits: tuple[IamEdit, ...]
    key: CreateAccessKey | None = None
    user: CreateUser | None = None


@frozen
class DeleteAccessKey:
    """Deletes an access key. Receipt.existed says whether it existed."""

    access_key: str


@frozen
class CreateJoinToken:
    """Stores a join token and deletes expired ones. `digest` is the SHA-256 of its secret. Refused: Busy."""

    token: str
    digest: bytes
    expires_unix_ms: int


@frozen
class UseJoinToken:
    """Consumes a join token. Only the same node may use it again.

    Refused: PermissionDenied meta.token_unknown, meta.token_expired or meta.token_used.
    """

    token: str
    node: NodeId


@frozen
class SetSetting:
    """Stores a setting without history, or removes it if `value` is empty. Operators' changes use `ChangeSettings`.

    Refused: Busy if there are too many; Conflict meta.setting_changed.
    """

    name: str
    value: str
    expected: str | None = None
    """The required current value, for compare-and-swap. An empty string means unset, and None skips the check."""


@frozen
class SetShardMap:
    """Replaces the shard map. Refused: Conflict meta.shard_epoch unless `epoch` is the current one plus 1."""

    epoch: ShardEpoch
    ranges: tuple[ShardRange, ...]


# Commands that keep documents of buckets.


@frozen
class HistoryUpdate:
    """Replaces the document in which a region lists the changes of a bucket's other documents."""

    kind: str
    document: bytes
    replaces: bytes


@frozen
class SetBucketDocument:
    """Replaces a bucket's configuration document of one kind, or removes it if `document` is empty.

    Set `fenced` if objects depend on the document. A change then starts a new bucket epoch (Receipt.bucket_epoch),
    which the caller must send to the shards. Receipt.existed says whether there was a document.

    Refused: NotFound; Busy meta.bucket_sealed; InvalidArgument meta.blob_length.
    """

    bucket: str
    kind: str
    document: bytes
    fenced: bool = False
    replaces: bytes | None = None
    """The document that must currently be stored, for compare-and-swap.

    A mismatch gives Conflict meta.document_changed. Senders set the field only once the control group has reached
    version 17, because older daemons ignore it.
    """
    history: HistoryUpdate | None = None
    """The history with this change in it. If it replaces another than the stored one, both are refused as above."""
    audit: AuditCopy | None = None


# Commands about how much buckets and users may store.


class Holder(IntEnum):
    """Whether a quota applies to a bucket or to a user."""

    BUCKET = 0
    USER = 1
    """The quota covers the total of all buckets that the user owns."""


@frozen
class Quota:
    """The most that may be stored, counting all versions. 0 means no limit."""

    bytes: int = 0
    objects: int = 0


NO_QUOTA = Quota()


@frozen
class SetQuota:
    """Sets a quota. Receipt.existed says whether there was one. Refused: NotFound; InvalidArgument."""

    holder: Holder
    name: str
    quota: Quota
    all_regions: bool = False
    """Whether to set the federation-wide quota, which applies in addition to this region's."""
    replaces: Quota | None = None
    """The quota that must currently be stored, for compare-and-swap.

    A mismatch gives Conflict meta.quota_changed. The field is supported from `gates.CONDITIONAL_QUOTAS` on.
    """


# Commands about named keys and the rotation of the cluster's keyring.


@frozen
class CreateNamedKey:
    """Creates a named encryption key. Refused: AlreadyExists; Busy if there are too many; Busy meta.keyring_stale."""

    name: str
    sealed_key: bytes = field(repr=False)


@frozen
class SetNamedKeyState:
    """Enables or disables a named encryption key. Refused: NotFound."""

    name: str
    standing: Standing


@frozen
class RotateKeyring:
    """Atomically replaces every node's keyring with a new version. New secrets must then use that version.

    Refused: Conflict meta.keyring_changed if `version` is not the current one plus 1, or `rings` does not match the
    current nodes.
    """

    version: int
    rings: tuple[SealedRing, ...] = field(repr=False)


@frozen
class RewrapBoxes:
    """Replaces encrypted secrets (boxes) with copies encrypted under the current keyring version.

    Secrets that were changed or deleted meanwhile are skipped. Receipt.count is the number replaced. Refused: Busy
    meta.keyring_stale.
    """

    boxes: tuple[BoxChange, ...] = field(repr=False)


@frozen
class RetireKeys:
    """Replaces every node's keyring with one that has no key older than `version`, the current key version.

    Refused: Conflict meta.keyring_in_use while a secret uses an older version; meta.keyring_changed as for
    RotateKeyring.
    """

    version: int
    rings: tuple[SealedRing, ...] = field(repr=False)


KeyCommand = CreateNamedKey | SetNamedKeyState | RotateKeyring | RewrapBoxes | RetireKeys


# Commands about the cluster's certificate authorities. They need control group version AUTHORITIES_VERSION.

AUTHORITIES_VERSION = gates.CA_ROTATION
"""The first control group version with the CA rotation commands. An older binary must never receive them."""


@frozen
class StageAuthority:
    """Adds a CA that all nodes trust but that does not sign yet. It is idempotent.

    Refused: Conflict meta.authority_staged if another is staged; Busy if there are too many; Busy meta.keyring_stale.
    """

    name: str
    certificate: bytes
    sealed_key: bytes = field(repr=False)


@frozen
class SwitchAuthority:
    """Makes the staged CA `name` the signer. The previous signer stays trusted under the name `old`.

    The command is idempotent. `nodes` lists the nodes that trust the new CA, and must include every member. Refused:
    NotFound; Conflict meta.authority_changed.
    """

    name: str
    old: str
    nodes: tuple[NodeId, ...]


@frozen
class DropAuthority:
    """Stops trusting an old or staged CA. It is idempotent.

    `nodes` lists the nodes with certificates from another CA, and must include every member. Refused: Conflict
    meta.authority_changed.
    """

    name: str
    nodes: tuple[NodeId, ...]


AuthorityCommand = StageAuthority | SwitchAuthority | DropAuthority


# Commands about operators: who may call the admin service, and as what. All need version 4 of the control group.


@frozen
class AddOperator:
    """Adds an operator. `key` is the SHA-256 of the operator's public key.

    Repeating the same name, role and key renews the operator (Receipt.existed). A revoked name may be reused with
    another key. With `replace`, an active name may be reused too, which invalidates its old key.

    Refused: AlreadyExists meta.operator_exists; Conflict meta.operator_key_revoked; Busy if there are too many;
    SafetyRefused meta.last_admin if no admin would remain.
    """

    name: str
    role: Role
    key: bytes
    expires_unix_ms: int
    added_by: str
    replace: bool = False


@frozen
class RenewOperator:
    """Records a new certificate for an operator's existing key.

    Refused: NotFound; PermissionDenied meta.operator_revoked, or meta.operator_key if the key has changed.
    """

    name: str
    key: bytes
    expires_unix_ms: int


@frozen
class RevokeOperator:
    """Revokes an operator. Each node rejects the operator's certificates once it has applied this command.

    Receipt.existed means that the operator was already revoked. Refused: NotFound; SafetyRefused meta.last_admin.
    """

    name: str


OperatorCommand = AddOperator | RenewOperator | RevokeOperator


# Commands about API tokens. All need a control group version that supports them (dwd.meta.core.control.api_tokens).


@frozen
class CreateApiToken:
    """Creates an API token.

    Refused: InvalidArgument; AlreadyExists meta.api_token_exists; NotFound meta.no_such_user; Busy (too many).
    """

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
    """Revokes an API token. Each node rejects the token once it has applied this command.

    Receipt.existed means that it was already revoked. Refused: NotFound.
    """

    token: str


ApiTokenCommand = CreateApiToken | RevokeApiToken


# Commands about other S3 servers.


@frozen
class SetRemote:
    """Adds or updates the address and credentials of a remote S3 server. Running jobs use the new credentials.

    Receipt.existed says whether the remote existed. Refused: Busy if there are too many; Busy meta.keyring_stale;
    InvalidArgument.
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
    """Deletes a remote and its credentials. Refused: NotFound; Conflict meta.remote_in_use if a live job uses it."""

    name: str


RemoteCommand = SetRemote | RemoveRemote


# Splits and merges in the control group, from version 15 on. A resharding is named by its first child's group id.

SHARD_BUSY = "shard.busy"


@frozen
class BeginResharding:
    """Begins a split of one shard at the key `cut`, or a merge of two neighboring shards.

    It reserves those shards and allocates group IDs for the new ones. The same job may repeat the command.
    Receipt.count is the ID of the split or merge. Refused: Conflict SHARD_BUSY, NotFound shard.unknown,
    InvalidArgument.
    """

    job: JobId
    parents: tuple[GroupId, ...]
    cut: bytes = b""
    voters: tuple[NodeId, ...]


@frozen
class NoteResharding:
    """Records one voting node's progress in a shard split or merge.

    If `born` is false, the node is ready for the old shards to close. If it is true, the node runs the new shards.
    """

    resharding: int
    node: NodeId
    born: bool = False


@frozen
class PublishResharding:
    """Replaces the old shards in the shard map with the new shards.

    Each new shard must already have committed an entry under its own leader.
    """

    resharding: int


@frozen
class EndResharding:
    """Deletes the record of a split or merge that has ended.

    It has ended once the new shards are in the shard map, or the first of the old shards has aborted it.
    """

    resharding: int


@frozen
class RepairShardMap:
    """Makes the shard map agree with the shards that have survived a quorum loss.

    `removed` and `added` cover the same keys. `ended` and `begun` are splits and merges. `last_group` and `unplaced`
    replace those fields of the map. Fails with Busy SHARD_BUSY if the map has changed since it was seen.
    """

    seen_epoch: ShardEpoch
    seen_last_group: int
    last_group: int
    removed: tuple[ShardRange, ...] = ()
    added: tuple[ShardRange, ...] = ()
    ended: tuple[int, ...] = ()
    begun: tuple[Resharding, ...] = ()
    unplaced: tuple[GroupId, ...] = ()


MapCommand = BeginResharding | NoteResharding | PublishResharding | EndResharding | RepairShardMap


# Commands of the control group about jobs. Every one but CreateJob and AskJob names the lease it is sent under.


@frozen
class CreateJob:
    """Creates a job, and prunes the oldest finished ones. Receipt.job_id is the job's ID.

    If a live job has the same kind and arguments, it stays unchanged and Receipt.existed is set. Refused:
    InvalidArgument for exceeded limits or job.plan_hash; Busy job.live.
    """

    kind: str
    arguments: tuple[JobArgument, ...]
    plan: JobPlan
    plan_hash: str
    asked_by: str


@frozen
class LeaseJob:
    """Leases a job to `node` for `lease_ms` from the log entry's timestamp. Receipt.lease_epoch is the lease epoch.

    A lease that has expired, or whose node is DOWN, is taken over. Refused: NotFound; Conflict job.leased if another
    node holds it, or job.not_leasable if the job is paused or finished.
    """

    job: JobId
    node: NodeId
    lease_ms: int


@frozen
class ReportJob:
    """Reports a step's progress and renews the lease, or releases the lease if `lease_ms` is 0.

    A job never returns to an earlier step. Refused: Conflict job.fenced, InvalidArgument.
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
    """Ends a job as DONE, FAILED or CANCELLED.

    CANCELLED is sent only after the job's work has been undone. Refused: Conflict job.fenced.
    """

    job: JobId
    epoch: int
    state: JobState
    result: str = ""
    error_code: str = ""
    error: str = ""


@frozen
class AskJob:
    """Pauses, resumes or cancels a job, as `wish` says. It is idempotent.

    It revokes the lease, so nothing that the runner still sends takes effect. Refused: NotFound; Conflict job.over or
    job.cancelling.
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
AuditedCommand = CreateBucket | SetBucketDocument | FinishDeleteBucket
"""The commands that store their `audit` copy unless they are refused."""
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
    | SetBucketDocument
    | SetQuota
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
