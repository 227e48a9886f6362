"""Selects the saved object versions to restore, and determines their destination bucket, key and version."""

from collections.abc import Callable, Iterable, Iterator
from dataclasses import replace

from dwd.base.errors import InvalidArgument
from dwd.base.frozen import fast_dataclass
from dwd.base.ids import Stamp
from dwd.base.limits import BUNDLED_BYTES_MAX, KEY_BYTES_MAX
from dwd.base.versions import DISPLACED, DRAFTED, LATEST, NULL_VERSION, UNLOCKED, Versioning, is_hidden_version
from dwd.features.backup.core.saved import SavedBlock, SavedVersion, VersionName
from dwd.features.backup.restore.core.spec import RestoreSpec, VersionChoice
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.replication.rows import Content, Slot
from dwd.meta.core.shard.restore.commands import SoughtVersion
from dwd.objects.core.headers import decode_headers

ROW_BYTES = 512
PART_BYTES = 16


@fast_dataclass
class Item:
    """A saved object version and its destination. `slot` is the key and version ID that it gets in `bucket`."""

    saved: SavedVersion
    bucket: str
    slot: Slot
    content: Content
    resume: VersionName | None = None
    """The name after which a scan can resume. It is set only on a key's latest version, which is yielded last."""
    listed_as: str = ""
    """The version's ID, if a selective restore has asked for it by that."""
    absence: str = ""
    """Why the backup cannot supply a version that a selective restore has asked for. Such an item has no data."""

    @property
    def is_conflict_record(self) -> bool:
        """Whether the version records a write that lost a conflict with another region.

        Such a record has meaning only among the regions that produced it, so it is not restored as a version.
        """
        return is_hidden_version(self.slot.name)

    @property
    def is_restorable(self) -> bool:
        return not self.is_conflict_record and not self.saved.lacks_data

    @property
    def is_one_small_block(self) -> bool:
        """Whether the version's data is one block that is small enough to be handled in a batch."""
        blocks = self.saved.blocks
        return len(blocks) == 1 and blocks[0].length <= BUNDLED_BYTES_MAX and not (self.content.parts or blocks[0].salt)

    @property
    def needs_versioning(self) -> bool:
        return self.slot.name != NULL_VERSION or self.content.marker or self.content.lock != UNLOCKED

    @property
    def version_lookup(self) -> SoughtVersion:
        return SoughtVersion(slot=self.slot, modified=self.content.modified)

    @property
    def latest_lookup(self) -> SoughtVersion:
        return SoughtVersion(slot=Slot(key=self.slot.key, name=LATEST))

    @property
    def command_bytes(self) -> int:
        """The item's approximate size in a command, in bytes."""
        content = self.content
        texts = len(self.slot.key.encode()) + len(content.headers) + len(content.sealing) + len(content.checksum)
        parts = sum(PART_BYTES + len(part.checksum) for part in content.parts) if content.parts else 0
        return ROW_BYTES + texts + parts + len(self.saved.inline or b"")

    def __str__(self) -> str:
        return f"{self.bucket}/{self.slot.key[:200]!r}"


class Chooser:
    """Selects the versions to restore from a stream sorted by `VersionName`, buffering at most one."""

    def __init__(self, spec: RestoreSpec) -> None:
        self._spec = spec
        self._newest: SavedVersion | None = None

    def feed_version(self, saved: SavedVersion) -> Iterator[Item]:
        """Consumes one version, and yields the items whose selection is now decided."""
        name, which = saved.name, self._spec.versions
        if which is VersionChoice.CONFLICTS:
            if is_hidden_version(name.version):
                key = f"{self._spec.key_for(name.key)}.conflict-{name.version - DISPLACED:016x}"
                content = replace(saved.content, modified=Stamp(name.version - DISPLACED))
                yield replace(self._make_item(saved, name), slot=Slot(key=key, name=NULL_VERSION), content=content)
            return
        if self._newest and (self._newest.name.bucket, self._newest.name.key) != (name.bucket, name.key):
            yield from self.finish()
        older: SavedVersion | None = saved
        newer = self._newest is None or saved.content.modified > self._newest.content.modified
        if newer and not is_hidden_version(name.version):
            older, self._newest = self._newest, saved
        if older and which is VersionChoice.ALL:
            yield self._make_item(older)

    def finish(self) -> Iterator[Item]:
        """Yields the buffered version, which is the latest of its object key, if it is to be restored."""
        newest, self._newest = self._newest, None
        if newest and (self._spec.versions is VersionChoice.ALL or not newest.content.marker):
            yield self._make_item(newest, VersionName(bucket=newest.name.bucket, key=newest.name.key, version=DRAFTED))

    def _make_item(self, saved: SavedVersion, resume: VersionName | None = None) -> Item:
        bucket, key = self._spec.bucket_for(saved.name.bucket), self._spec.key_for(saved.name.key)
        slot = Slot(key=key, name=saved.name.version)
        return Item(saved=saved, bucket=bucket, slot=slot, content=saved.content, resume=resume)


def fit_to_bucket(item: Item, row: BucketRow, which: VersionChoice) -> Item:
    """Returns the item without any version ID or object lock that the destination bucket cannot store.

    Raises InvalidArgument instead if all versions were requested.
    """
    unnamed = row.versioning is Versioning.OFF and item.needs_versioning
    if not unnamed and (row.object_lock or item.content.lock == UNLOCKED):
        return item
    if which is VersionChoice.ALL:
        raise InvalidArgument(
            "restore.bucket_unfit",
            f"{item} requires {'versioning' if unnamed else 'object lock'}, which is not enabled on bucket {row.name}",
            hint="enable it, restore into a new bucket with --to-bucket, or pass --versions latest",
        )
    slot = replace(item.slot, name=NULL_VERSION) if unnamed else item.slot
    return replace(item, slot=slot, content=replace(item.content, lock=UNLOCKED))


def check_destination_key(item: Item, *, customers: bool) -> None:
    """Checks that the version can be restored under its destination key. Raises InvalidArgument.

    `customers` says whether the version is encrypted with a customer-provided key (SSE-C), which forbids renaming.
    """
    if not 0 < len(item.slot.key.encode()) <= KEY_BYTES_MAX:
        message = f"the new key of {item} must be 1 to {KEY_BYTES_MAX} bytes long"
        raise InvalidArgument("restore.key_length", message, hint="choose another prefix map")
    if customers and (item.bucket, item.slot.key) != (item.saved.name.bucket, item.saved.name.key):
        message = f"{item} is encrypted with a customer-provided key (SSE-C) and cannot be renamed"
        raise InvalidArgument("restore.customer_key", message, hint="restore it in place, or into a new cluster")


def look_alike(one: Content, other: Content) -> bool:
    """Returns whether two versions look the same to clients.

    The storage class is ignored, because lifecycle rules change it.
    """
    if (one.size, one.etag, one.checksum, one.marker) != (other.size, other.etag, other.checksum, other.marker):
        return False
    if one.headers == other.headers:
        return True
    left, right = (replace(decode_headers(c.headers), storage_class="", restored_until_ms=0) for c in (one, other))
    return left == right


def split_by_size[A](
    values: Iterable[A], size_of: Callable[[A], int], *, bytes_max: int, count_max: int
) -> list[list[A]]:
    """Splits the values, in order, into groups within both limits. A value above `bytes_max` is a group of its own."""
    groups, size = list[list[A]](), 0
    for value in values:
        size += (more := size_of(value))
        if not groups or size > bytes_max or len(groups[-1]) == count_max:
            groups.append([])
            size = more
        groups[-1].append(value)
    return groups


def iter_block_offsets(saved: SavedVersion) -> Iterator[tuple[int, int, SavedBlock]]:
    """Yields (offset in the object, part index, block) for each block."""
    sizes, offset, part, end = saved.content.list_sizes, 0, -1, 0
    for block in saved.blocks:
        while offset >= end:
            part += 1
            end += sizes[part]
        yield offset, part, block
        offset += block.plain or block.length
