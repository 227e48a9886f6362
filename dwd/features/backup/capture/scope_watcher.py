"""Tracks the cluster-wide metadata that a backup covers, such as buckets and users.

This is called the control state, because the control Raft group stores it. Deleted buckets are remembered for as long
as their encryption keys are needed to back up their changes.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from itertools import chain

from dwd.base.errors import Corrupt, NotFound, VersionRefused
from dwd.features.backup.capture.deleted_buckets import deleted_keys
from dwd.features.backup.capture.holds import history_lost_error
from dwd.features.backup.context import DrContext
from dwd.features.backup.control import snapshot_control, snapshot_records
from dwd.features.backup.core.saved import Scope
from dwd.features.backup.core.saved_control import SavedControl
from dwd.meta.core.control.rows import BucketRow, NamedKeyRow, Standing
from dwd.meta.core.control.state import Part
from dwd.meta.core.shard.changelog.commands import VersionImage
from dwd.meta.core.shard.replication.rows import Content
from dwd.net.keys.data_keys import WrappingKey
from dwd.objects.at_rest import ObjectKeys, encryption_context
from dwd.regions.replication.payload_codec import unwrap_content_key
from dwd.runtime.concurrency import for_each_concurrent

KEYS_AT_ONCE = 32
DELETED_BUCKETS_MAX = 10_000
_SAVED = frozenset({Part.TOPOLOGY, Part.BUCKETS, Part.USERS, Part.API_TOKENS, Part.REMOTES, Part.QUOTAS})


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
        self.revision = self._records_revision = -1
        self._latest = self.control
        self._rows: dict[str, dict[int, BucketRow]] = {}
        self._deleted = 0

    async def look(self) -> None:
        """Refreshes `control` with every control group change that was acknowledged before the call."""
        meta = self._dr.meta
        await meta.refresh_view(deadline=self._dr.deadline())
        revision = meta.view.revision(_SAVED)
        records_revision = meta.view.revision({Part.RECORDS})
        if revision == self.revision:
            if records_revision != self._records_revision and not self._scope.bucket:  # most records are not saved
                records = await snapshot_records(self._dr)
                self._latest = replace(self._latest, records=records)
                self.control, self._records_revision = replace(self.control, records=records), records_revision
            return
        if self._deleted > DELETED_BUCKETS_MAX:
            self.forget_deleted()
        self._latest = latest = await snapshot_control(self._dr, self._scope)
        await for_each_concurrent(latest.vault_keys, self._keys.prefetch_named_key, at_once=KEYS_AT_ONCE)
        for row in filter(None, (meta.view.bucket(bucket.name) for bucket in latest.buckets)):
            self._rows.setdefault(row.name, {})[row.created] = row
        self._deleted = sum(map(len, self._rows.values())) - len(latest.buckets)
        buckets = {bucket.name: bucket for bucket in (*self.control.buckets, *latest.buckets)}
        owners = {saved.owner for saved in buckets.values()} - {saved.name for saved in latest.users}
        users = (*latest.users, *(user for user in self.control.users if user.name in owners))
        self.control = replace(latest, users=users, buckets=tuple(buckets[name] for name in sorted(buckets)))
        self.revision = revision

    def forget_deleted(self) -> None:
        """Keeps only the buckets that the last `look` found."""
        self.control = self._latest
        if self._deleted:
            known = ((bucket, self._rows.get(bucket.name, {}).get(bucket.created)) for bucket in self._latest.buckets)
            self._rows, self._deleted = {bucket.name: {bucket.created: row} for bucket, row in known if row}, 0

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
                    except (Corrupt, VersionRefused):
                        pass
                    else:
                        yield content, inline
                        continue
            yield None if content is None else self.decrypt_row(image, content)

    def _find_bucket_key(self, bucket: str) -> WrappingKey | None:
        for row in reversed(self._rows.get(bucket, {}).values()):
            with suppress(Corrupt):
                return self._keys.bucket(row)
        return None

    def decrypt_row(self, image: VersionImage, content: Content) -> tuple[Content, bytes | None] | None:
        """Removes the cluster's encryption from the data key and the inline bytes. Returns None if the row is damaged.

        Raises Conflict HISTORY_LOST if the change's bucket was deleted and its key is gone, so that the run takes a new
        base backup. While archiving, returns None instead, because a gap in the archive would affect all other buckets.
        """
        deleted_rows = self._deleted_keys.rows(image.bucket, image.stamp) if image.stamp else ()
        for row in chain(deleted_rows, self._rows.get(image.bucket, {}).values()):
            try:
                owner = encryption_context(row.name, image.key)
                inline = image.inline and self._keys.bucket(row).inline.open(image.inline, context=owner)
                return unwrap_content_key(self._keys, row, image.key, content), inline
            except (Corrupt, NotFound, VersionRefused):  # it may belong to another bucket of that name
                continue
        # A scanned row has no stamp. If its bucket was replaced during the scan, the history has the row again.
        if (
            self._archiving
            or not image.stamp
            or any(bucket.name == image.bucket and bucket.created <= image.stamp for bucket in self._latest.buckets)
        ):
            return None
        raise history_lost_error(f"no key can decrypt {image.bucket}/{image.key}: its bucket was deleted")
