"""Lists what a bulk deletion has to delete, page by page across all shards."""

from dwd.base.clock import Clock
from dwd.base.errors import Conflict, NotFound
from dwd.base.frozen import frozen
from dwd.base.versions import Versioning
from dwd.meta.client import MetaClient
from dwd.meta.core.control.queries import GetBucket
from dwd.meta.core.control.rows import BucketRow, BucketState
from dwd.meta.core.shard.queries import ListObjects, ListUploads, ListVersions, UploadsAnswer
from dwd.meta.core.shard.rows import ObjectRow
from dwd.objects.bulk_delete.core.spec import DeleteSpec
from dwd.objects.class_retention import retention_classes, with_class_lock
from dwd.objects.context import collect_yielding

CALL_SECONDS = 20.0
PAGE = 1_000
GLANCE_PAGES = 10


@frozen
class Page:
    """One page of object versions, in key order and newest first within a key.

    If `more` is set, the next page starts after `key` and `version`. Each version's lock includes any retention that
    the bucket's data classification rules require.
    """

    rows: tuple[ObjectRow, ...]
    more: bool
    key: str
    version: int = 0


@frozen
class SizeEstimate:
    """The totals from the first pages of a listing. `whole` is set if they cover everything to be deleted."""

    count: int
    size: int
    locked: int
    whole: bool


@frozen
class Listing:
    meta: MetaClient
    clock: Clock
    spec: DeleteSpec

    async def bucket(self) -> BucketRow:
        """Reads the bucket's current record from the control Raft group. Raises NotFound."""
        row = (await self.meta.read(GetBucket(name=self.spec.bucket), deadline=self.soon())).bucket
        if row is None or row.state is not BucketState.ACTIVE:
            raise NotFound(
                "objects.no_such_bucket", f"bucket {self.spec.bucket} not found", hint="see `dwctl bucket list`"
            )
        return row

    async def require_same_bucket(self, created: int) -> BucketRow:
        """Returns the bucket. Raises Conflict emptying.another_bucket if its creation time is no longer `created`."""
        row = await self.bucket()
        await self.meta.refresh_view(deadline=self.soon())  # so that its classes and holds are no older than the row
        if row.created != created:
            raise Conflict(
                "emptying.another_bucket",
                f"bucket {row.name} was deleted and re-created after the job started",
                hint="start the job again to apply it to the new bucket",
            )
        return row

    def delete_marker_mode(self, bucket: BucketRow) -> Versioning:
        """Returns the versioning mode for writing delete markers, or OFF for permanent deletion."""
        return Versioning.OFF if self.spec.all_versions else bucket.versioning

    async def page(self, bucket: BucketRow, key: str, version: int) -> Page:
        """Returns the page of versions that follows `key` and `version`.

        If the job only adds delete markers, the page has only current versions.
        """
        name, prefix = self.spec.bucket, self.spec.prefix
        if self.delete_marker_mode(bucket) is not Versioning.OFF:
            current = ListObjects(bucket=name, prefix=prefix, after=key, limit=PAGE)
            objects = await self.meta.list_objects(current, deadline=self.soon())
            return Page(rows=objects.objects, more=objects.truncated, key=objects.next_after)
        query = ListVersions(bucket=name, prefix=prefix, after_key=key, after_version=version, limit=PAGE)
        listed = await self.meta.list_versions(query, deadline=self.soon())
        retention = retention_classes(self.meta.view, bucket)
        rows = (
            await collect_yielding(with_class_lock(retention, row) for row in listed.versions)
            if retention.has_retention_or_hold
            else listed.versions
        )
        return Page(rows=rows, more=listed.truncated, key=listed.next_key, version=listed.next_version)

    async def list_uploads(self, key: str, upload: str) -> UploadsAnswer:
        query = ListUploads(
            bucket=self.spec.bucket, prefix=self.spec.prefix, after_key=key, after_upload=upload, limit=PAGE
        )
        return await self.meta.list_uploads(query, deadline=self.soon())

    async def estimate_size(self, bucket: BucketRow) -> SizeEstimate:
        """Estimates the size of the deletion from at most GLANCE_PAGES pages."""
        page, now_ms = Page(rows=(), more=True, key=""), self.clock.unix_ms()
        count = size = locked = 0
        for _ in range(GLANCE_PAGES):
            page = await self.page(bucket, page.key, page.version)
            count += len(page.rows)
            size += sum(row.size for row in page.rows)
            locked += sum(row.lock.forbids_deletion(now_ms) for row in page.rows)
            if not page.more:
                break
        return SizeEstimate(count=count, size=size, locked=locked, whole=not page.more)

    def soon(self) -> float:
        """Returns the deadline for a call that starts now."""
        return self.clock.monotonic() + CALL_SECONDS
