"""Questions to a shard. Pages are bounded by `limit` and by QUERY_PAGE_MAX, whichever is less."""

from __future__ import annotations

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
"""Keys and headers of a page: it ends with the item that goes beyond, and still fits a message between nodes."""
FROM_THE_START = BlockId(b"")
EVERY_BUCKET = ""


@frozen
class ObjectAnswer:
    """`object` None: there is none. `inline` as stored (encrypted). `blocks` are the first of the wanted range, in
    order, with `more` when the range goes on: ask GetBlocks with the row's manifest from where they end.
    """

    object: ObjectRow | None
    inline: bytes | None = field(default=None, repr=False)
    blocks: tuple[PlacedBlock, ...] = ()
    more: bool = False


@frozen
class HeadObject(ShardQuery[ObjectAnswer]):
    """The row alone."""

    bucket: str
    key: str
    version: int = CURRENT
    """A stamp, or as `dwd.base.versions` names them. With LATEST the answer may be a delete marker."""
    imported_as: str = ""
    """Asks instead for the version that had this ID on another server. Set only where `Imported` may be."""


@frozen
class GetObject(ShardQuery[ObjectAnswer]):
    """The row with inline bytes or up to `limit` blocks that cover the bytes from `offset` to `offset + length`

    (`length` -1: to the end; `suffix` >= 0: the last so many bytes instead).
    """

    bucket: str
    key: str
    offset: int = 0
    length: int = -1
    suffix: int = -1
    limit: int = 64
    version: int = CURRENT
    """As in HeadObject."""


@frozen
class BlocksAnswer:
    """In order of offset."""

    blocks: tuple[PlacedBlock, ...]
    more: bool


@frozen
class GetBlocks(ShardQuery[BlocksAnswer]):
    """More blocks of a manifest that an ObjectAnswer named. Raises NotFound meta.no_such_manifest: the object was
    replaced and its blocks are going.
    """

    bucket: str
    key: str
    manifest: int
    offset: int
    length: int
    limit: int = 64
    even_deleted: bool = False
    """Also reads what is left of a deleted object's list. The caller must check the answer for gaps."""


@frozen
class PartBounds:
    """Bytes [offset, offset + size) of an object are its part. `checksum` is empty where none is known."""

    offset: int
    size: int
    checksum: str = ""
    etag: str = ""
    """Of the whole object; empty in answers of earlier daemons."""


@frozen
class PartBoundsAnswer:
    part: PartBounds | None


@frozen
class GetPartBounds(ShardQuery[PartBoundsAnswer]):
    """Where part `number` (from 1, in order of the parts) of a multipart object lies. None: no such part."""

    bucket: str
    key: str
    number: int
    version: int = CURRENT


@frozen
class ObjectPart:
    """`checksum` is empty where none is known."""

    size: int
    checksum: str


@frozen
class ObjectPartsAnswer:
    """`parts` is empty of an object that was put whole."""

    object: ObjectRow | None
    parts: tuple[ObjectPart, ...]


@frozen
class GetObjectParts(ShardQuery[ObjectPartsAnswer]):
    """An object, and its parts behind the first `after` ones."""

    bucket: str
    key: str
    version: int = CURRENT
    after: int = 0
    limit: int = 1_000


@frozen
class GetPart(ShardQuery[ObjectAnswer]):
    """A part as if it were an object, with the blocks of `length` bytes from `offset` on."""

    bucket: str
    key: str
    upload: str
    number: int
    length: int
    offset: int = 0


@frozen
class ListAnswer:
    """Both in UTF-8 byte order. `next_after` is the greatest of both when truncated: pass it as `after`."""

    objects: tuple[ObjectRow, ...]
    prefixes: tuple[str, ...]
    truncated: bool
    next_after: str


@frozen
class ListObjects(ShardQuery[ListAnswer]):
    """Objects and common prefixes greater than `after`, together at most `limit`."""

    bucket: str
    prefix: str = ""
    delimiter: str = ""
    after: str = ""
    limit: int = 1_000


@frozen
class VersionsAnswer:
    """By key, newest first. `next_key` and `next_version` are where it ends: the next page goes on behind them."""

    versions: tuple[ObjectRow, ...]
    prefixes: tuple[str, ...]
    truncated: bool
    next_key: str
    next_version: int


@frozen
class ListVersions(ShardQuery[VersionsAnswer]):
    """Versions, delete markers and common prefixes after (after_key, after_version), together at most `limit`. An
    `after_version` of 0 skips all of `after_key`.
    """

    bucket: str
    prefix: str = ""
    delimiter: str = ""
    after_key: str = ""
    after_version: int = 0
    limit: int = 1_000


@frozen
class UsageAnswer:
    buckets: tuple[Usage, ...]
    more: bool


@frozen
class GetUsage(ShardQuery[UsageAnswer]):
    """Of one bucket, or a page of all after `after` when `bucket` is empty."""

    bucket: str = ""
    after: str = ""
    limit: int = 1_000


@frozen
class Holding:
    """`blocks` stored under `profile`, each with so many fragments missing. `lent`: one lies on another device than its
    own.
    """

    profile: str
    missing: int
    lent: bool
    blocks: int
    bucket: str = ""


@frozen
class HoldingsAnswer:
    """`counted` False: the group's version does not count them yet."""

    counted: bool
    holdings: tuple[Holding, ...]
    more: bool = False


@frozen
class GetHoldings(ShardQuery[HoldingsAnswer]):
    """How the blocks of a bucket are stored; O(schemes in use). For EVERY_BUCKET it is the sum, in O(buckets).

    With a `limit`, it lists that many buckets after `after`, each by name. Release 1.2 returns the sum instead.
    """

    bucket: str
    limit: int = 0
    after: str = ""


@frozen
class GetCounts(ShardQuery[ShardCounts]):
    """For the status; O(buckets)."""


@frozen
class GcAnswer:
    rows: tuple[GcRow, ...]
    more: bool


@frozen
class GcPage(ShardQuery[GcAnswer]):
    """Blocks to collect that were given up before `before`, by block id after `after`."""

    before: Stamp
    after: BlockId = FROM_THE_START
    limit: int = 256


@frozen
class BlockPageAnswer:
    """By (placement bits, id). `more`: pass the last id as `after`."""

    blocks: tuple[OwnedBlock, ...]
    more: bool


@frozen
class RepairPage(ShardQuery[BlockPageAnswer]):
    """Blocks with hand-offs or missing fragments, or in another profile than wanted, after `after`."""

    after: BlockId = FROM_THE_START
    limit: int = 256


@frozen
class BlockPage(ShardQuery[BlockPageAnswer]):
    """Blocks whose 16 placement bits are in [first, last], after `after`."""

    first: int
    last: int
    after: BlockId = FROM_THE_START
    limit: int = 256


@frozen
class BucketBlocksAnswer:
    """What a stretch of `scanned` rows holds of a bucket, by (placement bits, id). `more`: go on after `next_after`."""

    blocks: tuple[OwnedBlock, ...]
    scanned: int
    next_after: BlockId
    more: bool


@frozen
class BucketBlocks(ShardQuery[BucketBlocksAnswer]):
    """Blocks of one bucket among the next `scan` rows after `after`: no index serves this, a walk over all does."""

    bucket: str
    after: BlockId = FROM_THE_START
    scan: int = 256


@frozen
class FindBlocks(ShardQuery[BlockPageAnswer]):
    """Those of `blocks` that exist here, in the order asked. What is not answered is no block of this shard.
    Raises InvalidArgument meta.limit for more than QUERY_PAGE_MAX.
    """

    blocks: tuple[BlockId, ...]


@frozen
class PlacedCount:
    """Blocks of one scheme whose partition has the (rank + 1)th of the devices asked for at `slot` of its list.
    `bytes` are the blocks'.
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
    """The query's stride, or 0 if all rows were counted."""


@frozen
class CountPlaced(ShardQuery[PlacedCounts]):
    """How many blocks of a layout have fragments on certain devices, counted where the rows are. `slots[r]` has a byte
    for each partition: the place in its list of the (r + 1)th of these devices, 255 when there are no more. Blocks
    that await repair are not counted: RepairPage shows them.
    """

    epoch: LayoutEpoch
    partitions: int
    slots: tuple[bytes, ...]
    stride: int = 0
    """If above 1, only a sample is read: the rows whose placement bits are a multiple of it."""


@frozen
class ChangesAnswer:
    """In order of the log. `next_after` continues, also when nothing came. Until `more` is false, keys may be missing
    that changed before those that came: they changed again since, and come later.
    """

    changes: tuple[Change, ...]
    next_after: LogIndex
    more: bool = False


@frozen
class ChangesPage(ShardQuery[ChangesAnswer]):
    """The change feed after log index `after`: the latest state of every key changed since. Raises Conflict
    meta.feed_truncated when deletions after `after` were forgotten: start over with a full listing, or go on with
    `gaps`, which leaves those out.
    """

    after: LogIndex
    limit: int = 256
    gaps: bool = False


@frozen
class FencesAnswer:
    """By job."""

    floor: JobId
    fences: tuple[Fence, ...]


@frozen
class GetFences(ShardQuery[FencesAnswer]):
    """The jobs that this shard remembers, but for those it knows to be over."""


# Questions to a shard about multipart uploads.


@frozen
class CompletedAnswer:
    completed: CompletedRow | None


@frozen
class FindCompleted(ShardQuery[CompletedAnswer]):
    """What an upload became that was completed not long ago."""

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
    """Uploads by (key, initiated, upload), and common prefixes."""

    uploads: tuple[UploadRow, ...]
    prefixes: tuple[str, ...]
    truncated: bool


@frozen
class ListUploads(ShardQuery[UploadsAnswer]):
    """Those after (after_key, after_upload); an empty `after_upload` skips all of `after_key`."""

    bucket: str
    prefix: str = ""
    delimiter: str = ""
    after_key: str = ""
    after_upload: str = ""
    limit: int = 1_000


@frozen
class PartsAnswer:
    """`upload` None: there is no such upload."""

    upload: UploadRow | None
    parts: tuple[PartRow, ...]
    truncated: bool


@frozen
class ListParts(ShardQuery[PartsAnswer]):
    """Parts with a number greater than `after`."""

    bucket: str
    key: str
    upload: str
    after: int = 0
    limit: int = 1_000


UploadQuery = GetUpload | ListParts | FindCompleted
"""Those about one key."""


# The unions of all the above.

KeyedQuery = HeadObject | GetObject | GetBlocks | GetPartBounds | GetObjectParts | GetPart | UploadQuery
"""Queries that the router sends to the owner of their (bucket, key)."""
