"""Makes the archiver save all changes up to a given timestamp immediately.

Otherwise, while nothing changes, the archiver advances the archive only every few minutes.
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
    """Waits a limited time for the policy's archive to reach a stamp, and returns the stamp that it reached."""
    deadline = dr.deadline(WAIT_SECONDS)
    await update_cursor(dr, policy, track.archive, lambda old: replace(old, wanted=max(old.wanted, stamp)))
    while True:
        hold, rows = await read_cursor_hold(dr, track)
        reached = min((row.since for row in rows.values()), default=Stamp(track.archive))
        if reached >= stamp or not hold.is_intact(rows) or dr.clock.monotonic() >= deadline:
            return reached
        await asyncio.sleep(LOOK_SECONDS)


async def force_flush_all(dr: DrContext, repo: str, stamp: Stamp) -> None:
    """Flushes every archive that this cluster keeps in a repository, unless the stamp is in the future."""

    async def flush_policy(policy: str) -> None:
        record = await policy_cursors(dr).find(policy)
        if record is not None and 0 < record.value.archive < stamp:
            await force_flush(dr, policy, record.value, stamp)

    names = [
        record.name async for record in policies(dr).each() if record.value.continuous and record.value.repo == repo
    ]
    if names and stamp_ms(stamp) <= dr.clock.unix_ms() + SKEW_SECONDS_MAX * 1000:
        await for_each_concurrent(names, flush_policy, at_once=len(names))
