"""The queries of a shard. A page has at most `limit` items, and never more than QUERY_PAGE_MAX."""

from dataclasses import field

from dwd.base.frozen import frozen
from dwd.base.ids import BlockId, JobId, LayoutEpoch, LogIndex, Stamp
from dwd.base.units import MIB
from dwd.base.versions import CURRENT
from dwd.meta.core.fencing import Fence
from dwd.meta.core.query import ShardQuery
from dwd.meta.core.shard.rows import (
    Change,
    CompletedRow,
    GcRow,
    ObjectRow,
    OwnedBlock,
    PartRow,
    PlacedBlock,
    ShardCounts,
    UploadRow,
    Usage,
)

QUERY_PAGE_MAX = 1_000
PAGE_BYTES_MAX = 4 * MIB
"""The limit on the total size of a page's keys and headers.

The item that exceeds the limit is the last one on the page. The page still fits in one message.
"""
FROM_THE_START = BlockId(b"")
EVERY_BUCKET = ""


@frozen
class ObjectAnswer:
    """An object's row and the start of its data. `object` is None if there is no such object.

    The data is either encrypted `inline` bytes, or the first `blocks` of the requested range.

    If `more` is set, call GetBlocks with the row's manifest and the offset where these blocks end.
    """

    object: ObjectRow | None
    inline: bytes | None = field(default=None, repr=False)
    blocks: tuple[PlacedBlock, ...] = ()
    more: bool = False


@frozen
class HeadObject(ShardQuery[ObjectAnswer]):
    """Asks for an object's row without its data."""

    bucket: str
    key: str
    version: int = CURRENT
    """The version ID: a timestamp, or a constant of `dwd.base.versions`. LATEST may select a delete marker."""
    imported_as: str = ""
    """If set, finds the imported version that had this ID on its source server. Needs `gates.VERSION_IMPORT`."""


@frozen
class GetObject(ShardQuery[ObjectAnswer]):
    """Asks for an object's row with its inline data, or with up to `limit` blocks of a byte range.

    A `length` of -1 reads to the end. A `suffix` of 0 or more selects that many final bytes instead.
    """

    bucket: str
    key: str
    offset: int = 0
    length: int = -1
    suffix: int = -1
    limit: int = 64
    version: int = CURRENT
    """The version to read, selected as in HeadObject."""


@frozen
class BlocksAnswer:
    """A page of blocks in offset order."""

    blocks: tuple[PlacedBlock, ...]
    more: bool


@frozen
class GetBlocks(ShardQuery[BlocksAnswer]):
    """Asks for more blocks of a large object, given the ID of its manifest (its list of parts).

    Raises NotFound meta.no_such_manifest if the object was replaced.
    """

    bucket: str
    key: str
    manifest: int
    offset: int
    length: int
    limit: int = 64
    even_deleted: bool = False
    """If set, a deleted object's remaining blocks are returned too. The caller must check the answer for gaps."""


@frozen
class PartBounds:
    """The byte range of one part within its object. `checksum` is empty if unknown."""

    offset: int
    size: int
    checksum: str = ""
    etag: str = ""
    """The whole object's ETag. Earlier releases leave it empty."""


@frozen
class PartBoundsAnswer:
    part: PartBounds | None


@frozen
class GetPartBounds(ShardQuery[PartBoundsAnswer]):
    """Asks for the byte range of an object's nth part, counting from 1. The result holds None if there is none."""

    bucket: str
    key: str
    number: int
    version: int = CURRENT


@frozen
class ObjectPart:
    """One part of a multipart object. `checksum` is empty if unknown."""

    size: int
    checksum: str


@frozen
class ObjectPartsAnswer:
    """An object and a page of its parts. `parts` is empty unless a multipart upload created the object."""

    object: ObjectRow | None
    parts: tuple[ObjectPart, ...]


@frozen
class GetObjectParts(ShardQuery[ObjectPartsAnswer]):
    """Asks for an object and its parts, skipping the first `after` parts."""

    bucket: str
    key: str
    version: int = CURRENT
    after: int = 0
    limit: int = 1_000


@frozen
class GetPart(ShardQuery[ObjectAnswer]):
    """Asks for the blocks of a byte range of an uploaded part. The answer describes the part like an object."""

    bucket: str
    key: str
    upload: str
    number: int
    length: int
    offset: int = 0


@frozen
class ListAnswer:
    """A page of objects and common prefixes in UTF-8 byte order. If truncated, pass `next_after` as `after`."""

    objects: tuple[ObjectRow, ...]
    prefixes: tuple[str, ...]
    truncated: bool
    next_after: str


@frozen
class ListObjects(ShardQuery[ListAnswer]):
    """Lists up to `limit` objects and common prefixes in total, starting after `after`."""

    bucket: str
    prefix: str = ""
    delimiter: str = ""
    after: str = ""
    limit: int = 1_000


@frozen
class VersionsAnswer:
    """A page of versions, by key and then newest first. The next page starts after (next_key, next_version)."""

    versions: tuple[ObjectRow, ...]
    prefixes: tuple[str, ...]
    truncated: bool
    next_key: str
    next_version: int


@frozen
class ListVersions(ShardQuery[VersionsAnswer]):
    """Lists up to `limit` versions, delete markers and common prefixes after (after_key, after_version).

    An `after_version` of 0 skips all of `after_key`.
    """

    bucket: str
    prefix: str = ""
    delimiter: str = ""
    after_key: str = ""
    after_version: int = 0
    limit: int = 1_000
    since: int = 0
    """If set, lists only the versions from this timestamp on, and for each of their keys the version before them.

    A truncated page may then be empty. It requires shard version 21.
    """
    tombstones: bool = False
    """Instead lists each key's last deletion, as a delete marker. It requires shard version 22."""
    edited: bool = False
    """Lets the shard omit versions whose headers record no edit. A truncated page may then be empty."""


@frozen
class RecentKeys:
    keys: tuple[str, ...]


@frozen
class ListRecentKeys(ShardQuery[RecentKeys]):
    """Asks for a sample of the keys written or deleted from `since` on, newest first. It requires shard version 22."""

    bucket: str
    prefix: str
    after_key: str
    since: int
    writer: str
    """If set, omits the writes whose headers do not name this user or access key."""


@frozen
class UsageAnswer:
    buckets: tuple[Usage, ...]
    more: bool


@frozen
class GetUsage(ShardQuery[UsageAnswer]):
    """Asks for one bucket's usage or, if `bucket` is empty, for a page of all buckets after `after`."""

    bucket: str = ""
    after: str = ""
    limit: int = 1_000
    with_parts: bool = False
    """Whether to fill in `upload_bytes`, which reads one row for each part."""


@frozen
class FolderUsage:
    """The sums of some keys of one folder. `objects` and `bytes` count current objects only."""

    name: str
    objects: int = 0
    bytes: int = 0
    noncurrent: int = 0
    noncurrent_bytes: int = 0
    markers: int = 0
    deleted: int = 0
    deleted_bytes: int = 0
    uploads: int = 0
    upload_bytes: int = 0


@frozen
class FolderUsagePage:
    folders: tuple[FolderUsage, ...]
    next: bytes
    """The `first` of the next page, or empty after the last."""


@frozen
class SumFolders(ShardQuery[FolderUsagePage]):
    """Sums the keys in [first, end) by their folder below `prefix`. It reads about `limit` rows of each table."""

    bucket: str
    prefix: str
    first: bytes
    end: bytes
    limit: int = 1_000


@frozen
class Holding:
    """The number of blocks that have the same redundancy profile and the same number of missing fragments.

    `lent` means that a fragment was handed off to a device other than its assigned one.
    """

    profile: str
    missing: int
    lent: bool
    blocks: int
    bucket: str = ""


@frozen
class HoldingsAnswer:
    """Block counts by redundancy scheme and health. `counted` is False if the shard's schema has no such counts yet."""

    counted: bool
    holdings: tuple[Holding, ...]
    more: bool = False


@frozen
class GetHoldings(ShardQuery[HoldingsAnswer]):
    """Asks for a bucket's block counts by redundancy scheme and health. The cost is O(schemes in use).

    EVERY_BUCKET asks for the sum over all buckets, which costs O(buckets). With a `limit`, the answer instead has
    separate counts for that many buckets after `after`. Release 1.2 ignores `limit` and returns the sum.
    """

    bucket: str
    limit: int = 0
    after: str = ""


@frozen
class GetCounts(ShardQuery[ShardCounts]):
    """Asks for the shard's totals, for status reports. It costs O(buckets)."""


@frozen
class GcAnswer:
    rows: tuple[GcRow, ...]
    more: bool


@frozen
class GcPage(ShardQuery[GcAnswer]):
    """Asks for a page of the blocks that became garbage before the time `before`, in ID order."""

    before: Stamp
    after: BlockId = FROM_THE_START
    limit: int = 256


@frozen
class BlockPageAnswer:
    """A page of blocks, sorted by placement bits (the 16 bits of an ID that select its partition) and then by ID.

    If `more` is set, pass the last ID as `after`.
    """

    blocks: tuple[OwnedBlock, ...]
    more: bool


@frozen
class RepairPage(ShardQuery[BlockPageAnswer]):
    """Asks for a page of the blocks that need repair.

    Such a block has a missing fragment, a fragment on a device other than its assigned one, or the wrong redundancy
    scheme.
    """

    after: BlockId = FROM_THE_START
    limit: int = 256


@frozen
class BlockPage(ShardQuery[BlockPageAnswer]):
    """Asks for a page of the blocks whose placement bits are in [first, last].

    These are the 16 bits of a block's ID that determine its partition.
    """

    first: int
    last: int
    after: BlockId = FROM_THE_START
    limit: int = 256


@frozen
class BucketBlocksAnswer:
    """The blocks of one bucket that were found among `scanned` rows, sorted by (placement bits, ID).

    If `more` is set, continue after `next_after`.
    """

    blocks: tuple[OwnedBlock, ...]
    scanned: int
    next_after: BlockId
    more: bool


@frozen
class BucketBlocks(ShardQuery[BucketBlocksAnswer]):
    """Scans the next `scan` block rows of the shard, and returns those that belong to the bucket.

    The rows of all buckets have to be scanned, because there is no index by bucket.
    """

    bucket: str
    after: BlockId = FROM_THE_START
    scan: int = 256


@frozen
class FindBlocks(ShardQuery[BlockPageAnswer]):
    """Asks for the rows of `blocks`, in the order given, omitting blocks that this shard does not own.

    Raises InvalidArgument meta.limit for more than QUERY_PAGE_MAX blocks.
    """

    blocks: tuple[BlockId, ...]


@frozen
class BlockKind:
    """What several block rows have in common. Unless they are marked for repair, it locates their fragments."""

    profile: str
    layout_epoch: LayoutEpoch
    is_marked: bool


@frozen
class BlocksAfterAnswer:
    """Block IDs by kind: `ids[n]` is the concatenation of those of `kinds[n]`.

    `last` is the highest ID if the answer was cut short there. `next_first` is where the next part of the table begins.
    """

    kinds: tuple[BlockKind, ...]
    ids: tuple[bytes, ...]
    last: BlockId | None = None
    next_first: int | None = None


@frozen
class BlocksAfter(ShardQuery[BlocksAfterAnswer]):
    """Asks for the lowest block IDs above `after`, and at most `last`, in one part of the table.

    The part begins at the placement bits `first`. The shard chooses its width, so that an answer reads few pages. With
    `only_marked`, only the rows that `RepairPage` lists are considered.
    """

    first: int = 0
    after: BlockId = FROM_THE_START
    last: BlockId | None = None
    only_marked: bool = False


@frozen
class PlacedCount:
    """One row of the answer to `CountPlaced`: a number of blocks and their total size.

    Blocks are grouped by redundancy `profile`, `rank` and `slot`. `rank` is an index into `CountPlaced.slots`, so 0
    means the first selected device in the block's partition. `slot` is that device's position in the partition's device
    list.
    """

    profile: str
    rank: int
    slot: int
    blocks: int
    bytes: int


@frozen
class PlacedCounts:
    counts: tuple[PlacedCount, ...]
    stride: int = 0
    """The sampling interval that was used (`CountPlaced.stride`), or 0 if all rows were counted."""


@frozen
class CountPlaced(ShardQuery[PlacedCounts]):
    """Asks the shard to count the blocks that have fragments on a selected set of devices.

    Only blocks that use the layout (placement table) `epoch` are counted. Blocks that await repair are not counted;
    RepairPage lists those blocks.

    Each element of `slots` has one byte per partition. `slots[0]` gives the position of the first selected device in
    the partition's device list, `slots[1]` that of the second, and so on. A byte of 255 means that there is no such
    device.
    """

    epoch: LayoutEpoch
    partitions: int
    slots: tuple[bytes, ...]
    stride: int = 0
    """The sampling interval. If above 1, only the blocks whose placement bits are a multiple of it are counted."""


@frozen
class ChangesAnswer:
    """A page of changes in log order. Continue from `next_after`, even if the page is empty.

    A key appears only at its latest change, so the result is complete only once `more` is false.
    """

    changes: tuple[Change, ...]
    next_after: LogIndex
    more: bool = False


@frozen
class ChangesPage(ShardQuery[ChangesAnswer]):
    """Asks for the latest state of every key that changed after log index `after`.

    Raises Conflict meta.feed_truncated if tombstones after that index were trimmed. Then start over with a full
    listing, or set `gaps` to continue without them.
    """

    after: LogIndex
    limit: int = 256
    gaps: bool = False


@frozen
class FencesAnswer:
    """The fencing tokens, sorted by job. All jobs with an ID below `floor` have finished."""

    floor: JobId
    fences: tuple[Fence, ...]


@frozen
class GetFences(ShardQuery[FencesAnswer]):
    """Asks for the shard's fencing tokens, except those of jobs that it knows have finished."""


# Queries about multipart uploads.


@frozen
class CompletedAnswer:
    completed: CompletedRow | None


@frozen
class FindCompleted(ShardQuery[CompletedAnswer]):
    """Asks for the result of a recently completed upload."""

    bucket: str
    key: str
    upload: str


@frozen
class UploadAnswer:
    upload: UploadRow | None


@frozen
class GetUpload(ShardQuery[UploadAnswer]):
    bucket: str
    key: str
    upload: str


@frozen
class UploadsAnswer:
    """A page of uploads and common prefixes. Uploads are sorted by key, start time and upload ID."""

    uploads: tuple[UploadRow, ...]
    prefixes: tuple[str, ...]
    truncated: bool


@frozen
class ListUploads(ShardQuery[UploadsAnswer]):
    """Lists the uploads after (after_key, after_upload). An empty `after_upload` skips all of `after_key`."""

    bucket: str
    prefix: str = ""
    delimiter: str = ""
    after_key: str = ""
    after_upload: str = ""
    limit: int = 1_000


@frozen
class PartsAnswer:
    """A page of an upload's parts. `upload` is None if it does not exist."""

    upload: UploadRow | None
    parts: tuple[PartRow, ...]
    truncated: bool


@frozen
class ListParts(ShardQuery[PartsAnswer]):
    """Lists the parts with a number greater than `after`."""

    bucket: str
    key: str
    upload: str
    after: int = 0
    limit: int = 1_000


UploadQuery = GetUpload | ListParts | FindCompleted
"""The upload queries that concern a single key."""


# The unions of all the above.

KeyedQuery = HeadObject | GetObject | GetBlocks | GetPartBounds | GetObjectParts | GetPart | UploadQuery
"""Queries that the router sends to the shard that owns their (bucket, key)."""
