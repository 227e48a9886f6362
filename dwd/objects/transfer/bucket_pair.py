"""Parses the arguments of a job that copies between two buckets, and opens those buckets.

One bucket is in this cluster. The other is on a remote, which is a registered S3 server.
"""

import json
from collections.abc import AsyncGenerator, Mapping, Sequence
from contextlib import aclosing
from dataclasses import replace

from dwd.base.clock import Clock
from dwd.base.errors import DwError, InvalidArgument, InvariantViolation
from dwd.base.frozen import frozen
from dwd.base.ids import JobId, stamp_ms
from dwd.base.quantities import parse_bytes
from dwd.base.units import MIB
from dwd.meta.jobs.kinds import JobPlan
from dwd.meta.usage import iter_bucket_usage
from dwd.objects.context import Context
from dwd.objects.core.ranges import ByteRange
from dwd.objects.encryption import EncryptionMode
from dwd.objects.ports import Objects
from dwd.objects.s3client.ports import (
    NO_CONDITION,
    NO_HEADERS,
    HeaderHandling,
    RemoteBucket,
    RemoteObject,
    RemoteReader,
    Undeleted,
)
from dwd.objects.s3client.versions import HttpVersions
from dwd.objects.transfer.change_feed import ChangeFeed, ShardFeeds
from dwd.objects.transfer.own_bucket import ANY_BUCKET, TRANSFER, BucketIdentity, OwnBucket
from dwd.objects.transfer.own_versions import OwnVersions
from dwd.objects.transfer.remotes import Remotes
from dwd.objects.transfer.size_estimate import Count, count_first_pages
from dwd.objects.upload_port import Body
from dwd.objects.values import ChecksumKind, CompletedPart, ObjectHeaders, Precondition
from dwd.runtime.pacing import TokenBucket

CALL_SECONDS = 20.0
NAMES = frozenset({"remote", "there", "prefix", "here", "rate"})


@frozen
class BucketPair:
    """The two buckets of a transfer: the bucket `there` on the server `remote`, and the local bucket `here`.

    `rate` is the bandwidth limit in bytes per second, or 0 for no limit.
    """

    remote: str
    there: str
    prefix: str
    here: str
    rate: int = 0
    identity: BucketIdentity = ANY_BUCKET
    """Which bucket of the name `here` is meant. `BucketOpener.bind` sets it."""

    @property
    def url(self) -> str:
        """Returns the remote location as users write it."""
        return f"s3://{self.there}/{self.prefix}".rstrip("/") + f" on {self.remote}"


def read_pair(kind: str, arguments: Mapping[str, str], more: frozenset[str] = frozenset()) -> BucketPair:
    """Parses job arguments. `more` names this job kind's additional arguments. Raises InvalidArgument."""
    unknown = set(arguments) - NAMES - more
    missing = [name for name in ("remote", "there", "here") if not arguments.get(name)]
    if unknown or missing:
        problem = f"does not accept {', '.join(sorted(unknown))}" if unknown else f"requires the argument {missing[0]}"
        raise InvalidArgument("transfer.arguments", f"{kind} {problem}")
    return BucketPair(
        remote=arguments["remote"],
        there=arguments["there"],
        prefix=arguments.get("prefix", ""),
        here=arguments["here"],
        rate=parse_bytes(arguments["rate"]) if arguments.get("rate") else 0,
    )


def read_flag(arguments: Mapping[str, str], name: str) -> bool:
    """Parses a yes/no argument that defaults to no. Raises InvalidArgument."""
    if (word := arguments.get(name, "no")) not in {"yes", "no"}:
        raise InvalidArgument("transfer.arguments", f"{name} must be yes or no")
    return word == "yes"


class BucketOpener:
    """Opens the local and remote buckets of transfers."""

    def __init__(self, *, objects: Objects, remotes: Remotes, clock: Clock, context: Context | None = None) -> None:
        """Creates the opener. `context` may be omitted unless `open_versions` or `open_feed` is used."""
        self._context = context
        self._objects = objects
        self._remotes = remotes
        self.clock = clock

    async def there(self, between: BucketPair) -> RemoteBucket:
        """Opens the remote bucket. Raises NotFound if the remote is not registered."""
        return await self._remotes.bucket(between.remote, between.there)

    async def here(self, between: BucketPair) -> RemoteBucket:
        """Opens the local bucket. Raises NotFound if it does not exist."""
        return await self.own(between.here, identity=between.identity)

    async def own(self, bucket: str, root: str = "", identity: BucketIdentity = ANY_BUCKET) -> RemoteBucket:
        """Opens a local bucket, restricted to the prefix `root`. Raises NotFound."""
        deadline = self.clock.monotonic() + CALL_SECONDS
        _ = await self._objects.bucket(TRANSFER, bucket, deadline=deadline)
        whole = OwnBucket(self._objects, self.clock, bucket, identity)
        await whole.require_same()
        return PrefixView(whole, root) if root else whole

    async def encode_identities(self, *buckets: str) -> bytes:
        """Returns the `details` of a plan, which tie the job to these local buckets. Raises NotFound."""
        deadline = self.clock.monotonic() + CALL_SECONDS
        found = [await self._objects.bucket(TRANSFER, name, deadline=deadline) for name in sorted(buckets)]
        return json.dumps({bucket.name: bucket.created_unix_ms for bucket in found}).encode()

    def identify(self, bucket: str, job: JobId, plan: JobPlan) -> BucketIdentity:
        """Returns the identity of a job's local bucket. Of a job of release 1.5, only its own age is known."""
        if plan.details:
            created_ms = json.loads(plan.details)[bucket]
            return BucketIdentity(created_from_ms=created_ms, created_until_ms=created_ms)
        rows = self._context.meta.view.live_jobs() if self._context else ()
        return next((BucketIdentity(created_until_ms=stamp_ms(r.created)) for r in rows if r.job == job), ANY_BUCKET)

    def bind(self, between: BucketPair, job: JobId, plan: JobPlan) -> BucketPair:
        """Returns the pair with the identity of the job's local bucket."""
        return replace(between, identity=self.identify(between.here, job, plan))

    async def open_versions(self, between: BucketPair) -> tuple[HttpVersions, OwnVersions]:
        """Opens the remote source and the local target of an import that copies all object versions."""
        if self._context is None:
            raise InvariantViolation("versions cannot be imported without the context of objects")
        remote = HttpVersions(await self._remotes.bucket(between.remote, between.there))
        return remote, OwnVersions(self._context, self._objects, between.here, between.identity)

    async def count_here(self, between: BucketPair) -> Count:
        """Counts the local objects. Only a prefix takes a listing, since the shards count whole buckets."""
        if between.prefix or self._context is None:
            return await count_first_pages(await self.here(between), between.prefix)
        objects = size = 0
        deadline = self.clock.monotonic() + CALL_SECONDS
        async for usage in iter_bucket_usage(self._context.meta, [between.here], deadline=deadline):
            objects, size = objects + usage.current, size + usage.bytes - usage.noncurrent_bytes
        return Count(objects=objects, bytes=size, whole=True)

    async def encrypts_here(self, between: BucketPair) -> bool:
        """Returns whether the local bucket encrypts by default."""
        bucket = await self._objects.bucket(TRANSFER, between.here, deadline=self.clock.monotonic() + CALL_SECONDS)
        return bucket.encryption.mode is not EncryptionMode.NONE

    async def find_creation_ms(self, between: BucketPair) -> int | None:
        """Returns when the remote bucket was created, or None if the server does not tell."""
        try:
            return (await self._remotes.read_creation_times(between.remote)).get(between.there)
        except DwError as error:
            if error.retryable:
                raise
            return None

    async def require_lasting_keys(self, between: BucketPair) -> None:
        await self._remotes.require_lasting_keys(between.remote)

    def open_feed(self, between: BucketPair) -> ChangeFeed:
        """Opens the changes of the local bucket."""
        if self._context is None:
            raise InvariantViolation("changes cannot be read without the context of objects")
        return ShardFeeds(self._context.meta, self.clock, between.here, between.prefix)

    def rate(self, bytes_per_second: int) -> TokenBucket | None:
        """Creates a rate limiter, or returns None if `bytes_per_second` is 0."""
        if not bytes_per_second:
            return None
        return TokenBucket(self.clock, rate=bytes_per_second, burst=max(bytes_per_second, MIB))


class PrefixView:
    """Presents the keys under the prefix `root` as a `RemoteBucket`, with the prefix removed.

    The key that equals `root` would be empty, so it is omitted.
    """

    def __init__(self, whole: RemoteBucket, root: str) -> None:
        self.name = whole.name
        self._whole = whole
        self._root = root

    async def pages(self, *, prefix: str = "", after: str = "") -> AsyncGenerator[tuple[RemoteObject, ...]]:
        """Lists objects one page at a time, with the view's root removed from their keys."""
        async with aclosing(self._whole.pages(prefix=self._root + prefix, after=self._root + after)) as pages:
            async for page in pages:
                yield tuple(map(self._strip_root, page))

    async def find(self, key: str) -> RemoteObject | None:
        info = await self._whole.find(self._root + key)
        return None if info is None else self._strip_root(info)

    async def first_part_bytes(self, key: str, *, etag: str) -> int:
        return await self._whole.first_part_bytes(self._root + key, etag=etag)

    async def open(self, key: str, *, etag: str = "", wanted: ByteRange | None = None) -> RemoteReader:
        """Opens the object. The key in the reader's `info` still includes the prefix."""
        return await self._whole.open(self._root + key, etag=etag, wanted=wanted)

    async def put(
        self, key: str, body: Body, *, headers: ObjectHeaders = NO_HEADERS, precondition: Precondition = NO_CONDITION
    ) -> str:
        return await self._whole.put(self._root + key, body, headers=headers, precondition=precondition)

    async def mark_time(self, prefix: str, *, waits: bool = True) -> int:
        return await self._whole.mark_time(self._root + prefix, waits=waits)

    async def keeps_tags(self, key: str) -> bool:
        return await self._whole.keeps_tags(self._root + key)

    async def can_encrypt(self, key: str) -> bool:
        return await self._whole.can_encrypt(self._root + key)

    async def encrypts_on_request(self, key: str) -> bool:
        return await self._whole.encrypts_on_request(self._root + key)

    async def needs_checksums(self, key: str) -> bool:
        return await self._whole.needs_checksums(self._root + key)

    async def probe_headers(self, key: str) -> HeaderHandling:
        return await self._whole.probe_headers(self._root + key)

    async def rewrite(self, old: RemoteObject, headers: ObjectHeaders) -> None:
        await self._whole.rewrite(replace(old, key=self._root + old.key), headers)

    async def read_tags(self, key: str) -> Mapping[str, str]:
        return await self._whole.read_tags(self._root + key)

    async def set_tags(self, key: str, tags: Mapping[str, str]) -> None:
        await self._whole.set_tags(self._root + key, tags)

    async def delete(self, objects: Sequence[RemoteObject]) -> tuple[Undeleted, ...]:
        undeleted = await self._whole.delete([replace(entry, key=self._root + entry.key) for entry in objects])
        return tuple(replace(entry, key=entry.key.removeprefix(self._root)) for entry in undeleted)

    async def begin_upload(
        self, key: str, *, headers: ObjectHeaders = NO_HEADERS, checksum_kind: ChecksumKind | None = None
    ) -> str:
        return await self._whole.begin_upload(self._root + key, headers=headers, checksum_kind=checksum_kind)

    async def put_part(self, key: str, upload: str, number: int, body: Body) -> CompletedPart:
        return await self._whole.put_part(self._root + key, upload, number, body)

    async def parts(self, key: str, upload: str) -> tuple[CompletedPart, ...]:
        return await self._whole.parts(self._root + key, upload)

    async def complete_upload(
        self, key: str, upload: str, parts: Sequence[CompletedPart], *, precondition: Precondition = NO_CONDITION
    ) -> str:
        return await self._whole.complete_upload(self._root + key, upload, parts, precondition=precondition)

    async def abort_upload(self, key: str, upload: str) -> None:
        await self._whole.abort_upload(self._root + key, upload)

    def _strip_root(self, entry: RemoteObject) -> RemoteObject:
        return replace(entry, key=entry.key.removeprefix(self._root))
