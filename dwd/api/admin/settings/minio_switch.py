"""Checks a change of the setting objects.minio_compatible against the buckets that it affects.

In MinIO-compatible mode, clients cannot reach objects whose keys start with a slash. So the mode cannot be turned on
for a bucket that has such keys.
"""

from __future__ import annotations

from dwd.api.admin.context import OPERATOR, AdminContext
from dwd.base.errors import InvalidArgument, NotFound
from dwd.base.settings.keys import split_key
from dwd.base.settings.proposal import Proposal
from dwd.objects.settings import MINIO_COMPATIBLE
from dwd.objects.values import VersionRequest
from dwd.runtime.concurrency import for_each_concurrent

AT_ONCE = 16


async def check_minio_mode_change(context: AdminContext, proposal: Proposal) -> tuple[str, ...]:
    """Checks a change of MinIO compatibility, and returns notes for the operator.

    Raises InvalidArgument settings.contradiction if the change would hide objects whose keys start with a slash.
    """
    buckets = [scope.bucket for name, scope in map(split_key, proposal.edits) if name == MINIO_COMPATIBLE.name]
    if not buckets:
        return ()
    if not all(buckets):
        buckets = [info.name for info in await context.objects.buckets(OPERATOR, deadline=context.deadline())]

    async def check(bucket: str) -> None:
        was_on, is_on = (
            MINIO_COMPATIBLE.effective_value(texts, bucket=bucket) for texts in (proposal.before, proposal.after)
        )
        if is_on and not was_on and await _has_key_with_leading_slash(context, bucket):
            raise InvalidArgument(
                "settings.contradiction",
                f"bucket {bucket} has keys that start with a slash, which {MINIO_COMPATIBLE.name} makes unreachable",
                hint="rename those objects and delete their versions, or set it to off for this bucket",
            )

    await for_each_concurrent(buckets, check, at_once=AT_ONCE)
    if context.meta.view.federation() is None:
        return ()
    return (f"{MINIO_COMPATIBLE.name} applies only to this region. Make the same change in the others.",)


async def _has_key_with_leading_slash(context: AdminContext, bucket: str) -> bool:
    request = VersionRequest(bucket=bucket, prefix="/", limit=1)
    try:
        return bool((await context.objects.list_versions(OPERATOR, request, deadline=context.deadline())).versions)
    except NotFound:
        return False
