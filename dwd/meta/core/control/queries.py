"""Defines the queries of the control group, which is the Raft group for cluster-wide state.

Every node has a replica of this group, so the queries run locally, mostly through `ControlView`.
"""

from bisect import bisect_left
from operator import attrgetter

from dwd.base.frozen import frozen
from dwd.base.ids import DeviceId, JobId, LayoutEpoch, NodeId, Stamp
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.core.control.rows import (
    AccessKeyRow,
    ApiTokenRow,
    AuthorityRow,
    BoxKind,
    BucketRow,
    ClusterRow,
    DeviceRow,
    JoinTokenRow,
    LayoutRow,
    NamedKeyRow,
    NodeRow,
    OperatorRow,
    RemoteRow,
    RemovedNodeRow,
    SealedBox,
    SettingRow,
    StagedLayoutRow,
    UserRow,
)
from dwd.meta.core.control.shard_map import ShardMap
from dwd.meta.core.query import Query

_SETTINGS_SCANNED_MAX = 16


@frozen
class Topology:
    """The state that placement and membership need, read in one transaction."""

    cluster: ClusterRow | None
    nodes: tuple[NodeRow, ...]
    devices: tuple[DeviceRow, ...]
    layouts: tuple[LayoutRow, ...]
    shard_map: ShardMap
    settings: tuple[SettingRow, ...]
    removed: tuple[RemovedNodeRow, ...] = ()
    staged_layout: StagedLayoutRow | None = None
    authority_rows: tuple[AuthorityRow, ...] = ()
    """The certificate authorities that are trusted but do not sign certificates."""

    def authorities(self) -> tuple[bytes, ...]:
        """Returns the PEM certificates of all trusted authorities, the signing one first."""
        if self.cluster is None:
            return ()
        return (self.cluster.authority_certificate, *(row.certificate for row in self.authority_rows))

    @property
    def layout(self) -> LayoutRow | None:
        """The newest layout, which is the table that places blocks on devices."""
        return self.layouts[-1] if self.layouts else None

    def layout_of(self, epoch: LayoutEpoch) -> LayoutRow | None:
        return next((row for row in self.layouts if row.epoch == epoch), None)

    def node(self, node: NodeId) -> NodeRow | None:
        return next((row for row in self.nodes if row.node == node), None)

    def device(self, device: DeviceId) -> DeviceRow | None:
        return next((row for row in self.devices if row.device == device), None)

    def setting(self, name: str) -> str:
        """Returns a setting's value, or an empty string if it is not set.

        The list can be long, because every bucket may add settings. Long lists use binary search, so the rows must be
        sorted by name.
        """
        rows = self.settings
        if len(rows) > _SETTINGS_SCANNED_MAX:
            index = bisect_left(rows, name, key=attrgetter("name"))
            rows = rows[index : index + 1]
        return next((row.value for row in rows if row.name == name), "")


@frozen
class GetTopology(Query[Topology]):
    pass


@frozen
class BucketAnswer:
    bucket: BucketRow | None


@frozen
class GetBucket(Query[BucketAnswer]):
    name: str


@frozen
class BucketDocument:
    kind: str
    document: bytes
    changed: Stamp


@frozen
class BucketDocumentsAnswer:
    """A bucket's documents, sorted by kind."""

    documents: tuple[BucketDocument, ...]


@frozen
class GetBucketDocuments(Query[BucketDocumentsAnswer]):
    """Asks for a bucket's configuration documents. The result is empty if the bucket does not exist."""

    bucket: str


@frozen
class BucketsAnswer:
    buckets: tuple[BucketRow, ...]
    more: bool


@frozen
class ListBuckets(Query[BucketsAnswer]):
    """Lists buckets in name order, starting after `after`. If `owner` is set, lists only that user's buckets."""

    owner: str = ""
    after: str = ""
    limit: int = 1_000


@frozen
class NamedKeysAnswer:
    keys: tuple[NamedKeyRow, ...]


@frozen
class ListNamedKeys(Query[NamedKeysAnswer]):
    """Lists all named encryption keys in name order. There are too few to need paging."""


@frozen
class BoxesAnswer:
    boxes: tuple[SealedBox, ...]
    more: bool


@frozen
class ListBoxes(Query[BoxesAnswer]):
    """Lists the encrypted secrets of one kind in name order, starting after `after`.

    A "box" is a secret that is encrypted with the cluster keyring.
    """

    kind: BoxKind
    after: str = ""
    limit: int = 1_000


@frozen
class UserAnswer:
    user: UserRow | None


@frozen
class GetUser(Query[UserAnswer]):
    name: str


@frozen
class UsersAnswer:
    users: tuple[UserRow, ...]
    more: bool


@frozen
class ListUsers(Query[UsersAnswer]):
    after: str = ""
    limit: int = 1_000


@frozen
class AccessKeyAnswer:
    """An access key and its user. Both are None if the key is unknown."""

    key: AccessKeyRow | None
    user: UserRow | None


@frozen
class GetAccessKey(Query[AccessKeyAnswer]):
    access_key: str


@frozen
class AccessKeysAnswer:
    keys: tuple[AccessKeyRow, ...]


@frozen
class ListAccessKeys(Query[AccessKeysAnswer]):
    """Lists a user's access keys, oldest first."""

    user: str


@frozen
class OperatorsAnswer:
    operators: tuple[OperatorRow, ...]
    known: bool
    """False if the control group has not yet been upgraded to a version that stores operators."""


@frozen
class ListOperators(Query[OperatorsAnswer]):
    """Lists all operators in name order. There are too few to need paging."""


@frozen
class ApiTokenAnswer:
    token: ApiTokenRow | None


@frozen
class GetApiToken(Query[ApiTokenAnswer]):
    token: str


@frozen
class ApiTokensAnswer:
    tokens: tuple[ApiTokenRow, ...]
    more: bool


@frozen
class ListApiTokens(Query[ApiTokensAnswer]):
    """Lists API tokens in ID order, starting after `after`."""

    after: str = ""
    limit: int = 1_000


@frozen
class RemotesAnswer:
    remotes: tuple[RemoteRow, ...]


@frozen
class ListRemotes(Query[RemotesAnswer]):
    """Lists all remote S3 servers in name order. There are too few to need paging."""


@frozen
class JoinTokenAnswer:
    token: JoinTokenRow | None


@frozen
class GetJoinToken(Query[JoinTokenAnswer]):
    token: str


# Queries about jobs.

NEWEST = JobId(0)


@frozen
class JobAnswer:
    job: JobRow | None


@frozen
class GetJob(Query[JobAnswer]):
    job: JobId


@frozen
class JobsAnswer:
    jobs: tuple[JobRow, ...]
    more: bool


@frozen
class ListJobs(Query[JobsAnswer]):
    """Lists the jobs older than job `before` (0 means no bound), newest first.

    Finished jobs are included only if `over` is true.
    """

    before: JobId = NEWEST
    limit: int = 100
    over: bool = False
    kind: str = ""
    """If set, only jobs of this kind are listed."""
