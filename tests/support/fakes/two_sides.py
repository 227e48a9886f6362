"""Two clusters in memory and what transfers between them are made of. `there` is the remote's side, and may be odd."""

import hashlib
from collections.abc import AsyncGenerator, Callable, Mapping, Sequence
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, DwError
from dwd.objects.core.ranges import ByteRange
from dwd.objects.s3client.ports import NO_CONDITION, NO_HEADERS, RemoteBucket, RemoteObject, RemoteReader
from dwd.objects.transfer.bucket_pair import BucketPair
from dwd.objects.transfer.change_feed import TRUNCATED, ChangedKeys, Positions
from dwd.objects.transfer.own_bucket import OwnBucket
from dwd.objects.transfer.size_estimate import Count, count_first_pages
from dwd.objects.values import Checksum, CompletedPart, ObjectHeaders, Precondition
from dwd.runtime.files import Buffer
from dwd.runtime.pacing import TokenBucket
from tests.contract.remote_bucket_contract import Given, content
from tests.support.fakes.gateway import ALICE
from tests.support.fakes.memory_objects import MemoryObjects


class Odd(OwnBucket):
    """A bucket that may misbehave. `failures`: what opening a key raises, as long as the list lasts; `opaque`: its
    etags are no digests, as of objects with a key of their own; `returns_checksums`: it shows their checksums all the
    same; `reads`: which keys were opened; `told`: what happens whenever one is.

    Source: AWS S3 API Reference, Object, for ETags that are no digests. The failures are made up.
    """

    def __init__(self, objects: MemoryObjects, clock: Clock, name: str) -> None:
        super().__init__(objects, clock, name)
        self.failures: dict[str, list[DwError]] = {}
        self.opaque = self.returns_checksums = False
        self.reads: list[str] = []
        self.told: Callable[[str], None] = lambda _key: None

    async def pages(self, *, prefix: str = "", after: str = "") -> AsyncGenerator[tuple[RemoteObject, ...]]:
        async for page in super().pages(prefix=prefix, after=after):
            yield tuple(self._shown(one) for one in page)

    async def find(self, key: str) -> RemoteObject | None:
        found = await super().find(key)
        return None if found is None else self._shown(found)

    async def first_part_bytes(self, key: str, *, etag: str) -> int:
        return 0 if self.opaque else await super().first_part_bytes(key, etag=etag)

    async def open(self, key: str, *, etag: str = "", wanted: ByteRange | None = None) -> RemoteReader:  # type: ignore[override]
        self.reads.append(key)
        self.told(key)
        left = self.failures.get(key)
        if left:
            raise left.pop(0) if len(left) > 1 else left[0]
        found = await self.find(key)
        if self.opaque and found is not None and found.etag == etag:
            return Unspoken(await super().open(key, wanted=wanted), self._shown)
        return await super().open(key, etag=etag, wanted=wanted)

    async def put(self, key, body, *, headers=NO_HEADERS, precondition=NO_CONDITION) -> str:
        return await super().put(key, body, headers=headers, precondition=await self._translate(key, precondition))

    async def complete_upload(self, key, upload, parts, *, precondition=NO_CONDITION) -> str:
        return await super().complete_upload(key, upload, parts, precondition=await self._translate(key, precondition))

    async def delete(self, objects):
        return await super().delete(
            [replace(one, etag=await self._find_true_etag(one.key, one.etag)) for one in objects]
        )

    async def _translate(self, key: str, condition: Precondition) -> Precondition:
        etags = [await self._find_true_etag(key, etag) for etag in condition.if_match or ()]
        return replace(condition, if_match=tuple(etags)) if etags else condition

    async def _find_true_etag(self, key: str, shown: str) -> str:
        found = await super().find(key) if self.opaque else None
        return found.etag if found and self._shown(found).etag == shown else shown

    async def needs_checksums(self, key: str) -> bool:
        return self.opaque and self.returns_checksums

    def _shown(self, one: RemoteObject) -> RemoteObject:
        one = replace(one, tag_history=None)
        if not self.opaque:
            return one
        etag = hashlib.md5(one.etag.encode(), usedforsecurity=False).hexdigest()
        shown = one.stored_checksum if self.returns_checksums else ""
        return replace(one, etag=etag, etag_is_digest=False, checksum=None, stored_checksum=shown)


class Unspoken:
    """A reader whose bytes nothing speaks for."""

    verifies = False

    def __init__(self, reader: RemoteReader, shown: Callable[[RemoteObject], RemoteObject]) -> None:
        self.info, self.length = shown(reader.info), reader.length
        self._reader = reader

    def chunks(self) -> AsyncGenerator[Buffer]:
        return self._reader.chunks()

    def checksum(self) -> Checksum | None:
        return None

    async def close(self) -> None:
        await self._reader.close()


class MemoryFeed:
    """A `ChangeFeed` with one shard. It finds the changes by comparing the bucket with what it saw last."""

    def __init__(self, objects: MemoryObjects, bucket: str) -> None:
        self._objects, self._bucket = objects, bucket
        self._seen: dict[str, object] = {}
        self.log: list[str] = [""]
        self.expired = 0
        """How many entries of `log` are forgotten."""

    async def find_end(self) -> Positions:
        now = dict(self._objects._buckets[self._bucket].objects)
        self.log += [key for key in sorted(now | self._seen) if now.get(key) is not self._seen.get(key)]
        self._seen = dict(now)
        return {1: len(self.log)}

    async def read(self, positions: Positions) -> ChangedKeys:
        end = await self.find_end()
        if positions[1] < self.expired:
            raise Conflict(TRUNCATED, "deletions have expired")
        return ChangedKeys(keys=frozenset(self.log[positions[1] :]), positions=end, has_more=False)


class TwoSides:
    """`dwd.objects.transfer.bucket_pair.BucketOpener`, both sides in memory."""

    def __init__(self, clock: Clock) -> None:
        self.clock = clock
        self.theirs, self.ours = MemoryObjects(clock), MemoryObjects(clock)
        self.far = Odd(self.theirs, clock, "src")
        self.near = OwnBucket(self.ours, clock, "dst")
        self.feed = MemoryFeed(self.ours, "dst")
        self.bucket_rate: TokenBucket | None = None
        self.far_created_ms: int | None = 0

    async def open(self) -> TwoSides:
        """Make the buckets."""
        deadline = self.clock.monotonic() + 10
        await self.theirs.create_bucket(ALICE, "src", deadline=deadline)
        await self.ours.create_bucket(ALICE, "dst", deadline=deadline)
        return self

    async def there(self, _between: BucketPair) -> RemoteBucket:
        return self.far

    async def here(self, _between: BucketPair) -> RemoteBucket:
        return self.near

    async def encode_identities(self, *_buckets: str) -> bytes:
        return b""

    def bind(self, between: BucketPair, *_job: object) -> BucketPair:
        return between

    async def count_here(self, between: BucketPair) -> Count:
        return await count_first_pages(self.near, between.prefix)

    async def encrypts_here(self, _between: BucketPair) -> bool:
        return False

    async def find_creation_ms(self, _between: BucketPair) -> int | None:
        return self.far_created_ms

    async def require_lasting_keys(self, _between: BucketPair) -> None:
        """Its keys never expire."""

    def open_feed(self, _between: BucketPair) -> MemoryFeed:
        return self.feed

    def rate(self, _bytes_per_second: int) -> TokenBucket | None:
        return self.bucket_rate


async def fill(bucket: RemoteBucket, objects: Mapping[str, bytes], headers: ObjectHeaders = NO_HEADERS) -> None:
    for key, data in objects.items():
        _ = await bucket.put(key, Given(data), headers=headers)


async def held(bucket: RemoteBucket) -> dict[str, bytes]:
    """All it has."""
    return {one.key: await content(await bucket.open(one.key)) async for page in bucket.pages() for one in page}


async def put_in_parts(
    bucket: RemoteBucket, key: str, parts: Sequence[bytes], headers: ObjectHeaders = NO_HEADERS
) -> str:
    """Its etag."""
    upload = await bucket.begin_upload(key, headers=headers)
    made: list[CompletedPart] = []
    for number, data in enumerate(parts, 1):
        made.append(await bucket.put_part(key, upload, number, Given(data)))
    condition: Precondition = NO_CONDITION
    return await bucket.complete_upload(key, upload, made, precondition=condition)
