"""Undoes keys of a `strong` bucket, by the writes that its regions vote on.

Such a bucket keeps no versions, so only a trash keeps what these writes replace. Each is conditional on the object
that the undo has read, which spares a client's write and makes a former runner's late write harmless.
"""

from collections.abc import AsyncGenerator, Awaitable, Callable, Sequence
from contextlib import aclosing
from dataclasses import replace

from dwd.base.errors import Conflict, Corrupt, DwError, NotFound, Unavailable
from dwd.base.frozen import frozen
from dwd.base.ids import LogIndex
from dwd.base.units import MIB
from dwd.base.versions import NULL_VERSION
from dwd.base.writers import add_writer
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import SavedVersion, VersionName
from dwd.features.backup.repository.core.damage import is_repository_damage
from dwd.features.backup.restore.core.items import Item
from dwd.features.backup.restore.instant import BackupSource
from dwd.features.backup.restore.source import Source
from dwd.features.backup.restore.version_writer import BLOCK_SECONDS, encrypt_for_cluster
from dwd.features.undo.decisions import Decision
from dwd.features.undo.spec import UNDO_USER
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.commands import DeleteSeen, Precondition, PutObject
from dwd.meta.core.shard.replication.rows import Slot
from dwd.meta.jobs.kinds import RunningJob
from dwd.objects.at_rest import Unsealer, choose_protection, object_encryption
from dwd.objects.attribution import identify_job
from dwd.objects.context import propose
from dwd.objects.core.headers import decode_returning_headers, encode_without_writer
from dwd.objects.core.ranges import ByteRange
from dwd.objects.trash import restore_entry
from dwd.objects.upload import Target, Upload
from dwd.runtime.budget import ByteBudget
from dwd.runtime.concurrency import for_each_concurrent
from dwd.runtime.files import Buffer

KEYS_AT_ONCE = 4
BYTES_PER_SECOND_MIN = MIB


@frozen
class _SavedBody:
    length: int
    stream: AsyncGenerator[Buffer]

    def chunks(self) -> AsyncGenerator[Buffer]:
        return self.stream

    def checksum(self) -> None:
        return None


async def overwrite_keys(
    dr: DrContext,
    job: RunningJob,
    bucket: BucketRow,
    decisions: Sequence[Decision],
    put_saved: Callable[[SavedVersion, Precondition], Awaitable[bool]] | None = None,
) -> set[str]:
    """Replaces or deletes the objects. Returns the keys that it skipped, because clients have changed them."""
    skipped, writer = set[str](), identify_job(dr.meta, UNDO_USER, job.id)

    async def write(decision: Decision) -> None:
        key, latest = decision.key, decision.latest
        condition = Precondition(if_match=(latest.etag,)) if latest else Precondition(if_none_match=("*",))

        def build_deletion(row: BucketRow) -> DeleteSeen:
            seen = latest.changed if latest else LogIndex(0)
            return DeleteSeen(
                bucket=row.name,
                key=key,
                bucket_epoch=row.epoch,
                versioning=row.versioning,
                seen=seen,
                marker_headers=add_writer(b"", writer),
            )

        try:
            if decision.trashed and decision.source:
                entry = replace(decision.trashed, object=decision.source)
                await restore_entry(
                    dr.objects, bucket, entry, writer, precondition=condition, over_quota=True, deadline=dr.deadline()
                )
            elif decision.saved is None:
                await propose(dr.objects, bucket, build_deletion, deadline=dr.deadline())
            elif not (put_saved and await put_saved(decision.saved, condition)):
                skipped.add(key)
        except (Conflict, NotFound) as error:
            if error.code == "trash.no_such_entry":
                raise Unavailable(error.code, error.message) from error
            if error.code not in {"objects.precondition_failed", "objects.no_such_key", "meta.object_changed"}:
                raise
            skipped.add(key)
        await job.wait(0)

    await for_each_concurrent(decisions, write, at_once=KEYS_AT_ONCE)
    return skipped


class Overwriter:
    """Carries out the decisions of one page, with a backup."""

    def __init__(self, source: Source, job: RunningJob, bucket: BucketRow, budget: ByteBudget) -> None:
        self._source, self._job, self._bucket, self._budget, self._dr = source, job, bucket, budget, source.dr
        self.unreadable: set[VersionName] = set()
        """The saved versions that were left out because the repository is damaged."""

    async def overwrite(self, decisions: Sequence[Decision]) -> set[str]:
        """Replaces or deletes the objects. Returns the keys that it skipped, because clients have changed them."""
        return await overwrite_keys(self._dr, self._job, self._bucket, decisions, self._put)

    async def _put(self, saved: SavedVersion, condition: Precondition) -> bool:
        """Stores the saved object in one part, with its ETag and checksum. Returns False if that is left undone."""
        context, bucket, key, content = self._dr.objects, self._bucket, saved.name.key, saved.content
        item = Item(saved=saved, bucket=bucket.name, slot=Slot(key=key, name=NULL_VERSION), content=content)
        if await self._has_changed(item):
            return False
        headers, writer = decode_returning_headers(content.headers), identify_job(context.meta, UNDO_USER, self._job.id)
        protection = choose_protection(context.keys, bucket, key, object_encryption(content.sealing), headers)
        deadline = self._dr.deadline(BLOCK_SECONDS + content.size / BYTES_PER_SECOND_MIN)
        upload = Upload(context, Target(bucket, key, headers.storage_class), protection.packer, deadline=deadline)
        try:
            stored = await upload.run(_SavedBody(length=content.size, stream=self._read(item, deadline)))
        except Corrupt as error:
            if not is_repository_damage(error):
                raise
            self.unreadable.add(saved.name)
            return False
        if await self._has_changed(item):  # the condition would miss a client's write of the same bytes
            await upload.discard()
            return False
        inline, sealing = protection.seal(stored.inline)

        def build_command(row: BucketRow) -> PutObject:
            return PutObject(
                bucket=row.name,
                key=key,
                bucket_epoch=protection.require_current(row).epoch,
                versioning=row.versioning,
                precondition=condition,
                size=stored.size,
                etag=content.etag,
                checksum=content.checksum,
                headers=add_writer(encode_without_writer(headers), writer._replace(saved=content.modified)),
                storage_class=headers.storage_class,
                inline=inline,
                blocks=tuple(stored.blocks),
                staged=stored.staged,
                sealing=sealing,
            )

        await upload.commit(lambda: propose(context, bucket, build_command, deadline=upload.deadline, over_quota=True))
        return True

    async def _has_changed(self, item: Item) -> bool:
        return (await self._source.inspect(item.bucket, [item.latest_lookup]))[0].touched

    async def _read(self, item: Item, deadline: float) -> AsyncGenerator[Buffer]:
        content, inline = encrypt_for_cluster(self._source, self._bucket, item)
        unsealer = Unsealer(self._source.keys, self._bucket, item.slot.key, content.sealing, b"")
        if inline is not None:
            yield unsealer.open_inline(inline, content.size)
            return
        backup = BackupSource(self._source, self._bucket, item, self._budget, deadline)
        try:
            async with aclosing(backup.chunks(ByteRange(start=0, end=content.size), unsealer)) as chunks:
                async for chunk in chunks:
                    yield chunk
                    await self._job.wait(0)
        except DwError as error:
            cause = error.__cause__  # BackupSource tells S3 clients to retry, whatever the repository's fault
            raise cause if isinstance(cause, DwError) else error from None
