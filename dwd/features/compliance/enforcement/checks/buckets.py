"""Lists the buckets that a compliance scope covers, and picks a bucket for self-tests."""

import asyncio
from collections.abc import AsyncIterator

from dwd.base.errors import Unavailable
from dwd.base.formats.compliance import Scope
from dwd.features.audit.retention.archive import BUCKET_PREFIX
from dwd.meta.core.control.rows import BucketRow, BucketState, Standing
from dwd.meta.view import ControlView

BUCKETS_A_TURN = 50


async def buckets_of(view: ControlView, scope: Scope) -> AsyncIterator[BucketRow]:
    """Yields the scope's active buckets in name order, pausing regularly for the event loop."""
    pages = [filter(None, [view.bucket(scope.bucket)])] if scope.bucket else view.bucket_pages()
    for page in pages:
        for number, row in enumerate(page, 1):
            if row.state is BucketState.ACTIVE and (scope.bucket or not _is_audit_archive(view, row)):
                yield row
            if number % BUCKETS_A_TURN == 0:
                await asyncio.sleep(0)


async def pick_test_bucket(view: ControlView, scope: Scope) -> str:
    """Returns the scope's first active bucket, for use in self-tests. Raises Unavailable if there is none."""
    async for row in buckets_of(view, scope):
        return row.name
    raise Unavailable("compliance.no_bucket", "there is no bucket to run the self-test on", hint="create a bucket")


def _is_audit_archive(view: ControlView, row: BucketRow) -> bool:
    """Returns whether this is the audit archive's bucket, which a disabled user of the same name owns."""
    owner = view.user(row.owner) if row.owner == row.name and row.name.startswith(BUCKET_PREFIX) else None
    return owner is not None and owner.standing is Standing.DISABLED
