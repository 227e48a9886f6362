"""Chooses the versions of a selective restore: those in an uploaded list, or those that the cluster cannot read.

It looks each key up in the backup, and so reads little more than the chosen versions. A version that the backup cannot
supply becomes an item without data, whose `absence` says why.

Invariant: every saved version of a chosen key passes through the `Chooser`. So only the key's real latest version
counts as the latest, and an old one never becomes current.
"""

from collections import deque
from collections.abc import AsyncIterator, Sequence, Set
from dataclasses import replace

from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.ids import Stamp
from dwd.base.versions import DRAFTED, NULL_VERSION, Versioning
from dwd.blocks.healing.readability import Readability
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import SavedVersion, VersionName
from dwd.features.backup.repository.view import View
from dwd.features.backup.restore import version_lists
from dwd.features.backup.restore.core.items import Chooser, Item
from dwd.features.backup.restore.core.spec import RestoreSpec
from dwd.features.backup.restore.version_lists import ListedRange
from dwd.meta.core.shard.replication.rows import Content, Slot
from dwd.meta.core.shard.restore.commands import InspectedVersion
from dwd.objects.context import format_version_id
from dwd.objects.core.names import parse_version, version_name
from dwd.objects.damaged_versions import ScanPosition
from dwd.objects.version_ids import NO_VERSION

KEYS_A_CHECKPOINT = 256
"""After how many keys a pass says where it can resume."""
VERSIONS_A_LOOK = 8_192
"""How many listed versions of one key are looked up together."""
_FIRST = VersionName(bucket="", key="", version=0)
_LAST = VersionName(bucket="\U0010ffff", key="", version=0)

Listed = tuple[str, str, str]
"""A bucket, a key and a version ID. Without an ID, it only says that the list has come to that key."""


class Selection:
    """One pass over the chosen versions of the keys above `after` and up to `last`."""

    def __init__(
        self, dr: DrContext, spec: RestoreSpec, view: View, after: VersionName | None, last: VersionName | None
    ) -> None:
        self._dr, self._spec, self._view = dr, spec, view
        self._passed, self._last = after or _FIRST, last or _LAST
        self._ranges = deque[tuple[VersionName, VersionName]]()
        self._surviving = set[tuple[str, str]]()
        """The keys ahead whose object without a version ID is damaged, but not lost."""

    async def iter_items(self) -> AsyncIterator[Item | VersionName]:
        """Yields the items in the order of their keys, and now and then a name after which a pass can resume."""
        if self._spec.only:
            self._ranges += sorted(map(_bound_range, await version_lists.read_ranges(self._dr, self._spec.only)))
        listed = self._iter_damaged() if self._spec.damaged else self._iter_uploaded()
        async for start, wanted in self._group_by_key(listed):
            async for earlier in self._iter_ranges(start):
                yield earlier
            if wanted:
                async for item in self._iter_key(start, wanted):
                    yield item
            else:
                yield start
        async for earlier in self._iter_ranges(self._last):
            yield earlier

    async def _group_by_key(self, listed: AsyncIterator[Listed]) -> AsyncIterator[tuple[VersionName, set[str]]]:
        """Yields the name before each key with the key's IDs. A name without IDs is one at which a pass can resume."""
        start, wanted, keys = self._passed, set[str](), 0
        async for bucket, key, version in listed:
            following = VersionName(bucket=bucket, key=key, version=0)
            if following >= self._last:
                break
            if wanted and (following != start or len(wanted) == VERSIONS_A_LOOK):
                yield start, wanted
                wanted, keys = set(), keys + 1
            if following > start and (keys >= KEYS_A_CHECKPOINT or not version):
                yield following, set()
                keys = 0
            start = following
            if version:
                wanted.add(version)
        if wanted:
            yield start, wanted

    async def _iter_uploaded(self) -> AsyncIterator[Listed]:
        after, scope = self._passed, self._spec.scope
        start = max((after.bucket, after.key), (scope.bucket, scope.prefix))
        async for listed in version_lists.iter_listed(self._dr, self._spec.only, start):
            if not scope.covers(listed.bucket, listed.key):
                return
            if VersionName(bucket=listed.bucket, key=listed.key, version=NULL_VERSION) > after:
                yield listed

    async def _iter_damaged(self) -> AsyncIterator[Listed]:
        dr, after, scope = self._dr, self._passed, self._spec.scope
        await dr.meta.refresh_view(deadline=dr.deadline())
        names = [scope.bucket] if scope.bucket else [row.name async for row in dr.meta.view.iter_buckets()]
        for bucket in sorted(name for name in names if name >= after.bucket):
            scan = dr.make_damage_scan(bucket=bucket, prefix=scope.prefix, reads_data=self._spec.pages)
            position = ScanPosition(key=after.key, version=after.version) if bucket == after.bucket else ScanPosition()
            try:
                while step := await scan.take_step(position):
                    for damaged in step.damaged:
                        if damaged.state is not Readability.LOST and damaged.version == version_name(NULL_VERSION):
                            self._surviving.add((bucket, damaged.key))
                        yield bucket, damaged.key, damaged.version
                    position = step.position
                    yield bucket, position.key, ""
            except NotFound as error:
                if scope.bucket or error.code != "objects.no_such_bucket":
                    raise

    async def _iter_key(self, start: VersionName, wanted: Set[str]) -> AsyncIterator[Item]:
        is_in_range = self._passed <= start and any(first <= start < last for first, last in self._ranges)
        unseen, self._passed = set(wanted), replace(start, version=DRAFTED)
        latest = list[Item]()  # it comes last, because a pass resumes after it
        async for item in self._choose(self._view.versions_of(start.bucket, start.key)):
            saved = item.saved
            known_as = format_version_id(saved.name.version, saved.content.headers, saved.content.modified)
            names = wanted & {known_as, version_name(saved.name.version)}
            unseen -= names
            if names and saved.lacks_data:
                reason = saved.damage.message if saved.damage else "its data was unreadable at backup time"
                yield _make_unavailable(replace(item, listed_as=known_as), reason)
            elif names or is_in_range:
                chosen = replace(item, listed_as=known_as if names else "")
                if chosen.resume and self._may_become_current(chosen):
                    latest.append(chosen)
                else:
                    yield replace(chosen, resume=None)
        self._surviving.discard((start.bucket, start.key))
        for item in (*(self._make_absent(start, version) for version in sorted(unseen)), *latest):
            yield item

    def _may_become_current(self, item: Item) -> bool:
        """Returns False where a repair with `overwrite` would hide or destroy a newer version that is not lost."""
        spec, row = self._spec, self._dr.meta.view.bucket(item.bucket)
        if not (spec.damaged and spec.overwrite and row):
            return True
        survives = spec.only_repairs and (item.bucket, item.slot.key) in self._surviving
        return row.versioning is Versioning.OFF and not survives

    async def _iter_ranges(self, end: VersionName) -> AsyncIterator[Item | VersionName]:
        """Yields all versions in the listed ranges, from where the pass is up to `end`."""
        while self._ranges and self._ranges[0][0] < end:
            first, last = self._ranges[0]
            after, through = max(first, self._passed), min(last, end)
            if after < through:
                versions = self._view.iter_range(self._spec.scope, after, through)
                count = 0
                async for item in self._choose(versions):
                    yield item
                    if item.resume and (count := count + 1) % KEYS_A_CHECKPOINT == 0:
                        yield item.resume
                self._passed = through
            if last > end:
                return
            self._ranges.popleft()

    async def _choose(self, versions: AsyncIterator[SavedVersion]) -> AsyncIterator[Item]:
        chooser = Chooser(self._spec)
        async for saved in versions:
            for item in chooser.feed_version(saved):
                yield item
        for item in chooser.finish():
            yield item

    def _make_absent(self, start: VersionName, version: str) -> Item:
        try:
            number = parse_version(version)
        except InvalidArgument:
            number = NO_VERSION
        content = Content(size=1, etag="", modified=Stamp(0))
        item = Item(
            saved=SavedVersion(name=replace(start, version=number), content=content),
            bucket=self._spec.bucket_for(start.bucket),
            slot=Slot(key=self._spec.key_for(start.key), name=number),
            content=content,
            listed_as=version,
        )
        return _make_unavailable(item, f"it is not in backup {self._view.manifest.id}")


def mark_other_contents(spec: RestoreSpec, batch: Sequence[Item], states: Sequence[InspectedVersion]) -> list[Item]:
    """Returns the batch without the data of versions whose ID belongs to another write in the cluster.

    Every write to a bucket without versioning has the ID "null", so the backup may have an earlier object of the key.
    """
    replaced = "only a lost object in a bucket without versioning" if spec.damaged else "the cluster's with that one"
    marked = []
    for item, state in zip(batch, states, strict=True):
        own, saved = state.content, item.content
        is_kept = item.listed_as and item.is_restorable and not (spec.overwrite and item.resume)
        if own is None or own.modified == saved.modified or state.touched or not is_kept:
            marked.append(item)
            continue
        is_alike = (own.size, own.etag) == (saved.size, saved.etag)
        found = "another write with the same size and ETag" if is_alike else "another object"
        reason = f"the backup has {found} under this key; --overwrite replaces {replaced}"
        marked.append(_make_unavailable(item, reason))
    return marked


def _make_unavailable(item: Item, reason: str) -> Item:
    content = replace(item.saved.content, size=max(1, item.saved.content.size))  # an empty version lacks no data
    return replace(item, saved=SavedVersion(name=item.saved.name, content=content), absence=reason, resume=None)


def _bound_range(listed: ListedRange) -> tuple[VersionName, VersionName]:
    last = VersionName(bucket=listed.last_bucket, key=listed.last_key, version=DRAFTED) if listed.last_bucket else _LAST
    return VersionName(bucket=listed.bucket, key=listed.key, version=0), last
