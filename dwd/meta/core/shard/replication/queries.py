"""The queries about replicated buckets. Each is addressed to a shard's group, whose version must have the tables."""

from __future__ import annotations

from enum import IntEnum

from dwd.base.frozen import frozen
from dwd.base.ids import RegionId, Stamp
from dwd.meta.core.query import ShardQuery
from dwd.meta.core.shard.replication.conflict_commands import ConflictQuery
from dwd.meta.core.shard.replication.rows import Backlog, Debt, Parcel, Share, SharedEntry, Slot

PARCEL_BLOCKS_MAX = 16
KEY_PAGE_MAX = 64
CLOSED = -1
"""The offset of a part that takes no more blocks: an object holds it, or it is being collected."""


@frozen
class SharesAnswer:
    shares: tuple[Share, ...]
    more: bool


@frozen
class ListShares(ShardQuery[SharesAnswer]):
    """Asks for a page of replicated buckets by name, or for `bucket` alone."""

    after: str = ""
    bucket: str = ""


@frozen
class FeedAnswer:
    parcels: tuple[Parcel, ...]
    until: Stamp
    """The position up to which the page is complete."""
    sifted: int = 0
    """The position up to which earlier rules may have left entries out."""


@frozen
class FeedPage(ShardQuery[FeedAnswer]):
    """Asks for the entries that changed after a position, except those that came from `region`.

    Local writes that have no blocks include their content.
    """

    bucket: str
    region: RegionId
    after: Stamp


@frozen
class DebtsAnswer:
    """Items of the retry queue, each with its current entry at the same index."""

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
    """For FindEntries, the position of the newest tombstone that the shard has collected of the bucket."""


@frozen
class FindEntries(ShardQuery[EntriesAnswer]):
    """Asks for the replication entries of these versions. Versions without an entry are omitted."""

    bucket: str
    slots: tuple[Slot, ...]


@frozen
class FindRelatives(ShardQuery[EntriesAnswer]):
    """Asks for living versions of a key: the null version, the oldest, two from `rank` on, and the newest."""

    bucket: str
    key: str
    rank: int


@frozen
class KeyStateAnswer:
    ready: bool
    """The shard replicates the bucket under that identity, and each of its versions has an entry."""
    floor: int = 0
    entries: tuple[SharedEntry, ...] = ()
    next_floor: int = 0
    """Where the next page begins; 0 on the last."""
    horizon: int = 0
    """The position of the newest tombstone of the bucket that the shard has collected."""


@frozen
class GetKeyState(ShardQuery[KeyStateAnswer]):
    """Asks for a key's entries: the null version, `version`, and a page of the versions from ID `floor` on.

    A floor of 0 means the newest version that is not deleted. Conflict records are omitted.
    """

    bucket: str
    identity: int
    key: str
    version: int
    floor: int


@frozen
class DeliveryAnswer:
    dot: int = 0
    """`Register.client_dot`; 0 where the slot has no entry."""
    reached: tuple[RegionId, ...] = ()
    refused: tuple[RegionId, ...] = ()
    left_out: tuple[RegionId, ...] = ()
    """The regions whose replication rules do not match the version."""
    filters: tuple[str, ...] = ()
    """The fingerprints of the filters that the feeds use, in the order of their regions."""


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
    """Asks for an entry with its content, and up to PARCEL_BLOCKS_MAX blocks from byte `offset` on."""

    bucket: str
    slot: Slot
    offset: int = 0


@frozen
class ArrivedAnswer:
    offset: int


@frozen
class GetArrived(ShardQuery[ArrivedAnswer]):
    """Asks up to which byte a version from another region is staged without a gap."""

    bucket: str
    slot: Slot
    dot: Stamp
    list_sizes: tuple[int, ...]
    only_part: int | None = None
    """If set, asks for the offset within this part instead, or CLOSED. Nodes support it from version 20 on."""


@frozen
class BacklogsAnswer:
    backlogs: tuple[Backlog, ...]


@frozen
class GetBacklogs(ShardQuery[BacklogsAnswer]):
    """Asks what each region lacks of a bucket. Regions that lack nothing are left out."""

    bucket: str
    without_parked: bool = False


# The queries that compare regions, and that show which entries are pending and why.


class Delivery(IntEnum):
    """An entry's recorded delivery status for one other region. PARKED means that it is a dead letter."""

    ACKNOWLEDGED = 0
    UNDER_WAY = 1
    PARKED = 2


@frozen
class TreeNode:
    """The root, a branch or a leaf (`dwd.base.crdt.merkle`)."""

    number: int
    digest: bytes
    versions: int


@frozen
class Sighting:
    """The fields of an entry that a comparison needs, with its delivery status for one other region."""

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
    """None of the region's replication rules matches it."""
    dated: Stamp
    has_replacement: bool = False
    """It closes a conflict record whose contents were kept."""

    @property
    def rank(self) -> tuple[Stamp, Stamp]:
        """The rank of its register."""
        return self.dated, self.dot


@frozen
class TreeAnswer:
    """Nodes of a Merkle tree, omitting those that cover no versions."""

    nodes: tuple[TreeNode, ...]


@frozen
class SumTree(ShardQuery[TreeAnswer]):
    """Asks for the Merkle leaves under `branches`, or for all branch nodes if none are given.

    Fails with Unavailable geo.not_shared until the bucket replicates under this identity and all versions have entries.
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
    """Asks for a page of the entries in some leaves, by leaf, key and slot. Tombstones are among them."""

    bucket: str
    region: RegionId
    leaves: tuple[int, ...]
    after: Slot | None = None


@frozen
class SurveyKey(ShardQuery[SightingsAnswer]):
    """Asks for a page of the entries of a key: first those that the region lacks, then the newest."""

    bucket: str
    region: RegionId
    key: str


@frozen
class SurveyFailures(ShardQuery[SightingsAnswer]):
    """Asks for a page of failed retries, by key and slot: either the dead letters (`parked`) or the others."""

    bucket: str
    region: RegionId
    parked: bool
    after: Slot | None = None


SurveyQuery = SumTree | SurveyLeaves | SurveyKey | SurveyFailures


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
    | GetArrived
    | GetBacklogs
    | SurveyQuery
    | ConflictQuery
)
