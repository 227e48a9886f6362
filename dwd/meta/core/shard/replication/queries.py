"""The shard queries about buckets that are replicated between regions.

Each version in such a bucket has a replication entry, which is its CRDT state. The entries, in the order of their
changes, form the bucket's replication feed.

Each query is sent to one shard, whose schema version must support replication.
"""

from enum import IntEnum

from dwd.base import gates
from dwd.base.frozen import frozen
from dwd.base.ids import LogIndex, RegionId, Stamp
from dwd.meta.core.query import ShardQuery
from dwd.meta.core.shard.replication.conflict_commands import ConflictQuery
from dwd.meta.core.shard.replication.rows import Backlog, Debt, Parcel, Share, SharedEntry, Slot

PARCEL_BLOCKS_MAX = 16
KEY_PAGE_MAX = 64
COUNTED_ROWS_MAX = 50_000
BATCHES_VERSION = gates.REPLICATION_BATCHES
"""The first cluster version whose nodes support `CountBacklog`, `GetParcels` and `MergeRemote.member`."""
CLOSED = -1
"""The offset reported for a part that accepts no more blocks, because an object owns it or it is being deleted."""


@frozen
class SharesAnswer:
    shares: tuple[Share, ...]
    more: bool


@frozen
class ListShares(ShardQuery[SharesAnswer]):
    """Asks for a page of replicated buckets sorted by name, or for `bucket` alone."""

    after: str = ""
    bucket: str = ""


@frozen
class ChangedShares:
    """The buckets that may have changed up to the log entry with this index and timestamp."""

    index: LogIndex
    stamp: Stamp
    is_complete: bool = False
    """False if the replica does not remember that far back. Any bucket may then have changed."""
    buckets: tuple[str, ...] = ()


@frozen
class ListChangedShares(ShardQuery[ChangedShares]):
    """Asks for the buckets whose replication state, entries or usage have changed since an earlier answer.

    A replica answers from memory (`dwd.meta.store.share_journal`). Nodes support it from `gates.CHANGED_SHARES` on.
    """

    index: LogIndex = LogIndex(0)
    stamp: Stamp = Stamp(0)


@frozen
class FeedAnswer:
    parcels: tuple[Parcel, ...]
    until: Stamp
    """The feed position up to which this page includes every change."""
    sifted: int = 0
    """The feed position up to which the region's former replication filters may have skipped entries."""


@frozen
class FeedPage(ShardQuery[FeedAnswer]):
    """Asks for a page of the bucket's replication feed to send to `region`, starting after the position `after`.

    Entries that came from that region are omitted, except up to the position `FeedAnswer.sifted`. Entries for local
    writes that have no blocks include their content.
    """

    bucket: str
    region: RegionId
    after: Stamp


@frozen
class DebtsAnswer:
    """Items of a retry queue. `entries[i]` is the current replication entry of the version in `debts[i]`."""

    debts: tuple[Debt, ...]
    entries: tuple[SharedEntry, ...]


@frozen
class DueDebts(ShardQuery[DebtsAnswer]):
    """Asks for the items of a region's retry queue that have been due longest."""

    bucket: str
    region: RegionId
    large: bool
    now_unix_ms: int
    limit: int


@frozen
class EntriesAnswer:
    entries: tuple[SharedEntry, ...]
    horizon: int = 0
    """For FindEntries, the feed position of the bucket's newest garbage-collected tombstone."""


@frozen
class FindEntries(ShardQuery[EntriesAnswer]):
    """Asks for the replication entries of these versions. Versions without an entry are omitted."""

    bucket: str
    slots: tuple[Slot, ...]


@frozen
class FindRelatives(ShardQuery[EntriesAnswer]):
    """Asks for a few of a key's versions that are not deleted.

    They are the null version, the oldest version, the first two with an ID of at least `rank`, and the newest.
    """

    bucket: str
    key: str
    rank: int


@frozen
class KeyStateAnswer:
    ready: bool
    """Whether the shard can answer for the bucket.

    It is true if the bucket replicates under the query's `identity` (its ID across regions), and every version has a
    replication entry.
    """
    floor: int = 0
    entries: tuple[SharedEntry, ...] = ()
    next_floor: int = 0
    """The `floor` with which to request the next page, or 0 if this is the last page."""
    horizon: int = 0
    """The feed position of the bucket's newest garbage-collected tombstone."""

    @property
    def newest(self) -> Stamp:
        """The time of the newest write, deletion or edit on this page, or 0."""
        return max((entry.register.newest for entry in self.entries), default=Stamp(0))


@frozen
class GetKeyState(ShardQuery[KeyStateAnswer]):
    """Asks for the replication entries of a key's versions. Conflict records are omitted.

    The answer covers the null version, the version `version`, and a page of the versions with IDs from `floor` on. If
    `floor` is 0, the page starts at the newest version that is not deleted.
    """

    bucket: str
    identity: int
    key: str
    version: int
    floor: int


@frozen
class DeliveryAnswer:
    dot: int = 0
    """The timestamp and region of the client's write (`Register.client_dot`), or 0 if there is no entry."""
    reached: tuple[RegionId, ...] = ()
    refused: tuple[RegionId, ...] = ()
    left_out: tuple[RegionId, ...] = ()
    """The regions whose replication rules do not match the version."""
    filters: tuple[str, ...] = ()
    """A short hash of each peer region's replication filters, sorted by region."""


@frozen
class GetDelivery(ShardQuery[DeliveryAnswer]):
    """Asks which regions have acknowledged a version's current state, and which have rejected it."""

    bucket: str
    slot: Slot


@frozen
class ParcelAnswer:
    parcel: Parcel | None


@frozen
class GetParcel(ShardQuery[ParcelAnswer]):
    """Asks for a version's replication entry and metadata, and up to PARCEL_BLOCKS_MAX blocks from byte `offset` on."""

    bucket: str
    slot: Slot
    offset: int = 0


@frozen
class ParcelsAnswer:
    parcels: tuple[Parcel, ...]


@frozen
class GetParcels(ShardQuery[ParcelsAnswer]):
    """Asks for several versions, each as `GetParcel` does.

    The answer omits versions without an entry, and ends early once it has reached PAGE_BYTES_MAX.
    """

    bucket: str
    slots: tuple[Slot, ...]


@frozen
class ArrivedAnswer:
    offset: int


@frozen
class GetArrived(ShardQuery[ArrivedAnswer]):
    """Asks how many leading bytes of a version have arrived from another region, so that the transfer can resume."""

    bucket: str
    slot: Slot
    dot: Stamp
    list_sizes: tuple[int, ...]
    only_part: int | None = None
    """If set, asks only for the bytes received of this part. The answer may be CLOSED.

    Nodes support this field from version 20 on.
    """


@frozen
class BacklogsAnswer:
    backlogs: tuple[Backlog, ...]


@frozen
class GetBacklogs(ShardQuery[BacklogsAnswer]):
    """Asks for each region's replication backlog of a bucket. Regions without a backlog are omitted."""

    bucket: str
    without_parked: bool = False


@frozen
class CountPosition:
    """How far the count of a backlog has come."""

    cursor: int
    """The region's cursor in the feed when the count began."""
    changed: int
    """The feed position up to which entries have been counted."""
    queued: Slot | None = None
    """The last item of the retry queue that has been counted."""
    is_queue_counted: bool = False


@frozen
class BacklogPage:
    """Sums of pending changes. A part consists either of dead letters or of other changes, and is never empty."""

    parts: tuple[Backlog, ...]
    position: CountPosition
    more: bool


@frozen
class CountBacklog(ShardQuery[BacklogPage]):
    """Asks for the next page of the count of one region's backlog. Without `position`, a new count begins.

    The page covers up to `rows_max` entries of the feed, and as many items of the retry queue.
    """

    bucket: str
    region: RegionId
    rows_max: int
    position: CountPosition | None = None


# The queries that compare regions, and that show which entries are pending and why.


class Delivery(IntEnum):
    """An entry's recorded delivery status for one other region. PARKED means that the region refused the entry."""

    ACKNOWLEDGED = 0
    UNDER_WAY = 1
    PARKED = 2


@frozen
class TreeNode:
    """A node of a bucket's Merkle tree: the root, a branch or a leaf (`dwd.base.crdt.merkle`)."""

    number: int
    digest: bytes
    versions: int


@frozen
class Sighting:
    """A summary of one replicated version, used to compare regions, with its delivery status for one other region."""

    slot: Slot
    dot: Stamp
    deleted: bool
    edits: tuple[Stamp, ...]
    etag: str
    size: int
    changed: Stamp
    since: Stamp
    delivery: Delivery
    reason: str
    left_out: bool = False
    """Whether the version matches none of the other region's replication rules."""
    dated: Stamp
    has_replacement: bool = False
    """Whether this is the tombstone of a resolved conflict, and the resolution wrote a new object to keep the data."""

    @property
    def rank(self) -> tuple[Stamp, Stamp]:
        """The sort key that decides which of two writes wins, as in `Register.rank`."""
        return self.dated, self.dot


@frozen
class TreeAnswer:
    """Nodes of a Merkle tree, omitting those that cover no versions."""

    nodes: tuple[TreeNode, ...]


@frozen
class SumTree(ShardQuery[TreeAnswer]):
    """Asks for the Merkle leaves under `branches`, or for all branch nodes if none are given.

    Fails with Unavailable geo.not_shared until the shard replicates the bucket under `identity`, its ID across regions.
    It also fails in that way until every version has a replication entry.
    """

    bucket: str
    identity: int
    branches: tuple[int, ...] = ()


@frozen
class SightingsAnswer:
    sightings: tuple[Sighting, ...]
    more: bool


@frozen
class SurveyLeaves(ShardQuery[SightingsAnswer]):
    """Asks for a page of the entries in these Merkle leaves, including tombstones, by leaf, key and version."""

    bucket: str
    region: RegionId
    leaves: tuple[int, ...]
    after: Slot | None = None


@frozen
class SurveyKey(ShardQuery[SightingsAnswer]):
    """Asks for a page of one key's replication entries. Those that `region` lacks come first, then the newest."""

    bucket: str
    region: RegionId
    key: str


@frozen
class SurveyFailures(ShardQuery[SightingsAnswer]):
    """Asks for a page of the failed deliveries to a region, by key and version.

    With `parked` it lists only the entries that the region refused (dead letters). Otherwise it lists only the rest.
    """

    bucket: str
    region: RegionId
    parked: bool
    after: Slot | None = None


@frozen
class PendingPage:
    """Entries that a region has not acknowledged. It may be empty. `position` is None after the last page."""

    sightings: tuple[Sighting, ...]
    position: CountPosition | None = None


@frozen
class SurveyPending(ShardQuery[PendingPage]):
    """Asks for the next page of the entries that `region` has not acknowledged: its retry queue, and then its feed.

    An entry that changes during the listing may appear twice. Fails with Unavailable geo.not_shared without a feed.
    """

    bucket: str
    region: RegionId
    position: CountPosition | None = None


SurveyQuery = SumTree | SurveyLeaves | SurveyKey | SurveyFailures | SurveyPending


# The unions of all the above.

SharedQuery = (
    ListShares
    | FeedPage
    | DueDebts
    | FindEntries
    | FindRelatives
    | GetKeyState
    | GetDelivery
    | GetParcel
    | GetParcels
    | GetArrived
    | GetBacklogs
    | CountBacklog
    | SurveyQuery
    | ConflictQuery
)
