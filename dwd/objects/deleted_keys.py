"""Keeps the keys of deleted buckets as secrets of records, so that a rotation of the keyring covers them.

`dwd.features.backup.capture.deleted_buckets` decides for how long.
"""

from __future__ import annotations

from collections.abc import Iterator

from dwd.base.clock import Clock
from dwd.base.errors import Corrupt, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import BucketRow, BucketState
from dwd.meta.records import Records, numbered
from dwd.net.keys.data_keys import BUCKET_PURPOSE
from dwd.net.keys.keyring import Keyring
from dwd.net.pki.rewrap import RECORD_PURPOSE
from dwd.objects.at_rest import keyring_behind

KIND = "backup.deleted_key"


@frozen
class DeletedKey:
    """No change that needs the key has a stamp above `through`."""

    bucket: str
    through: Stamp


class DeletedKeys:
    """Its methods raise Unavailable while this node lacks the newest keyring, and pass over damaged keys."""

    def __init__(self, meta: MetaClient, clock: Clock, ring: Keyring) -> None:
        self.records = Records(KIND, DeletedKey, meta=meta, clock=clock, ring=ring)
        self._meta = meta
        self._of_buckets, self._of_records = ring.for_purpose(BUCKET_PURPOSE), ring.for_purpose(RECORD_PURPOSE)

    async def keep(self, row: BucketRow, through: Stamp) -> None:
        """Raises what proposing raises."""
        if key := _opened(self._of_buckets, row.sealed_key, row.name):
            name = f"{row.name}/{numbered(through)}/{row.created}"
            await self.records.put(name, DeletedKey(bucket=row.name, through=through), secret=key)

    def rows(self, bucket: str, changed: int = 0) -> Iterator[BucketRow]:
        """Yields the keys that a change may need, as rows with nothing else. It reads the local control state."""
        view, folder = self._meta.view, f"{KIND}/{bucket}/"
        first = folder + numbered(changed)
        for record in view.records(folder) if view.has_records(KIND) else ():
            if record.path > first and (key := _opened(self._of_records, record.sealed, record.path)):
                box, state = self._of_buckets.seal(key, context=bucket.encode()), BucketState.DELETING
                yield BucketRow(
                    name=bucket, owner="", profile="", state=state, epoch=0, created=Stamp(0), sealed_key=box
                )


def _opened(ring: Keyring, box: bytes, name: str) -> bytes:
    try:
        return ring.open(box, context=name.encode())
    except Corrupt:
        return b""
    except VersionRefused as error:
        raise keyring_behind() from error
