"""Lists and writes the versions of a local bucket that is the target of an import."""

from collections.abc import AsyncGenerator, Mapping, Sequence
from dataclasses import replace

from dwd.base.errors import Conflict, InvalidArgument
from dwd.base.strong_buckets import strong_unsupported_error
from dwd.base.versions import CURRENT, NULL_VERSION, Lock, Versioning
from dwd.meta.core.shard.commands import DeleteObject, Imported
from dwd.meta.core.shard.queries import ListVersions
from dwd.meta.core.shard.rows import ObjectRow
from dwd.objects import multipart, put, versions
from dwd.objects.completeness import require_listable_prefix
from dwd.objects.context import Context, bucket_row, propose, read_current_bucket
from dwd.objects.core.headers import decode_headers, encode_headers
from dwd.objects.core.names import NEW_KEY, NULL, version_name
from dwd.objects.encryption import Encryption
from dwd.objects.ports import Objects
from dwd.objects.s3client.ports import NO_CONDITION, NO_HEADERS, RemoteBucket
from dwd.objects.transfer.core.version_plan import VersionCopy
from dwd.objects.transfer.own_bucket import ANY_BUCKET, CALL_SECONDS, TRANSFER, BucketIdentity, OwnBucket
from dwd.objects.upload_port import Body
from dwd.objects.values import CompletedPart, ObjectHeaders, Precondition


class OwnVersions:
    """Lists, writes and deletes a local bucket's versions for an import. It implements `histories.VersionLister`."""

    is_ordered = True

    def __init__(self, context: Context, objects: Objects, name: str, identity: BucketIdentity = ANY_BUCKET) -> None:
        self._context, self._objects, self._name = context, objects, name
        self.bucket = OwnBucket(objects, context.clock, name, identity)

    async def require_compatible(self, *, has_versions: bool, has_locks: bool) -> None:
        """Raises InvalidArgument if the bucket cannot store the source's versions or locks."""
        row = await read_current_bucket(self._context, self._name, deadline=self._new_deadline())
        if self._context.meta.view.get_strong_config(self._name):
            raise strong_unsupported_error(self._name, "importing versions")
        if has_versions and row.versioning is Versioning.OFF:
            message = f"the source has versions, but bucket {self._name} keeps none"
            raise InvalidArgument("transfer.needs_versioning", message, hint="enable versioning on it")
        if has_locks and not row.object_lock:
            message = f"the source has Object Lock, but bucket {self._name} does not"
            raise InvalidArgument("transfer.needs_object_lock", message, hint="enable Object Lock on it")

    async def pages(self, *, prefix: str, after: str, limit: int) -> AsyncGenerator[Sequence[ObjectRow]]:
        """Lists the versions of the keys that follow `after`, one page at a time."""
        row = await bucket_row(self._context, self._name, deadline=self._new_deadline())
        await require_listable_prefix(self._context, row, prefix, with_versions=True, deadline=self._new_deadline())
        query = ListVersions(bucket=self._name, prefix=prefix, after_key=after, limit=limit)
        while True:
            answer = await self._context.meta.list_versions(query, deadline=self._new_deadline())
            await self.bucket.require_same()
            yield answer.versions
            if not answer.truncated:
                return
            query = replace(query, after_key=answer.next_key, after_version=answer.next_version)

    def unix_ms(self) -> int:
        return self._context.clock.unix_ms()

    async def is_versioned(self) -> bool:
        return (
            await bucket_row(self._context, self._name, deadline=self._new_deadline())
        ).versioning is not Versioning.OFF

    def bucket_at_version(self, copy: VersionCopy) -> RemoteBucket:
        """Returns a view of the bucket in which a write stores the imported version that `copy` describes."""
        return _VersionSlot(self._context, self._objects, self.bucket, copy)

    async def put_marker(self, copy: VersionCopy) -> None:
        await self.bucket.require_same()
        NEW_KEY.check(key := copy.source.key)
        imported = replace(_build_import_info(copy), marker_headers=encode_headers(ObjectHeaders(origin=copy.origin)))
        _ = await propose(
            self._context,
            await bucket_row(self._context, self._name, deadline=self._new_deadline()),
            lambda row: DeleteObject(
                bucket=row.name, key=key, bucket_epoch=row.epoch, versioning=row.versioning, imported=imported
            ),
            deadline=self._new_deadline(),
        )

    async def set_tags(self, row: ObjectRow, tags: Mapping[str, str]) -> None:
        """Replaces an imported version's tags. Raises Conflict if a client has overwritten it."""

        def replace_tags(headers: ObjectHeaders) -> ObjectHeaders:
            if headers.origin != decode_headers(row.headers).origin:
                raise Conflict("transfer.written_here", "it was written here meanwhile")
            return replace(headers, tags=tags)

        await self.bucket.require_same()
        target = self._context, TRANSFER, self._name, row.key
        _ = await versions.update_headers(
            *target, replace_tags, version=local_version_id(row), deadline=self._new_deadline()
        )

    async def set_lock(self, row: ObjectRow, retention: Lock | None, *, hold: bool | None) -> None:
        """Sets a version's retention and legal hold. None leaves a setting unchanged."""
        await self.bucket.require_same()
        target = self._context, TRANSFER, self._name, row.key
        _ = await versions.lock_version(
            *target, version=local_version_id(row), retention=retention, hold=hold, deadline=self._new_deadline()
        )

    async def delete(self, row: ObjectRow) -> None:
        """Deletes a version. Raises PermissionDenied objects.locked, and Conflict if a client has overwritten it."""
        await self.bucket.require_same()
        target = self._context, TRANSFER, self._name, row.key
        _ = await versions.delete_version(
            *target, local_version_id(row), expected_stamp=row.modified, deadline=self._new_deadline()
        )

    def _new_deadline(self) -> float:
        return self._context.clock.monotonic() + CALL_SECONDS


class _VersionSlot(OwnBucket):
    """A view of a bucket in which a write stores one imported version.

    It ignores preconditions, because the metadata shard checks each imported version for conflicts.
    """

    def __init__(self, context: Context, objects: Objects, bucket: OwnBucket, copy: VersionCopy) -> None:
        super().__init__(objects, context.clock, bucket.name, bucket.identity)
        self._context, self._origin, self._import_info = context, copy.origin, _build_import_info(copy)

    async def put(
        self, key: str, body: Body, *, headers: ObjectHeaders = NO_HEADERS, precondition: Precondition = NO_CONDITION
    ) -> str:
        del precondition
        (headers, encryption), deadline = await self._prepare_write(headers), self._new_deadline(body.length or 0)
        args = self._context, TRANSFER, self.name, key, body
        info = await put.put(
            *args, headers=headers, encryption=encryption, imported=self._import_info, deadline=deadline
        )
        return info.etag

    async def complete_upload(
        self, key: str, upload: str, parts: Sequence[CompletedPart], *, precondition: Precondition = NO_CONDITION
    ) -> str:
        del precondition
        args = self._context, TRANSFER, self.name, key, upload
        info = await multipart.complete_upload(
            *args, tuple(parts), imported=self._import_info, deadline=self._new_deadline()
        )
        return info.etag

    async def _prepare_write(self, headers: ObjectHeaders) -> tuple[ObjectHeaders, Encryption | None]:
        return await super()._prepare_write(replace(headers, origin=self._origin))


def _build_import_info(copy: VersionCopy) -> Imported:
    is_null = copy.origin.version == NULL
    return Imported(stamp=copy.origin.stamp, is_null=is_null, replaces=copy.there.modified if copy.there else 0)


def local_version_id(row: ObjectRow) -> str:
    return version_name(NULL_VERSION if row.version == CURRENT else row.version)
