"""Answers a repeated request to complete a multipart upload."""

from dataclasses import replace

from dwd.base.errors import NotFound
from dwd.base.ids import stamp_ms
from dwd.base.versions import CURRENT, is_draft
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.core.shard.queries import FindCompleted, HeadObject
from dwd.objects.at_rest import (
    object_encryption,
)
from dwd.objects.conditional import shard_precondition
from dwd.objects.consistency import end_write
from dwd.objects.context import Context
from dwd.objects.core.checksums import (
    composite_etag,
    parse_checksum,
)
from dwd.objects.core.headers import decode_headers
from dwd.objects.core.names import version_name
from dwd.objects.regions_port import Majority, require_port
from dwd.objects.values import (
    CompletedPart,
    ObjectHeaders,
    ObjectInfo,
    Precondition,
)


async def replay_completion(
    context: Context,
    row: BucketRow,
    key: str,
    upload_id: str,
    parts: tuple[CompletedPart, ...],
    precondition: Precondition,
    majority: Majority | None,
    *,
    deadline: float,
) -> ObjectInfo:
    """Returns the original result of a completed upload. Raises NotFound objects.no_such_upload.

    The headers and the encryption are included only while the version that the upload created still exists.
    """
    bucket = row.name
    answer = await context.meta.read(FindCompleted(bucket=bucket, key=key, upload=upload_id), deadline=deadline)
    completed = answer.completed
    if completed is None or completed.etag != composite_etag([part.etag for part in parts]):
        raise no_such_upload_error(bucket, key, upload_id)
    if is_draft(completed.version):
        pact, writes = context.meta.view.get_strong_config(bucket), require_port(context.regions.strong_writes)
        if pact is None:
            raise no_such_upload_error(bucket, key, upload_id)
        await writes.resume(pact, row, key, completed.version, shard_precondition(precondition), deadline=deadline)
        completed = replace(completed, version=CURRENT)
    await end_write(majority, completed.version)
    query = HeadObject(bucket=bucket, key=key, version=completed.version)
    stored = (await context.meta.read(query, deadline=deadline)).object
    context.gate.require_lease()
    info = ObjectInfo(
        bucket=bucket,
        key=key,
        size=completed.size,
        etag=completed.etag,
        modified_unix_ms=stamp_ms(completed.stamp),
        headers=ObjectHeaders(),
        checksum=parse_checksum(completed.checksum),
        part_count=len(parts),
        version=version_name(completed.version),
    )
    if stored is None or stored.modified != completed.stamp:
        return info
    return replace(info, headers=decode_headers(stored.headers), encryption=object_encryption(stored.sealing))


def no_such_upload_error(bucket: str, key: str, upload_id: str) -> NotFound:
    return NotFound("objects.no_such_upload", f"upload {upload_id[:64]!r} of {bucket}/{key} not found")
