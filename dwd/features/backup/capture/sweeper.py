"""The worker that releases the holds and bucket keys which serve nobody, and gives other holds their policy's bound."""

from __future__ import annotations

from dataclasses import replace

from dwd.base.ids import CONTROL_GROUP, GroupId
from dwd.features.backup.capture.deleted_buckets import sweep_keys
from dwd.features.backup.capture.holds import Hold, hold_origin
from dwd.features.backup.capture.policy_cursors import (
    TRACK_KIND,
    PolicyCursor,
    hold_of,
    live_runs,
    policy_cursors,
    shards_of,
)
from dwd.features.backup.catalogue.entries import policies
from dwd.features.backup.context import DrContext
from dwd.meta.core.control.queries import GetJob
from dwd.meta.core.shard.changelog.commands import GetHolds, HoldRow, ReleaseHold, SetHold
from dwd.runtime.worker import Progress


class HoldSweeper:
    """Works on the leader of control. A removed policy's track goes last, so that a crash forgets no hold."""

    name = "backup.holds"
    idle_seconds = 10.0

    def __init__(self, dr: DrContext) -> None:
        self._dr, self._cursors, self._policies = dr, policy_cursors(dr), policies(dr)

    async def work(self) -> Progress:
        dr, meta = self._dr, self._dr.meta
        if not meta.leads(CONTROL_GROUP):
            return Progress.IDLE
        await sweep_keys(dr)
        if not meta.view.has_records(TRACK_KIND):
            return Progress.IDLE
        orphans = [
            kept
            async for kept in self._cursors.each()
            if await self._policies.find(kept.name) is None and not live_runs(dr, kept.name)
        ]
        bounds = {kept.name: kept.value.hold_bytes async for kept in self._policies.each()}
        for shard in meta.shards():
            for row in (await meta.read_group(shard, GetHolds(), deadline=dr.deadline())).holds:
                if command := await self._due(shard, row):
                    await Hold(dr, row.hold, (shard,)).send(command)
        for kept in orphans:
            await self._cursors.remove(kept.name, expected=kept.revision)
        for name, bound in bounds.items():
            await self._note_bound(name, bound)
        return Progress.IDLE

    async def _note_bound(self, name: str, bound: int) -> None:
        if (kept := await self._cursors.find(name)) and kept.value.hold_bytes != bound:
            await self._cursors.update(name, lambda old: replace(old or PolicyCursor(), hold_bytes=bound))

    async def _due(self, shard: GroupId, row: HoldRow) -> ReleaseHold | SetHold | None:
        """Asks for the job before the track: a job hands its hold to the track before it is over."""
        name, made_by = hold_origin(row.hold)
        job = (await self._dr.meta.read(GetJob(job=made_by), deadline=self._dr.deadline())).job
        if job is not None and not job.over:
            return None
        policy, track = await self._policies.find(name), await self._cursors.find(name)
        if policy is None or track is None or track.value.hold != row.hold:
            return ReleaseHold(hold=row.hold)
        if shard not in shards_of(self._dr, track.value.source.scope):
            # A split has left it here. It may keep blocks for the sibling's changes, until those are saved.
            _, rows = await hold_of(self._dr, track.value)
            return ReleaseHold(hold=row.hold) if all(one.since >= row.newest for one in rows.values()) else None
        if row.broken:  # the archiver reads from it where the gap begins
            return None if policy.value.continuous and track.value.archive else ReleaseHold(hold=row.hold)
        bound = policy.value.hold_bytes
        merged = row.bytes_max > bound >= track.value.hold_bytes > 0  # as opposed to lowered by an operator
        if row.bytes_max != bound and not (merged and row.bytes_held > bound // 2):
            return SetHold(hold=row.hold, bucket=row.bucket, prefix=row.prefix, bytes_max=bound)
        return None
