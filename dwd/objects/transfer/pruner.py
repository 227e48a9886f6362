"""Deletes from a mirror what its source no longer has.

Invariants: an object is deleted only if its key was just looked up in the source, and it is unchanged since it was
listed. Nothing is deleted while the source is empty, since that is usually a mistake.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace

from dwd.base.errors import SafetyRefused
from dwd.objects.s3client.core.paging import LoopGuard
from dwd.objects.s3client.ports import RemoteBucket, RemoteObject
from dwd.objects.transfer.core.progress import FailedObject, SweepProgress
from dwd.objects.transfer.lookup import ASKED_AT_ONCE, first_page, matches
from dwd.runtime.concurrency import for_each_concurrent


async def prune(
    source: RemoteBucket,
    target: RemoteBucket,
    tally: SweepProgress,
    *,
    prefix: str,
    alive: Callable[[], Awaitable[None]],
) -> SweepProgress:
    """Returns the progress with the deletions and failures added. `alive` is awaited after each page.

    Raises SafetyRefused transfer.empty_source.
    """
    after, guard = "", LoopGuard()
    while page := await first_page(target, prefix=prefix, after=after):
        guard.advance(page[-1].key)
        known = await matches(source, page, prefix=prefix, after=after)
        gone: list[RemoteObject] = []

        async def ask(one: RemoteObject, gone: list[RemoteObject] = gone) -> None:
            if await source.find(one.key) is None:
                gone.append(one)

        await for_each_concurrent((one for one in page if one.key not in known), ask, at_once=ASKED_AT_ONCE)
        if gone:
            if not await first_page(source, prefix=prefix, after=""):
                raise SafetyRefused(
                    "transfer.empty_source",
                    "the source is empty, so nothing is deleted from its mirror",
                    hint="if that is right, stop the mirror and empty the bucket yourself",
                )
            left = await target.delete(gone)
            tally = tally.with_troubles(
                FailedObject(key=one.key, why=f"it cannot be deleted: {one.why}") for one in left
            )
            tally = replace(tally, deleted=tally.deleted + len(gone) - len(left))
        after = page[-1].key
        await alive()
    return tally
