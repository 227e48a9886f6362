"""Stores data blocks in remote tiers. A remote tier is a bucket and key prefix on a registered S3 server.

Each block is one object, named `<tier prefix>/<cluster id>/<block id>`. It is always encrypted, as a series of
separately authenticated records (`dwd.objects.core.records`). A range read therefore decrypts only the records that it
covers, tampering is detected, and the server learns only lengths. The encryption key is derived from the key of the
block's dwd bucket and the block id. A block gets a new id each time it is stored, so no key is used twice.

A block's metadata refers to its tier by a name, which this module calls the scheme.
"""

import asyncio
import hashlib
from collections.abc import AsyncIterator, Iterator, Sequence
from contextlib import asynccontextmanager, suppress
from itertools import chain

import structlog

from dwd.base import backoff
from dwd.base.blocks import Owner, StoredBlock
from dwd.base.checksum import crc32c
from dwd.base.clock import Clock
from dwd.base.errors import Corrupt, DwError, Unavailable
from dwd.base.ids import BlockId, ClusterId, Stamp
from dwd.blocks.pins.guard import PIN_SECONDS_MAX
from dwd.blocks.placement.core.remote_tiers import RemoteTier, parse_remote_tier
from dwd.blocks.remote_tiers import AWAY, LOST
from dwd.meta.client import MetaClient
from dwd.meta.core.control.queries import GetBucket
from dwd.meta.core.control.rows import BucketRow
from dwd.objects.at_rest import ObjectKeys
from dwd.objects.bodies import GivenBody
from dwd.objects.core.ranges import ByteRange
from dwd.objects.core.records import RecordSeal
from dwd.objects.deleted_keys import DeletedKeys
from dwd.objects.s3client import old_versions
from dwd.objects.s3client.bucket import HttpBucket
from dwd.objects.s3client.core.features import Feature
from dwd.objects.s3client.core.retry_policy import should_retry
from dwd.objects.s3client.ports import RemoteBucket, RemoteObject
from dwd.objects.transfer.lookup import read_first_page
from dwd.objects.transfer.remotes import Remotes
from dwd.runtime.files import Buffer
from dwd.runtime.silence import limit_inactivity

CALL_SECONDS_MAX = 20.0
"""The time within which a call to a tier must start to transfer data.

It is short, so that S3 clients get an error before their own timeout, and queued work does not wait long.
"""
SILENCE_SECONDS_MAX = 60.0
"""Once data is flowing, a call fails only after this long without progress."""
LIST_SECONDS_MAX = 60.0
REST_SECONDS_MIN = 15.0
REST_SECONDS_MAX = 600.0
"""The longest pause in writes and deletions after a tier has failed. The pause doubles with each failure."""
PUT_TRIES = 3
"""The attempts for an upload that the server answers with a 5xx error. Clouds return such errors occasionally."""
VERSIONING_SECONDS = 3_600.0
"""How long a node remembers whether it has to delete versions in a tier."""
CHECKED = "check"
"""The name of the object that tests whether a tier is usable."""
BUCKETS_MAX = 4_096
"""The most buckets whose keys `RecentKeys` holds."""
_LOSS_CODES = frozenset({"remote.no_such_key", "remote.no_such_range", "remote.damaged"})
"""The errors of a server that has lost all or part of a block."""
_log = structlog.get_logger("dwd.transfer")


class RemoteTiers:
    """Writes, reads and deletes blocks in remote tiers (`dwd.blocks.remote_tiers.TierStore`). Each node has one."""

    def __init__(
        self, *, remotes: Remotes, meta: MetaClient, keys: ObjectKeys, cluster: ClusterId, clock: Clock
    ) -> None:
        self._remotes, self._meta, self._keys, self._cluster, self._clock = remotes, meta, keys, cluster, clock
        self._deleted_keys = DeletedKeys(meta, clock, keys.keyring)
        self._recent_keys = RecentKeys(clock)
        self._tiers: dict[str, RemoteTier] = {}
        """Parsed tiers by storage scheme name. A name always refers to the same tier, so entries never expire."""
        self.resting: dict[str, tuple[float, float]] = {}
        """The backoff of each failed tier, by scheme name: its monotonic end time and its duration, in seconds."""
        self._deletes_versions: dict[str, tuple[float, bool]] = {}

    async def write(self, data: Buffer, stored: StoredBlock, *, owner: Owner, deadline: float) -> None:
        """Encrypts a block and stores it in its tier."""
        tier = self.find(stored.profile)
        if self._is_backing_off(stored.profile):
            raise Unavailable(AWAY, f"remote {tier.remote} failed recently and is temporarily skipped")
        # the local control state may still have the key of an earlier bucket of that name. The caller has already
        # read the block's row: if the bucket was recreated since, that row is gone and never references this block.
        # Callers leave out the rows that the trash keeps (`is_block_of_deleted_bucket`).
        bucket = (await self._meta.read(GetBucket(name=owner.bucket), deadline=deadline)).bucket
        sealed = await asyncio.to_thread(self._build_cipher(stored, owner, bucket).seal, [data])
        async with self._guard_write(tier, min(deadline, self._clock.monotonic() + CALL_SECONDS_MAX)):
            await self._put(await self._open_bucket(tier), self.object_key(tier, stored.block.hex()), sealed)

    async def read(self, stored: StoredBlock, *, owner: Owner, offset: int, length: int, deadline: float) -> memoryview:
        """Reads and decrypts a range of a block."""
        # backups and running downloads also read the blocks of deleted buckets
        deleted = chain(self._deleted_keys.rows(owner.bucket), self._recent_keys.rows(owner.bucket))
        tier = self.find(stored.profile)
        if bucket := self._meta.view.bucket(owner.bucket):
            self._recent_keys.remember(bucket)
        seal = self._build_cipher(stored, owner, bucket or next(deleted, None))
        first, last = seal.encrypted_range(offset, offset + length)
        span = ByteRange(start=first, end=last)
        try:
            async with self._guard_call(tier, min(deadline, self._clock.monotonic() + CALL_SECONDS_MAX)):
                sealed = await self._read_encrypted(tier, stored, span)
        except Unavailable as error:
            _log.warning(
                "cannot read a block from a remote tier", depot=str(tier), error=error.message, hint="check the remote"
            )
            raise Unavailable(
                AWAY, f"Remote {tier.remote}, which stores this data, is unavailable. Please try again."
            ) from error
        for candidate in chain((seal,), (self._build_cipher(stored, owner, row) for row in deleted)):
            with suppress(Corrupt):
                plain = candidate.open(sealed, offset, offset + length)
                if length != stored.length or crc32c(plain) == stored.crc32c:
                    return plain
        raise _report_lost(tier, stored, "it was modified on the remote")

    async def delete(self, blocks: Sequence[StoredBlock]) -> frozenset[BlockId]:
        """Deletes blocks from their tiers, and returns the ids of those that were deleted."""
        deleted: set[BlockId] = set()
        for scheme in sorted({stored.profile for stored in blocks}):
            blocks_by_name = {stored.block.hex(): stored.block for stored in blocks if stored.profile == scheme}
            if self._is_backing_off(scheme):
                continue
            try:
                undeleted = await self.remove(scheme, tuple(blocks_by_name))
            except DwError as error:
                _log.warning(
                    "deletion of blocks from a remote tier is deferred",
                    depot=scheme,
                    error=error.message,
                    hint="check the remote",
                )
            else:
                deleted.update(block for name, block in blocks_by_name.items() if name not in undeleted)
        return frozenset(deleted)

    async def remove(self, scheme: str, names: Sequence[str]) -> frozenset[str]:
        """Deletes up to 1,000 objects from the tier, and returns those that remain. Raises Unavailable AWAY."""
        tier = self.find(scheme)
        keys = {self.object_key(tier, name): name for name in names}
        objects = [RemoteObject(key=key, size=0, etag="", modified_unix_ms=0) for key in keys]
        async with self._guard_write(tier, self._clock.monotonic() + CALL_SECONDS_MAX):
            try:
                if versioned := await self._open_if_versions_deletable(tier):
                    undeleted = await old_versions.delete_all_versions(versioned, tuple(keys))
                else:
                    undeleted = {entry.key for entry in await (await self._open_bucket(tier)).delete(objects)}
            except DwError as error:
                _ = self._deletes_versions.pop(scheme, None)  # the permissions may have changed
                if error.code != "remote.no_such_bucket":
                    raise
                return frozenset()
        return frozenset(keys[key] for key in undeleted)

    async def list_names(self, scheme: str, after: str) -> tuple[str, ...]:
        """Lists a page of this cluster's objects after the name `after`. Raises Unavailable AWAY.

        It includes the objects of which only old versions remain, if `remove` can delete those.
        """
        tier = self.find(scheme)
        prefix = self.object_key(tier, "")
        async with self._guard_call(tier, self._clock.monotonic() + LIST_SECONDS_MAX):
            start = prefix + after if after else ""
            if versioned := await self._open_if_versions_deletable(tier):
                keys = await old_versions.list_keys_of_versions(versioned, prefix=prefix, after=start)
            else:
                page = await read_first_page(await self._open_bucket(tier), prefix=prefix, after=start)
                keys = tuple(entry.key for entry in page)
        return tuple(key.removeprefix(prefix) for key in keys)

    async def describe_kept_versions(self, tier: RemoteTier) -> str:
        """Returns a warning if deleted blocks keep using space in the tier. Raises the server's errors."""
        bucket, prefix = await self._open_bucket(tier), self.object_key(tier, "")
        if not isinstance(bucket, HttpBucket) or not await old_versions.keeps_versions_forever(bucket, prefix):
            return ""
        why = await old_versions.explain_undeletable_versions(bucket, prefix)
        return why and (
            f"deleting objects frees no space at {tier}, because the bucket keeps old versions and {why}; "
            "add a lifecycle rule there that expires only noncurrent versions"
        )

    async def check(self, depot: RemoteTier, *, deadline: float) -> None:
        """Raises unless blocks can be stored, read and deleted in the tier."""
        bucket, key = await self._open_bucket(depot), self.object_key(depot, CHECKED)
        try:
            async with asyncio.timeout(deadline - self._clock.monotonic()):
                await self._put(bucket, key, self._cluster.encode())
                _ = await _read_range(bucket, key, ByteRange(start=0, end=1))
                undeleted = await bucket.delete([RemoteObject(key=key, size=0, etag="", modified_unix_ms=0)])
                await self._remotes.probe(depot.remote, depot.bucket, self.object_key(depot, ""))
        except TimeoutError:
            raise Unavailable(AWAY, f"remote {depot.remote} did not respond in time") from None
        if undeleted:
            raise Unavailable(AWAY, f"{depot}: the server failed to delete an object: {undeleted[0].why}")

    def find(self, scheme: str) -> RemoteTier:
        """Returns the tier for a scheme. Raises Unavailable AWAY until this node knows the tier's location."""
        tier = self._tiers.get(scheme)
        if tier is None:
            text = self._meta.view.topology().setting(scheme)
            if not text:
                raise Unavailable(AWAY, f"this node does not have the location of {scheme} yet")
            tier = self._tiers[scheme] = parse_remote_tier(text)
        return tier

    def object_key(self, depot: RemoteTier, name: str) -> str:
        """Returns the S3 key of `name` in the tier. It includes the cluster id, so that clusters can share a tier."""
        return "/".join((*([depot.prefix] if depot.prefix else []), self._cluster, name))

    async def _open_bucket(self, depot: RemoteTier) -> RemoteBucket:
        bucket = await self._remotes.bucket(depot.remote, depot.bucket)
        remote_class = self._meta.view.topology().setting(name_class_setting(depot.scheme))
        return bucket.with_storage_class(remote_class) if remote_class else bucket

    async def _open_if_versions_deletable(self, tier: RemoteTier) -> HttpBucket | None:
        """Returns the tier's bucket if it keeps old versions, and this cluster may delete them."""
        bucket, prefix = await self._open_bucket(tier), self.object_key(tier, "")
        if not isinstance(bucket, HttpBucket):
            return None
        until, deletes = self._deletes_versions.get(tier.scheme, (0.0, False))
        if self._clock.monotonic() >= until:
            is_versioned = await old_versions.is_versioned(bucket, prefix)
            deletes = is_versioned and not await old_versions.explain_undeletable_versions(bucket, prefix)
            self._deletes_versions[tier.scheme] = (self._clock.monotonic() + VERSIONING_SECONDS, deletes)
        return bucket if deletes else None

    async def _read_encrypted(self, tier: RemoteTier, stored: StoredBlock, span: ByteRange) -> bytearray:
        """Reads a range of the encrypted block. Raises Corrupt LOST."""
        try:
            return await _read_range(await self._open_bucket(tier), self.object_key(tier, stored.block.hex()), span)
        except DwError as error:
            if error.code not in _LOSS_CODES:
                raise
            raise _report_lost(tier, stored, error.message) from error

    async def _put(self, bucket: RemoteBucket, key: str, data: Buffer) -> None:
        """Uploads the data. It is read back only if nothing else verifies it. Raises Corrupt on a mismatch."""
        etag = await _put_with_retries(bucket, key, data)
        if etag == (await asyncio.to_thread(hashlib.md5, data, usedforsecurity=False)).hexdigest():
            return
        if isinstance(bucket, HttpBucket) and Feature.CONTENT_MD5 in await bucket.probe_features(key):
            return
        if await _read_range(bucket, key, ByteRange(start=0, end=len(data))) != data:
            raise Corrupt(
                "remote.bad_digest", "the data stored by the server does not match the data sent", hint="try again"
            )

    def _build_cipher(self, stored: StoredBlock, owner: Owner, row: BucketRow | None) -> RecordSeal:
        if row is None:
            raise Unavailable(AWAY, f"this node does not know bucket {owner.bucket}, whose key encrypts the blocks")
        cipher = self._keys.bucket(row).block_cipher(stored.block)
        return RecordSeal(cipher=cipher, packing=0, position=0, plain_length=stored.length, length=stored.length)

    def _is_backing_off(self, scheme: str) -> bool:
        return self._clock.monotonic() < self.resting.get(scheme, (0.0, 0.0))[0]

    @asynccontextmanager
    async def _guard_write(self, tier: RemoteTier, deadline: float) -> AsyncIterator[None]:
        """Works like `_guard_call`, and backs off from the tier after a failure."""
        _, previous_seconds = self.resting.get(tier.scheme, (0.0, 0.0))
        try:
            async with self._guard_call(tier, deadline):
                yield
        except Unavailable:
            seconds = backoff.double_pause(previous_seconds, REST_SECONDS_MIN, REST_SECONDS_MAX)
            self.resting[tier.scheme] = (self._clock.monotonic() + seconds, seconds)
            raise
        self.resting.pop(tier.scheme, None)

    @asynccontextmanager
    async def _guard_call(self, tier: RemoteTier, deadline: float) -> AsyncIterator[None]:
        """Applies a stall timeout to a tier call, and makes every error retryable except for a lost block.

        The first bytes must be transferred by `deadline`.
        """
        try:
            async with limit_inactivity(SILENCE_SECONDS_MAX, first_seconds=deadline - self._clock.monotonic()):
                yield
        except (DwError, TimeoutError) as error:
            if isinstance(error, DwError) and error.code == LOST:
                raise
            reason = error.message if isinstance(error, DwError) else "it did not respond in time"
            raise Unavailable(AWAY, f"remote {tier.remote} is unavailable: {reason}") from error


def name_class_setting(scheme: str) -> str:
    """Returns the cluster setting that holds the remote's storage class for a tier's blocks."""
    return f"remote.class.{scheme}/"


async def _put_with_retries(bucket: RemoteBucket, key: str, data: Buffer) -> str:
    for failures in range(1, PUT_TRIES):
        try:
            return await bucket.put(key, GivenBody(data))
        except DwError as error:
            if not (isinstance(bucket, HttpBucket) and should_retry(error, failures) and "http_status" in error.fields):
                raise
            await bucket.executor.pause(failures)
    return await bucket.put(key, GivenBody(data))


async def _read_range(bucket: RemoteBucket, key: str, wanted: ByteRange) -> bytearray:
    reader = await bucket.open(key, wanted=wanted)
    if reader.info.size < wanted.end:
        await reader.close()
        raise Corrupt("remote.damaged", f"{key!r} is shorter than when it was stored")
    data = bytearray()
    async for piece in reader.chunks():
        data += piece
    return data


def _report_lost(tier: RemoteTier, stored: StoredBlock, why: str) -> Corrupt:
    _log.error("block lost in a remote tier", depot=str(tier), block=stored.block.hex(), reason=why)
    return Corrupt(LOST, f"block {stored.block.hex()} is missing or corrupt on remote {tier.remote}: {why}")


class RecentKeys:
    """Caches the encryption keys of buckets whose blocks were recently read from a remote tier.

    Each key is cached in wrapped (encrypted) form, as part of its bucket's metadata row. Deleting a bucket also deletes
    its keys. With the cached keys, a download that is already running can still finish.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._rows: dict[tuple[str, Stamp], tuple[float, BucketRow]] = {}
        """The expiry time and row of each bucket, keyed by name and creation time, oldest entry first."""

    def remember(self, row: BucketRow) -> None:
        now = self._clock.monotonic()
        self._rows.pop((row.name, row.created), None)
        self._rows[row.name, row.created] = now + PIN_SECONDS_MAX, row
        while self._rows[oldest := next(iter(self._rows))][0] < now or len(self._rows) > BUCKETS_MAX:
            del self._rows[oldest]

    def rows(self, bucket: str) -> Iterator[BucketRow]:
        """Yields the cached rows of all buckets that had this name."""
        yield from [row for _, row in self._rows.values() if row.name == bucket]
