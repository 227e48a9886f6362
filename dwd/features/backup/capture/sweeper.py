"""Releases changelog holds, and deleted buckets' encryption keys, once backups no longer need them.

A changelog hold makes a shard retain its changes until they are backed up. This module also applies each backup
policy's size limit to its hold.
"""

from __future__ import annotations

from dataclasses import replace

from dwd.base.ids import CONTROL_GROUP, GroupId
from dwd.features.backup.capture.deleted_buckets import sweep_keys
from dwd.features.backup.capture.holds import Hold, parse_hold_name
from dwd.features.backup.capture.policy_cursors import (
    TRACK_KIND,
    PolicyCursor,
    live_runs,
    policy_cursors,
    read_cursor_hold,
    shards_of,
)
from dwd.features.backup.catalogue.entries import policies
from dwd.features.backup.context import DrContext
from dwd.meta.core.control.queries import GetJob
from dwd.meta.core.shard.changelog.commands import GetHolds, HoldRow, ReleaseHold, SetHold
from dwd.runtime.worker import Progress


class HoldSweeper:
    """A worker that releases unused changelog holds, on the leader of the control Raft group.

    A removed policy leaves a progress record (its cursor), which keeps this worker running. The record is deleted only
    after the policy's holds are released, so a crash cannot leave a hold behind.
    """

    name = "backup.holds"
    idle_seconds = 10.0

    def __init__(self, dr: DrContext) -> None:
        self._dr, self._cursors, self._policies = dr, policy_cursors(dr), policies(dr)

    async def work(self) -> Progress:
        """On the leader, releases or resizes changelog holds, and removes unneeded bucket keys and cursors."""
        dr, meta = self._dr, self._dr.meta
        if not meta.leads(CONTROL_GROUP):
            return Progress.IDLE
        await sweep_keys(dr)
        if not meta.view.has_records(TRACK_KIND):
            return Progress.IDLE
        orphans = [
            record
            async for record in self._cursors.each()
            if await self._policies.find(record.name) is None and not live_runs(dr, record.name)
        ]
        bounds = {record.name: record.value.hold_bytes async for record in self._policies.each()}
        for shard in meta.shards():
            for row in (await meta.read_group(shard, GetHolds(), deadline=dr.deadline())).holds:
                if command := await self._choose_command(shard, row):
                    await Hold(dr, row.hold, (shard,)).send(command)
        for record in orphans:
            await self._cursors.remove(record.name, expected=record.revision)
        for name, bound in bounds.items():
            await self._save_hold_limit_in_cursor(name, bound)
        return Progress.IDLE

    async def _save_hold_limit_in_cursor(self, name: str, bound: int) -> None:
        if (record := await self._cursors.find(name)) and record.value.hold_bytes != bound:
            await self._cursors.update(name, lambda old: replace(old or PolicyCursor(), hold_bytes=bound))

    async def _choose_command(self, shard: GroupId, row: HoldRow) -> ReleaseHold | SetHold | None:
        """Returns the command that releases or resizes the hold, if one is needed.

        The job that set the hold must be read before the policy's cursor. A job records its hold in the cursor before
        it ends. In the opposite order, the job could do both between the two reads, and its hold would look unused.
        """
        name, made_by = parse_hold_name(row.hold)
        job = (await self._dr.meta.read(GetJob(job=made_by), deadline=self._dr.deadline())).job
        if job is not None and not job.is_finished:
            return None
        policy, track = await self._policies.find(name), await self._cursors.find(name)
        if policy is None or track is None or track.value.hold != row.hold:
            return ReleaseHold(hold=row.hold)
        if shard not in shards_of(self._dr, track.value.source.scope):
            # A split has left it here. It may keep blocks for the sibling's changes, until those are saved.
            _, rows = await read_cursor_hold(self._dr, track.value)
            return ReleaseHold(hold=row.hold) if all(sibling.since >= row.newest for sibling in rows.values()) else None
        if row.broken:  # the archiver reads from it where the gap begins
            return None if policy.value.continuous and track.value.archive else ReleaseHold(hold=row.hold)
        bound = policy.value.hold_bytes
        merged = row.bytes_max > bound >= track.value.hold_bytes > 0  # as opposed to lowered by an operator
        if row.bytes_max != bound and not (merged and row.bytes_held > bound // 2):
            return SetHold(hold=row.hold, bucket=row.bucket, prefix=row.prefix, bytes_max=bound)
        return None
