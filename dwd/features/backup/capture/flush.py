"""Makes continuous backup copy all changes up to a given timestamp to its archive immediately.

Without this, changes wait for the policy's archive interval, and an archive that has no changes to copy is marked as up
to date only every few minutes.
"""

import asyncio
from contextlib import suppress
from dataclasses import replace

from dwd.base.errors import Conflict, Corrupt, DwError, Unavailable
from dwd.base.ids import Stamp, stamp_ms
from dwd.features.backup.capture.holds import SKEW_SECONDS_MAX
from dwd.features.backup.capture.inspector import advise_on_problem, describe_problem, inspect_now
from dwd.features.backup.capture.intervals import archive_interval
from dwd.features.backup.capture.policy_cursors import PolicyCursor, policy_cursors, read_cursor_hold, update_cursor
from dwd.features.backup.catalogue.entries import Policy, policies
from dwd.features.backup.context import DrContext
from dwd.meta.records import Kept
from dwd.runtime.concurrency import for_each_concurrent

WAIT_SECONDS = 20.0
LOOK_SECONDS = 0.1
INSPECT_SECONDS = 20.0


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


async def flush_policy(dr: DrContext, name: str, policy: Policy) -> None:
    """Archives every change that was acknowledged before the call. Raises Conflict or Unavailable."""
    record = await policy_cursors(dr).find(name)
    if not policy.continuous or record is None or not (track := record.value).archive:
        message, hint = f"policy {name} is not archiving changes", f"run `dwctl backup run {name}`"
        raise Conflict("backup.not_archiving", message, hint=hint)
    stamp = await (await read_cursor_hold(dr, track))[0].take_watermark()
    if await force_flush(dr, name, track, stamp) < stamp:
        message = f"policy {name} has not archived all changes yet" + (f": {track.trouble}" if track.trouble else "")
        raise Unavailable("backup.flush_pending", message, hint=f"see `dwctl backup status {name}`, and try again")


async def flush_and_inspect(dr: DrContext, name: str, policy: Policy) -> None:
    """Runs `flush_policy` and `require_restorable`. If changes stay pending, the error says what the target lacks."""
    try:
        await flush_policy(dr, name, policy)
    except Unavailable as error:
        record = await policy_cursors(dr).find(name) if error.code == "backup.flush_pending" else None
        inspection = await inspect_now(dr, name, record.value, seconds=INSPECT_SECONDS) if record else None
        if inspection is None or not inspection.problem:
            raise
        message = f"{error.message}; {describe_problem(inspection)}"
        raise Unavailable(error.code, message, hint=advise_on_problem(name, inspection)) from error
    await require_restorable(dr, name)


async def require_restorable(dr: DrContext, name: str) -> None:
    """Checks that the target holds the policy's newest backup and its whole archive. Raises Corrupt or Unavailable."""
    record = await policy_cursors(dr).find(name)
    inspection = await inspect_now(dr, name, record.value, seconds=INSPECT_SECONDS) if record else None
    if inspection is None:
        message = f"policy {name} has archived all changes, but the inspection of its target has not finished yet"
        raise Unavailable("backup.flush_pending", message, hint="try again")
    if inspection.problem:
        error = Corrupt if inspection.is_lost else Unavailable
        raise error("backup.not_kept", describe_problem(inspection), hint=advise_on_problem(name, inspection))


async def flush_collected(dr: DrContext, repo: str) -> None:
    """Tries to archive the changes that wait for the archive interval of a policy with this repository."""

    async def flush(record: Kept[Policy]) -> None:
        with suppress(DwError):  # the repository's earlier states can still be restored
            track = await policy_cursors(dr).find(record.name)
            if track and any(row.newest for row in (await read_cursor_hold(dr, track.value))[1].values()):
                await flush_policy(dr, record.name, record.value)

    collecting = [
        record
        async for record in policies(dr).each()
        if record.value.repo == repo and archive_interval(record.value) > 1
    ]
    await for_each_concurrent(collecting, flush, at_once=len(collecting) or 1)


async def force_flush_all(dr: DrContext, repo: str, stamp: Stamp) -> None:
    """Brings every archive that this cluster keeps in a repository up to the timestamp `stamp`.

    Does nothing if that timestamp is in the future.
    """

    async def flush(policy: str) -> None:
        record = await policy_cursors(dr).find(policy)
        if record is not None and 0 < record.value.archive < stamp:
            await force_flush(dr, policy, record.value, stamp)

    names = [
        record.name async for record in policies(dr).each() if record.value.continuous and record.value.repo == repo
    ]
    if names and stamp_ms(stamp) <= dr.clock.unix_ms() + SKEW_SECONDS_MAX * 1000:
        await for_each_concurrent(names, flush, at_once=len(names))
