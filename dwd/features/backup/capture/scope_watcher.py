"""Tracks the cluster-wide metadata that a backup covers, such as buckets and users.

This is called the control state, because the control Raft group stores it. Deleted buckets are remembered for as long
as their encryption keys are needed to back up their changes.
"""

from bisect import bisect_left
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from dataclasses import replace
from itertools import chain
from operator import attrgetter

from dwd.base.errors import Corrupt, NotFound, VersionRefused
from dwd.base.work import collect
from dwd.features.backup.capture.deleted_buckets import deleted_keys
from dwd.features.backup.capture.holds import history_lost_error
from dwd.features.backup.context import DrContext
from dwd.features.backup.control import (
    BUCKETS_A_TURN,
    SAVED_PARTS,
    ControlReader,
    Outdated,
    run_through,
    snapshot_bucket,
    snapshot_control,
)
from dwd.features.backup.core.saved import Scope
from dwd.features.backup.core.saved_control import SavedBucket, SavedControl, SavedUser
from dwd.meta.core.control.rows import BucketRow, NamedKeyRow, Standing
from dwd.meta.core.shard.changelog.commands import VersionImage
from dwd.meta.core.shard.replication.rows import Content
from dwd.net.keys.data_keys import WrappingKey
from dwd.objects.at_rest import ObjectKeys, encryption_context
from dwd.regions.replication.payload_codec import unwrap_content_key
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.turns import run_in_steps

KEYS_AT_ONCE = 32
DELETED_BUCKETS_MAX = 10_000
SEARCHED_MAX = 1_000
"""The most owners that are searched for among the users one by one. For more, one pass over the users is faster."""
_get_name = attrgetter("name")


class ScopeWatcher:
    """Keeps, in `control`, a copy of the control state for a backup's scope: the whole cluster or one bucket.

    The copy holds the state that `look` last read, plus every bucket seen since `forget_deleted`. Calling `look` before
    and after a backup's timestamp is chosen therefore finds every bucket that has versions at that timestamp.
    """

    def __init__(self, dr: DrContext, scope: Scope, *, archiving: bool = False) -> None:
        self.control = SavedControl()
        self._dr, self._scope, self._archiving = dr, scope, archiving
        self._keys = ObjectKeys(dr.ring, self, dr.objects.keys.vault)
        self._deleted_keys = deleted_keys(dr)
        self.revision = -1
        self._reader = ControlReader(dr)
        self._latest = self.control
        self._rows: dict[str, tuple[BucketRow, ...]] = {}
        """The rows of the buckets that have had each name, oldest first."""
        self._stale_rows: set[str] = set()
        """The names under which `_rows` holds a deleted bucket."""
        self._deleted: dict[str, SavedBucket] = {}

    async def look(self) -> None:
        """Refreshes `control` with every control group change that was acknowledged before the call."""
        meta = self._dr.meta
        await meta.refresh_view(deadline=self._dr.deadline())
        revision = meta.view.revision(SAVED_PARTS)
        if (self._scope.bucket and revision == self.revision) or (outdated := self._reader.find_outdated()) is None:
            return
        if len(self._stale_rows) > DELETED_BUCKETS_MAX:
            self.forget_deleted()
        buckets: dict[str, SavedBucket | None] = {}
        owners: set[str] = set()
        if self._scope.bucket:
            latest = await snapshot_control(self._dr, self._scope)
            buckets[self._scope.bucket] = next(iter(latest.buckets), None)
            self._keep_row(self._scope.bucket, meta.view.bucket(self._scope.bucket))
            owners.update(bucket.owner for bucket in latest.buckets)
        else:
            await run_through(self._read_buckets(outdated, buckets, owners))
            latest = await self._read_latest(outdated, buckets, owners)
        if revision != self.revision:
            await for_each_concurrent(latest.vault_keys, self._keys.prefetch_named_key, at_once=KEYS_AT_ONCE)
        self._latest, self.control = latest, self._add_deleted(latest, buckets, owners)
        self._reader.mark_read(outdated)
        self.revision = revision

    def forget_deleted(self) -> None:
        """Keeps only the buckets that the last `look` found."""
        self.control = self._latest
        for name in self._stale_rows:
            bucket, rows = _find(self._latest.buckets, name), self._rows.pop(name)
            if current := tuple(row for row in rows if bucket and row.created == bucket.created):
                self._rows[name] = current
        self._stale_rows.clear()
        self._deleted.clear()

    def _read_buckets(
        self, outdated: Outdated, buckets: dict[str, SavedBucket | None], owners: set[str]
    ) -> Iterator[None]:
        """Adds the outdated buckets and their owners, one bucket a step."""
        for name, row in self._reader.iter_bucket_rows(outdated):
            buckets[name] = snapshot_bucket(self._dr.meta.view, row, outdated.portable.get(name, ())) if row else None
            owners.update([row.owner] if row else ())
            self._keep_row(name, row)
            yield
        for known in self._latest.buckets if outdated.is_everything else ():
            if buckets.setdefault(known.name) is None:
                self._keep_row(known.name, None)
            yield

    async def _read_latest(
        self, outdated: Outdated, buckets: Mapping[str, SavedBucket | None], owners: set[str]
    ) -> SavedControl:
        users = dict(await run_in_steps(collect(self._reader.iter_users(outdated, owners), BUCKETS_A_TURN)))
        rest = await self._reader.read_rest(outdated)
        if outdated.is_everything:
            return replace(
                rest, users=tuple(filter(None, users.values())), buckets=tuple(filter(None, buckets.values()))
            )
        return replace(rest, users=_merge(self._latest.users, users), buckets=_merge(self._latest.buckets, buckets))

    def _keep_row(self, name: str, row: BucketRow | None) -> None:
        """Remembers a bucket's row, which holds its encryption key. None means that the bucket is gone."""
        others = tuple(old for old in self._rows.get(name, ()) if row is None or old.created != row.created)
        if others:
            self._stale_rows.add(name)
        if row is not None:
            self._rows[name] = (*others, row)

    def _add_deleted(
        self, latest: SavedControl, changed: Mapping[str, SavedBucket | None], owners: set[str]
    ) -> SavedControl:
        """Returns `latest` with the deleted buckets that `control` has, and with the owners that it lacks."""
        for name in [name for name, bucket in changed.items() if bucket is None]:
            if known := _find(self.control.buckets, name):
                self._deleted[name] = known
        self._deleted = {name: known for name, known in self._deleted.items() if not changed.get(name)}
        owners = owners | {known.owner for known in self._deleted.values()}
        if len(owners) > SEARCHED_MAX:
            owners = owners.difference(user.name for user in latest.users)
        former = {name: _find(self.control.users, name) for name in owners if not _find(latest.users, name)}
        return replace(latest, users=_merge(latest.users, former), buckets=_merge(latest.buckets, self._deleted))

    def named_key(self, name: str) -> NamedKeyRow | None:
        """Returns the named encryption key, always marked as enabled.

        Objects under a disabled key are thus backed up too. The saved control state records the key's real status.
        """
        row = self._dr.meta.view.named_key(name)
        return row and replace(row, standing=Standing.ENABLED)

    def decrypt_rows(self, images: Iterable[VersionImage]) -> Iterator[tuple[Content, bytes | None] | None]:
        """Yields the result of `decrypt_row` for each image, or None for a removed version."""
        keys: dict[str, WrappingKey | None] = {}
        for image in images:
            content, inline = image.content, image.inline
            if content is not None and not content.sealing:  # the common case needs only the bucket's current key
                if image.bucket not in keys:
                    keys[image.bucket] = self._find_bucket_key(image.bucket)
                if (key := keys[image.bucket]) is not None:
                    try:
                        inline = inline and key.inline.open(inline, context=encryption_context(image.bucket, image.key))
                    except Corrupt, VersionRefused:
                        pass
                    else:
                        yield content, inline
                        continue
            yield None if content is None else self.decrypt_row(image, content)

    def _find_bucket_key(self, bucket: str) -> WrappingKey | None:
        for row in reversed(self._rows.get(bucket, ())):
            with suppress(Corrupt):
                return self._keys.bucket(row)
        return None

    def decrypt_row(self, image: VersionImage, content: Content) -> tuple[Content, bytes | None] | None:
        """Removes the cluster's encryption from the data key and the inline bytes. Returns None if the row is damaged.

        Raises Conflict HISTORY_LOST if the change's bucket was deleted and its key is gone, so that the run takes a new
        base backup. While archiving, returns None instead, because a gap in the archive would affect all other buckets.
        """
        deleted_rows = self._deleted_keys.rows(image.bucket, image.stamp) if image.stamp else ()
        for row in chain(deleted_rows, self._rows.get(image.bucket, ())):
            try:
                owner = encryption_context(row.name, image.key)
                inline = image.inline and self._keys.bucket(row).inline.open(image.inline, context=owner)
                return unwrap_content_key(self._keys, row, image.key, content), inline
            except Corrupt, NotFound, VersionRefused:  # it may belong to another bucket of that name
                continue
        # A scanned row has no stamp. If its bucket was replaced during the scan, the history has the row again.
        bucket = _find(self._latest.buckets, image.bucket)
        if self._archiving or not image.stamp or (bucket and bucket.created <= image.stamp):
            return None
        raise history_lost_error(f"no key can decrypt {image.bucket}/{image.key}: its bucket was deleted")


def _find[Item: SavedBucket | SavedUser](items: tuple[Item, ...], name: str) -> Item | None:
    """Searches items that are sorted by name."""
    index = bisect_left(items, name, key=_get_name)
    return items[index] if index < len(items) and items[index].name == name else None


def _merge[Item: SavedBucket | SavedUser](
    items: tuple[Item, ...], changed: Mapping[str, Item | None]
) -> tuple[Item, ...]:
    """Adds, replaces and removes items, which stay sorted by name."""
    if not changed:
        return items
    merged: list[Item] = []
    start = 0
    for name in sorted(changed):
        index = bisect_left(items, name, start, key=_get_name)
        merged += items[start:index]
        start = index + 1 if index < len(items) and items[index].name == name else index
        if (item := changed[name]) is not None:
            merged.append(item)
    return (*merged, *items[start:])
