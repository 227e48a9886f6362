"""Retains the encryption keys of deleted buckets, so that a continuous backup can still read their last changes.

Each key is stored in the secret field of a record in the control Raft group. A rotation of the cluster keyring
re-encrypts all such fields, so the key stays readable. `dwd.features.backup.capture.deleted_buckets` decides how long
the keys are retained.
"""

from collections.abc import Iterator

from dwd.base.clock import Clock
from dwd.base.errors import Corrupt, VersionRefused
from dwd.base.frozen import frozen
from dwd.base.ids import Stamp
from dwd.meta.client import MetaClient
from dwd.meta.core.control.rows import BucketRow, BucketState
from dwd.meta.records import Records, zero_padded_name
from dwd.net.keys.data_keys import BUCKET_PURPOSE
from dwd.net.keys.keyring import Keyring
from dwd.net.pki.rewrap import RECORD_PURPOSE
from dwd.objects.at_rest import stale_keyring_error

KIND = "backup.deleted_key"


@frozen
class DeletedKey:
    """Describes a deleted bucket's retained key. Only changes with timestamps up to `through` need the key."""

    bucket: str
    through: Stamp


class DeletedKeys:
    """Stores and reads the retained keys, skipping damaged ones.

    The methods raise Unavailable while this node lacks the newest keyring.
    """

    def __init__(self, meta: MetaClient, clock: Clock, ring: Keyring) -> None:
        self.records = Records(KIND, DeletedKey, meta=meta, clock=clock, ring=ring)
        self._meta = meta
        self._bucket_keyring, self._record_keyring = ring.for_purpose(BUCKET_PURPOSE), ring.for_purpose(RECORD_PURPOSE)

    async def keep(self, row: BucketRow, through: Stamp) -> None:
        """Saves the bucket's key for changes up to `through`. Raises the errors of a Raft proposal."""
        if key := _decrypt_key(self._bucket_keyring, row.sealed_key, row.name):
            name = f"{row.name}/{zero_padded_name(through)}/{row.created}"
            await self.records.put(name, DeletedKey(bucket=row.name, through=through), secret=key)

    def rows(self, bucket: str, changed: int = 0) -> Iterator[BucketRow]:
        """Yields the retained keys of `bucket`, each wrapped in a placeholder `BucketRow`.

        `changed` is the timestamp of the change that the caller wants to read. Keys that only earlier changes need are
        skipped. The keys are read from this node's replica of the control group.
        """
        view, folder = self._meta.view, f"{KIND}/{bucket}/"
        first = folder + zero_padded_name(changed)
        for record in view.records(folder) if view.has_records(KIND) else ():
            if record.path > first and (key := _decrypt_key(self._record_keyring, record.sealed, record.path)):
                box, state = self._bucket_keyring.seal(key, context=bucket.encode()), BucketState.DELETING
                yield BucketRow(
                    name=bucket, owner="", profile="", state=state, epoch=0, created=Stamp(0), sealed_key=box
                )


def _decrypt_key(ring: Keyring, box: bytes, name: str) -> bytes:
    try:
        return ring.open(box, context=name.encode())
    except Corrupt:
        return b""
    except VersionRefused as error:
        raise stale_keyring_error() from error
