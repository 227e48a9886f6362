"""Makes continuous backup copy all changes up to a given timestamp to its archive immediately.

Without this, an archive that has no changes to copy is marked as up to date only every few minutes.
"""

from __future__ import annotations

import asyncio
from dataclasses import replace

from dwd.base.ids import Stamp, stamp_ms
from dwd.features.backup.capture.holds import SKEW_SECONDS_MAX
from dwd.features.backup.capture.policy_cursors import PolicyCursor, policy_cursors, read_cursor_hold, update_cursor
from dwd.features.backup.catalogue.entries import policies
from dwd.features.backup.context import DrContext
from dwd.runtime.concurrency import for_each_concurrent

WAIT_SECONDS = 20.0
LOOK_SECONDS = 0.1


async def force_flush(dr: DrContext, policy: str, track: PolicyCursor, stamp: Stamp) -> Stamp:
    """Asks for the policy's archive to be brought up to the timestamp `stamp`, and waits up to WAIT_SECONDS.

    Returns the timestamp that the archive reached.
    """
    deadline = dr.deadline(WAIT_SECONDS)
    await update_cursor(dr, policy, track.archive, lambda old: replace(old, wanted=max(old.wanted, stamp)))
    while True:
        hold, rows = await read_cursor_hold(dr, track)
        reached = min((row.since for row in rows.values()), default=Stamp(track.archive))
        if reached >= stamp or not hold.is_intact(rows) or dr.clock.monotonic() >= deadline:
            return reached
        await asyncio.sleep(LOOK_SECONDS)


async def force_flush_all(dr: DrContext, repo: str, stamp: Stamp) -> None:
    """Brings every archive that this cluster keeps in a repository up to the timestamp `stamp`.

    Does nothing if that timestamp is in the future.
    """

    async def flush_policy(policy: str) -> None:
        record = await policy_cursors(dr).find(policy)
        if record is not None and 0 < record.value.archive < stamp:
            await force_flush(dr, policy, record.value, stamp)

    names = [
        record.name async for record in policies(dr).each() if record.value.continuous and record.value.repo == repo
    ]
    if names and stamp_ms(stamp) <= dr.clock.unix_ms() + SKEW_SECONDS_MAX * 1000:
        await for_each_concurrent(names, flush_policy, at_once=len(names))
