"""Stores what a deleted bucket needs to return, for as long as it has entries in the trash.

Its record's secret is the bucket's encryption key, so keyring rotation covers it. No count limits these records, so
whatever reads them, even those of one name, must do so a page at a time.
"""

from functools import lru_cache

from dwd.base.clock import Clock
from dwd.base.frozen import frozen
from dwd.base.ids import BlockId, Stamp, stamp_ms
from dwd.base.json_form import from_json
from dwd.base.policy import Policy
from dwd.meta.client import MetaClient
from dwd.meta.core.control.commands import Quota
from dwd.meta.core.control.rows import AtRest
from dwd.meta.core.shard.bundles.members import is_member_name
from dwd.meta.core.shard.rows import OwnedBlock
from dwd.meta.records import Records
from dwd.meta.view import ControlView
from dwd.net.keys.keyring import Keyring

KIND = "trash.bucket"
PIECE_KIND = "trash.configuration"
PAGE_ROWS_MIN = 500
"""A page with fewer records is the last. The first page is cached."""


@frozen
class DeletedBucket:
    name: str
    created: Stamp
    owner: str
    deleted: Stamp
    user: str
    """Who deleted it. It is empty if another region did."""
    access_key: str
    entries: int
    """How many entries it had in the trash when it was deleted. Only release 1.5 reads it."""
    seconds: int | None
    """Its own `trash.period`, if it had one."""
    is_returning: bool = False
    """Whether a restore has begun. The bucket may then exist again, without all of its settings."""
    record_bytes: int = 0
    """About what its records take on each node's metadata disk. Release 1.5 did not store it."""

    @property
    def record_name(self) -> str:
        return f"{self.name}/{self.created}"


@frozen
class Configuration:
    policy: Policy
    at_rest: AtRest
    quota: Quota
    federal_quota: Quota
    documents: dict[str, bytes]
    settings: dict[str, str]
    identities: dict[str, str]
    """When the owner and each grantee were created. Their rights do not pass to namesakes."""


@frozen
class Piece:
    """A part of an encoded `Configuration`, which may be too large for one record."""

    data: bytes


class DeletedBuckets:
    def __init__(self, meta: MetaClient, clock: Clock, ring: Keyring | None = None) -> None:
        self._meta, self._clock = meta, clock
        self.records = Records(KIND, DeletedBucket, meta=meta, clock=clock, ring=ring)
        self.pieces = Records(PIECE_KIND, Piece, meta=meta, clock=clock)

    async def forget(self, bucket: DeletedBucket) -> None:
        await self.pieces.trim(0, prefix=f"{bucket.record_name}/")
        await self.records.remove(bucket.record_name)


def find_record(view: ControlView, name: str, created: int) -> DeletedBucket | None:
    """Returns the bucket's record. It is stored with the bucket's removal, so a cache may lack it just afterward."""
    path = f"{KIND}/{name}/{created}"
    row = view.find_record(path) if exists(view, name, created) else view.read_record(path)
    return None if row is None else from_json(DeletedBucket, row.body)


def find_owner(view: ControlView, name: str, created: int) -> str:
    """Returns the owner of a present or deleted bucket, or "" if it is unknown."""
    if (row := view.bucket(name)) is not None and row.created == created:
        return row.owner
    return deleted.owner if (deleted := find_record(view, name, created)) else ""


async def list_deleted_buckets(view: ControlView, name: str) -> list[DeletedBucket]:
    """Returns the deleted buckets of this name that can return, newest first."""
    buckets = (from_json(DeletedBucket, row.body) async for row in view.iter_records(f"{KIND}/{name}/"))
    return sorted([bucket async for bucket in buckets if can_return(view, bucket)], key=lambda bucket: -bucket.deleted)


def find_last_deleted(view: ControlView, name: str) -> DeletedBucket | None:
    """Returns the name's newest deleted bucket, and reads at most a page of records for that."""
    buckets, is_all = _read_namesakes(view, name)
    deleted = (bucket for bucket in buckets if not is_all or can_return(view, bucket))
    return max(deleted, key=lambda bucket: bucket.deleted, default=None)


def can_return(view: ControlView, bucket: DeletedBucket) -> bool:
    return bucket.is_returning or not exists(view, bucket.name, bucket.created)


def is_block_of_deleted_bucket(view: ControlView, name: str, block: BlockId) -> bool:
    """Returns whether the block's time of writing places it in a deleted bucket, and not in one that has its name now.

    Such a block must not take the present bucket's policy, nor be encrypted with its key for a remote tier.
    Of a name with very many deleted buckets, every block counts that is older than the last deletion.
    """
    if not view.has_records(KIND):
        return False
    row, written_ms = view.bucket(name), stamp_ms(Stamp(int.from_bytes(block[:8])))
    buckets, is_all = _read_namesakes(view, name)
    if not is_all:
        return row is None or written_ms < stamp_ms(max(buckets[0].deleted, row.created))
    return any(
        row is None or stamp_ms(former.created) <= written_ms < stamp_ms(max(former.deleted, row.created))
        for former in buckets
        if row is None or former.created != row.created
    )


def is_owned_by_deleted_bucket(view: ControlView, owned: OwnedBlock) -> bool:
    """Like `is_block_of_deleted_bucket`, but also recognizes a block that was encoded again after the deletion.

    The ID of a former member of a bundle holds no time. Such a block therefore changes to no other storage class while
    a deleted bucket of that name has a trash.
    """
    first = owned.original or owned.stored.block
    if not is_member_name(first):
        return is_block_of_deleted_bucket(view, owned.bucket, first)
    if owned.storage_class and view.has_records(KIND) and find_last_deleted(view, owned.bucket):
        return True
    return is_block_of_deleted_bucket(view, owned.bucket, owned.stored.block)


def exists(view: ControlView, name: str, created: int) -> bool:
    return (row := view.bucket(name)) is not None and row.created == created


def _read_namesakes(view: ControlView, name: str) -> tuple[list[DeletedBucket], bool]:
    """Returns the name's records and True, or only the newest and False if they are too many to read for each block."""
    prefix = f"{KIND}/{name}/"
    rows = view.records(prefix)
    if len(rows) >= PAGE_ROWS_MIN and (newest := view.read_last_record(prefix)):
        return [from_json(DeletedBucket, newest.body)], False
    return [_decode_cached(row.body) for row in rows], True


@lru_cache(maxsize=8 * PAGE_ROWS_MIN)
def _decode_cached(body: bytes) -> DeletedBucket:
    return from_json(DeletedBucket, body)
