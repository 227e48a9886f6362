"""Holds the state that a shard's commands share: the transaction, pending counter changes, and cached settings.

Changes to counters (usage per bucket, blocks per placement layout, totals) are summed in memory. They are written once
per batch of Raft log entries.

Replicas may batch the same entries differently, but must end up with identical tables. For example, one replica applies
+1 and -1 in two batches and writes a row. Another sums them to zero in one batch and writes nothing. So a row whose
counts are all zero is deleted.
"""

from operator import itemgetter

from dwd.base.blocks import StoredBlock
from dwd.base.errors import Busy, Conflict, InvalidArgument, InvariantViolation
from dwd.base.ids import LayoutEpoch, RegionId
from dwd.base.limits import KEY_BYTES_MAX
from dwd.base.regions import region_closed_error
from dwd.meta.core.shard import classes, holdings
from dwd.meta.core.shard.bundles import schema as bundles
from dwd.meta.core.shard.changelog.recorder import ChangelogWriter
from dwd.meta.core.shard.commands import SALT_BYTES_MAX, SEALING_BYTES_MAX
from dwd.meta.core.shard.outbox.recorder import Outbox
from dwd.meta.core.shard.replication import schema
from dwd.meta.core.shard.resharding import bounds
from dwd.meta.core.shard.resharding.bounds import Bounds
from dwd.meta.core.shard.resharding.commands import KEY_ELSEWHERE
from dwd.meta.core.shard.restore.trackers import ChangeTrackers
from dwd.meta.core.shard.trash.state import TrashState
from dwd.meta.core.tx import At, Tx

BUCKET_NAME_BYTES_MAX = 255
HEADERS_BYTES_MAX = 16 * 1024
ETAG_CHARACTERS_MAX = 128
CHECKSUM_CHARACTERS_MAX = 512
GATES_MAX = 10_000
"""The most buckets in each per-bucket cache of `Shard`. A full cache is cleared."""

_OPEN = (0, False)


class Shard:
    """The state of one shard while it applies batches of Raft log entries. Only the applying thread may use it."""

    def __init__(self, tx: Tx) -> None:
        self.tx = tx
        self.history = ChangelogWriter(tx)
        self.trackers = ChangeTrackers(tx)
        self.outbox = Outbox(tx)
        self.trash = TrashState(tx)
        self._usage: dict[str, list[int]] = {}
        self._layouts: dict[int, int] = {}
        self._holdings: dict[holdings.HoldingKey, int] = {}
        self._holdings_counted: bool | None = None
        self._classes_kept: bool | None = None
        self._has_remote_tiers: bool | None = None
        self._bundles_kept: bool | None = None
        self._counters: dict[str, int] = {}
        self._gates: dict[str, tuple[int, bool]] = {}
        self._regions: dict[str, RegionId] = {}
        self._admitted_epoch = 0
        self._strong_buckets: frozenset[str] | None = None
        self._refusal: str | None = None
        self._layout_fence: int | None = None
        self._bounds: Bounds | None = None
        self._trims: bool | None = None
        self._closed: bool | None = None

    def add_usage(
        self, bucket: str, *, objects: int = 0, size: int = 0, uploads: int = 0, packed: int = 0, stored: int = 0
    ) -> None:
        """Adds these amounts to a bucket's usage counters.

        `packed` is the plaintext size of the data in blocks. `stored` is its size after compression and encryption.
        """
        counts = self._usage.setdefault(bucket, [0, 0, 0, 0, 0])
        counts[0] += objects
        counts[1] += size
        counts[2] += uploads
        counts[3] += packed
        counts[4] += stored

    def read_usage(self, bucket: str) -> tuple[int, int]:
        """Returns the bucket's object and byte counts, including this batch's changes."""
        row = self.tx.row("SELECT objects, bytes FROM buckets WHERE bucket = ?", (bucket,)) or (0, 0)
        counts = self._usage.get(bucket, (0, 0))
        return row[0] + counts[0], row[1] + counts[1]

    def add_layout_refs(self, epoch: LayoutEpoch, blocks: int) -> None:
        """Adjusts the number of rows in `blocks` and `gc` that reference the layout.

        Garbage blocks in remote tiers do not count. Deleting them needs no layout, and the remote storage may be
        permanently gone.
        """
        self._layouts[epoch] = self._layouts.get(epoch, 0) + blocks

    def hold(self, stored: StoredBlock, bucket: str, blocks: int) -> None:
        """Adjusts the bucket's count of blocks with the same redundancy scheme and health as `stored`."""
        self.add_holdings(holdings.make_count_key(stored, bucket), blocks)

    def add_holdings(self, key: holdings.HoldingKey, blocks: int) -> None:
        self._holdings[key] = self._holdings.get(key, 0) + blocks

    def add_to_counter(self, counter: str, change: int) -> None:
        self._counters[counter] = self._counters.get(counter, 0) + change

    def flush(self) -> None:
        """Writes the counters that the batch changed."""
        tx = self.tx
        self.history.flush()
        self.outbox.flush()
        self.trash.flush()
        if self._usage:
            for bucket, counts in self._usage.items():
                tx.run(
                    "INSERT INTO buckets VALUES (?1, 0, 0, ?2, ?3, ?4, ?5, ?6) ON CONFLICT DO UPDATE SET"
                    " objects = objects + ?2, bytes = bytes + ?3, uploads = uploads + ?4, packed = packed + ?5,"
                    " stored = stored + ?6",
                    (bucket, *counts),
                )
                tx.run(
                    "DELETE FROM buckets WHERE bucket = ? AND epoch = 0 AND objects = 0 AND bytes = 0 AND uploads = 0"
                    " AND packed = 0 AND stored = 0",
                    (bucket,),
                )
            self._usage.clear()
        if self._layouts:
            for epoch, blocks in filter(itemgetter(1), self._layouts.items()):
                tx.run(
                    "INSERT INTO layout_use VALUES (?1, ?2) ON CONFLICT DO UPDATE SET blocks = blocks + ?2",
                    (epoch, blocks),
                )
                tx.run("DELETE FROM layout_use WHERE layout_epoch = ? AND blocks = 0", (epoch,))
            self._layouts.clear()
        if self._holdings:
            if self._holdings_counted is None:
                self._holdings_counted = holdings.has_block_counts(tx)
            if self._holdings_counted:
                holdings.apply_count_changes(tx, self._holdings)
            self._holdings.clear()
        if self._counters:
            for name, change in self._counters.items():
                tx.run("UPDATE counters SET value = value + ? WHERE name = ?", (change, name))
            self._counters.clear()

    def supports_classes(self) -> bool:
        """Returns whether the shard's current schema version supports storage classes."""
        if self._classes_kept is None:
            self._classes_kept = classes.is_supported(self.tx)
        return self._classes_kept

    def supports_remote_tiers(self) -> bool:
        """Returns whether the shard's current schema version supports remote tiers."""
        if self._has_remote_tiers is None:
            self._has_remote_tiers = classes.supports_remote_tiers(self.tx)
        return self._has_remote_tiers

    def keeps_bundles(self) -> bool:
        """Returns whether the shard's current schema version lets small objects share blocks."""
        if self._bundles_kept is None:
            self._bundles_kept = bundles.is_supported(self.tx)
        return self._bundles_kept

    def bounds(self) -> Bounds:
        if self._bounds is None:
            self._bounds = bounds.read_bounds(self.tx)
        return self._bounds

    def is_trimming(self) -> bool:
        """Returns whether the shard still has to delete rows that a split gave to its sibling."""
        if self._trims is None:
            self._trims = bounds.read_trim_bounds(self.tx) is not None
        return self._trims

    def end_trimming(self) -> None:
        self.tx.run("DELETE FROM trimming")
        self._trims = False

    def is_closed(self) -> bool:
        if self._closed is None:
            self._closed = bounds.is_closed(self.tx)
        return self._closed

    def close(self, resharding_id: int, voters: bytes, at: At) -> None:
        """Closes the shard for a split or merge."""
        self.tx.run("INSERT INTO closing VALUES (1, ?, ?, ?, ?)", (resharding_id, at.index, at.stamp, voters))
        self._closed = True

    def reopen(self) -> None:
        self.tx.run("DELETE FROM closing")
        self._closed = False

    def require_key_in_shard(self, bucket: str, key: bytes) -> None:
        """Raises Conflict KEY_ELSEWHERE if the key belongs to another shard."""
        if not self.bounds().contains(bucket, key):
            raise Conflict(KEY_ELSEWHERE, "the shard was split between the keys of the request", hint="try again")

    def own_region_if_replicated(self, bucket: str) -> RegionId:
        """Returns this region's ID if the bucket is replicated to other regions, or else 0."""
        known = self._regions.get(bucket)
        if known is None:
            row = (
                self.tx.row("SELECT own FROM shares WHERE bucket = ?", (bucket,))
                if schema.is_supported(self.tx)
                else None
            )
            if len(self._regions) >= GATES_MAX:
                self._regions.clear()
            known = self._regions[bucket] = RegionId(0 if row is None else row[0])
        return known

    def invalidate_region(self, bucket: str) -> None:
        """Invalidates the cached result of `own_region_if_replicated`."""
        self._regions.pop(bucket, None)

    def oldest_allowed_layout(self) -> int:
        """Returns the oldest layout epoch that new blocks may use."""
        if self._layout_fence is None:
            row = self.tx.row("SELECT value FROM counters WHERE name = 'layout_fence'")
            self._layout_fence = 0 if row is None else int(row[0])
        return self._layout_fence

    def fence_layouts(self, below: LayoutEpoch) -> None:
        self.tx.run("UPDATE counters SET value = max(value, ?) WHERE name = 'layout_fence'", (below,))
        self._layout_fence = None

    def set_bucket_epoch(self, bucket: str, epoch: int, *, sealed: bool) -> None:
        self.tx.run(
            "INSERT INTO buckets VALUES (?1, ?2, ?3, 0, 0, 0, 0, 0) ON CONFLICT DO UPDATE SET epoch = ?2, sealed = ?3",
            (bucket, epoch, int(sealed)),
        )
        self._gates.pop(bucket, None)

    def read_bucket_state(self, bucket: str) -> tuple[int, bool]:
        """Returns the bucket's epoch (the version of its settings), and whether it is closed to writes for deletion."""
        known = self._gates.get(bucket)
        if known is None:
            row = self.tx.row("SELECT epoch, sealed FROM buckets WHERE bucket = ?", (bucket,))
            known = _OPEN if row is None else (row[0], bool(row[1]))
            if len(self._gates) >= GATES_MAX:
                self._gates.clear()
            self._gates[bucket] = known
        return known

    def set_write_gate(self, revision: int, refusal: str) -> None:
        """Blocks local writes with the error message `refusal`, or allows them if the message is empty.

        `revision` is the revision of the multi-region (federation) configuration. The call does nothing unless
        `revision` is newer than the stored revision.
        """
        self.tx.run(
            "INSERT INTO write_gate VALUES (1, ?1, ?2)"
            " ON CONFLICT DO UPDATE SET revision = ?1, refusal = ?2 WHERE revision < ?1",
            (revision, refusal),
        )
        self._refusal = self._strong_buckets = None

    def strong_buckets(self) -> frozenset[str]:
        """Returns the names of the strongly consistent buckets, whose writes go through Paxos between regions."""
        if self._strong_buckets is None:
            statement = "SELECT bucket FROM pacts WHERE era > 0 AND state IS NOT NULL"
            self._strong_buckets = frozenset(
                row[0] for row in (self.tx.rows(statement) if schema.is_supported(self.tx) else ())
            )
        return self._strong_buckets

    def check_local_write(self, bucket: str, key: bytes, epoch: int) -> None:
        """Checks that this region may write the key.

        Raises Unavailable geo.region_closed if the region refuses writes, and the errors of `check_key_writable`.
        """
        if self._refusal is None:
            row = self.tx.row("SELECT refusal FROM write_gate") if schema.is_supported(self.tx) else None
            self._refusal = "" if row is None else row[0]
        if self._refusal:
            raise region_closed_error(self._refusal)
        self.check_key_writable(bucket, key, epoch)

    def check_key_writable(self, bucket: str, key: bytes, epoch: int) -> None:
        """Checks that the key is valid and belongs to this shard, and that its bucket accepts writes.

        `epoch` is the bucket's epoch as the proposer read it. Raises InvalidArgument for a bad key or bucket name,
        Conflict for a stale epoch or another shard's key, and Busy while the bucket is being deleted.

        Unlike `check_local_write`, it does not check that the region accepts writes. Use it for a version that already
        exists in another region or storage class.
        """
        if not 0 < len(key) <= KEY_BYTES_MAX:
            raise InvalidArgument("meta.key_length", f"a key has 1 to {KEY_BYTES_MAX} bytes of UTF-8")
        if not bucket or len(bucket) > BUCKET_NAME_BYTES_MAX or "\0" in bucket:
            raise InvalidArgument("meta.bucket_name", "not a bucket name")
        self.require_key_in_shard(bucket, key)
        newest, sealed = self.read_bucket_state(bucket)
        if epoch < newest:
            raise Conflict("meta.bucket_stale", f"bucket {bucket} changed meanwhile", epoch=newest)
        if sealed and epoch == newest:
            raise Busy("meta.bucket_sealed", f"bucket {bucket} is being deleted")
        self._admitted_epoch = epoch

    def fence_stale_writers(self, bucket: str) -> None:
        """Advances the bucket's epoch to that of the last validated write, so that older epochs are rejected."""
        if self.read_bucket_state(bucket)[0] < self._admitted_epoch:
            self.set_bucket_epoch(bucket, self._admitted_epoch, sealed=False)


def check_metadata(*, size: int, etag: str, headers: bytes, checksum: str) -> None:
    """Raises InvalidArgument if the metadata of an object or part exceeds its limits."""
    if size < 0:
        raise InvalidArgument("meta.size", "a size is not negative")
    if len(headers) > HEADERS_BYTES_MAX:
        raise InvalidArgument("meta.headers_length", f"headers take more than {HEADERS_BYTES_MAX} bytes")
    if len(etag) > ETAG_CHARACTERS_MAX or len(checksum) > CHECKSUM_CHARACTERS_MAX:
        raise InvalidArgument("meta.facts_length", "an etag or checksum is too long")


def check_key_envelope(sealing: bytes, salt: bytes = b"") -> None:
    """Raises InvalidArgument if an object's encryption key envelope or a part's salt is too long."""
    if len(sealing) > SEALING_BYTES_MAX or len(salt) > SALT_BYTES_MAX:
        raise InvalidArgument("meta.sealing_length", "what says how bytes are sealed is too long")


def require_one_row_changed(changed: int, what: str) -> None:
    """Raises InvariantViolation unless a statement changed exactly one row."""
    if changed != 1:
        raise InvariantViolation(f"{what}: {changed} rows changed instead of one")
