"""Releases changelog holds, and deleted buckets' encryption keys, once backups no longer need them.

A changelog hold makes a shard retain its changes until they are backed up. This module also applies each backup
policy's size limit to its hold, and starts a backup early if the hold would not last until the next one.
"""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace

from dwd.base.errors import Conflict, Unavailable
from dwd.base.ids import CONTROL_GROUP, GroupId
from dwd.base.units import MIB
from dwd.features.backup.capture.deleted_buckets import sweep_keys
from dwd.features.backup.capture.hold_limits import FreeSpace, SpaceMeter, cap_hold_limit, compute_hold_limit
from dwd.features.backup.capture.holds import SHARDS_AT_ONCE, Hold, parse_hold_name
from dwd.features.backup.capture.policies import schedule_name
from dwd.features.backup.capture.policy_cursors import (
    RUN_KIND,
    TRACK_KIND,
    PolicyCursor,
    live_runs,
    policy_cursors,
    read_cursor_hold,
    shards_of,
)
from dwd.features.backup.catalogue.entries import Policy, policies
from dwd.features.backup.context import DrContext
from dwd.features.backup.schedules import schedules
from dwd.meta.core.control.job_rows import JobState
from dwd.meta.core.control.queries import GetJob
from dwd.meta.core.shard.changelog.commands import GetHolds, HoldRow, ReleaseHold, SetHold
from dwd.runtime.concurrency import fan_out
from dwd.runtime.worker import Progress

EARLY_RUN_FILL = 0.5
"""The share of its limit at which a hold calls for a backup ahead of the schedule."""
EARLY_RUN_SECONDS = 60.0
"""The shortest interval between such backups."""
LIMIT_TOLERANCE = 0.1
"""The share by which an adaptive limit must change before the shards are told. Each change costs a Raft command."""
WATCHED_BYTES_MIN = 64 * MIB
MEASURE_SECONDS = 600.0
"""How often the free space is measured while all holds together retain less than WATCHED_BYTES_MIN."""


class HoldSweeper:
    """A worker that releases unused changelog holds, on the leader of the control Raft group.

    A removed policy leaves a progress record (its cursor), which keeps this worker running. The record is deleted only
    after the policy's holds are released, so a crash cannot leave a hold behind.
    """

    name = "backup.holds"
    idle_seconds = 10.0

    def __init__(self, dr: DrContext, meter: SpaceMeter | None = None) -> None:
        self._dr, self._cursors, self._policies, self._meter = dr, policy_cursors(dr), policies(dr), meter
        self._space: FreeSpace | None = None
        self._measurement_due = 0.0
        self._early_runs_due: dict[str, float] = {}

    async def work(self) -> Progress:
        """On the leader, releases or resizes changelog holds, and removes unneeded bucket keys and cursors."""
        if self._dr.meta.leads(CONTROL_GROUP):
            if self._dr.meta.view.has_records(TRACK_KIND):
                await self._sweep_holds()  # first, because their limits protect the disks
            await sweep_keys(self._dr)
        return Progress.IDLE

    async def _sweep_holds(self) -> None:
        dr, meta = self._dr, self._dr.meta
        orphans = [
            record
            async for record in self._cursors.each()
            if await self._policies.find(record.name) is None and not live_runs(dr, record.name)
        ]
        known = {record.name: record.value async for record in self._policies.each()}
        shards = meta.shards()
        holds = await fan_out(shards, self._list_holds, at_once=SHARDS_AT_ONCE)
        adaptive_limit = await self._compute_adaptive_limit(known.values(), holds)
        for shard, rows in holds.items():
            for row in rows:
                limit = (
                    cap_hold_limit(adaptive_limit, self._space, shard, row) if adaptive_limit and self._space else None
                )
                await self._sweep_hold(shard, row, limit)
        if len(holds) < len(shards):
            raise Unavailable("backup.shards", "some shards did not list their changelog holds", hint="try again")
        for record in orphans:
            await self._cursors.remove(record.name, expected=record.revision)
        for name, policy in known.items():
            await self._save_hold_limit_in_cursor(name, policy.hold_bytes)

    async def _list_holds(self, shard: GroupId) -> Sequence[HoldRow]:
        query = GetHolds(with_row_bytes=True)
        return (await self._dr.meta.read_group(shard, query, deadline=self._dr.deadline())).holds

    async def _compute_adaptive_limit(
        self, known: Iterable[Policy], holds: Mapping[GroupId, Sequence[HoldRow]]
    ) -> int | None:
        """Returns the limit that the free space allows, or None if that is unknown or no policy needs it."""
        dr = self._dr
        if self._meter is None or not any(policy.is_hold_adaptive for policy in known):
            return None
        held = sum(row.bytes_held for rows in holds.values() for row in rows)
        if self._space is None or held >= WATCHED_BYTES_MIN or dr.clock.monotonic() >= self._measurement_due:
            self._space, self._measurement_due = await self._meter.measure_space(), dr.deadline(MEASURE_SECONDS)
        return None if self._space is None else compute_hold_limit(self._space, holds)

    async def _save_hold_limit_in_cursor(self, name: str, bound: int) -> None:
        if (record := await self._cursors.find(name)) and record.value.hold_bytes != bound:
            await self._cursors.update(name, lambda old: replace(old or PolicyCursor(), hold_bytes=bound))

    async def _sweep_hold(self, shard: GroupId, row: HoldRow, adaptive_limit: int | None) -> None:
        """Releases or resizes a hold, and starts a backup if it is filling up.

        The job that set the hold must be read before the policy's cursor. A job records its hold in the cursor before
        it ends. In the opposite order, the job could do both between the two reads, and its hold would look unused.
        """
        name, made_by = parse_hold_name(row.hold)
        hold = Hold(self._dr, row.hold, (shard,))
        job = (await self._dr.meta.read(GetJob(job=made_by), deadline=self._dr.deadline())).job
        policy, track = await self._policies.find(name), await self._cursors.find(name)
        if job is not None and not job.is_finished:  # a job that is working sets its broken hold anew
            is_unused = row.broken and (job.state is JobState.PAUSED or bool(job.blocker))
        else:
            is_unused = not (policy and track) or await self._is_unused(shard, row, policy.value, track.value)
        if is_unused:
            await hold.send(ReleaseHold(hold=row.hold))
        elif policy and track and not row.broken:
            limit = self._choose_limit(row, policy.value, track.value, adaptive_limit)
            if limit != row.bytes_max:
                with suppress(Conflict):  # it has just broken
                    await hold.send(SetHold(hold=row.hold, bucket=row.bucket, prefix=row.prefix, bytes_max=limit))
            if row.bytes_held >= EARLY_RUN_FILL * limit and track.value.hold == row.hold and not track.value.archive:
                await self._start_early_run(name)

    async def _is_unused(self, shard: GroupId, row: HoldRow, policy: Policy, track: PolicyCursor) -> bool:
        if track.hold != row.hold:
            return True
        if shard not in shards_of(self._dr, track.source.scope):
            # A split has left it here. It may keep blocks for the sibling's changes, until those are saved.
            _, rows = await read_cursor_hold(self._dr, track)
            return all(sibling.since >= row.newest for sibling in rows.values())
        return row.broken and not (policy.continuous and track.archive)  # the archiver reads where the gap begins

    def _choose_limit(self, row: HoldRow, policy: Policy, track: PolicyCursor, adaptive_limit: int | None) -> int:
        if self._meter and policy.is_hold_adaptive:
            if adaptive_limit is None:
                return row.bytes_max
            is_close = abs(adaptive_limit - row.bytes_max) <= LIMIT_TOLERANCE * adaptive_limit
            return row.bytes_max if is_close and row.bytes_held < min(adaptive_limit, row.bytes_max) else adaptive_limit
        bound = policy.hold_bytes
        merged = row.bytes_max > bound >= track.hold_bytes > 0  # as opposed to lowered by an operator
        return row.bytes_max if merged and row.bytes_held > bound // 2 else bound

    async def _start_early_run(self, name: str) -> None:
        """Starts a backup ahead of the policy's schedule. It costs far less than the full one after a broken hold."""
        dr = self._dr
        if dr.clock.monotonic() < self._early_runs_due.get(name, 0.0) or live_runs(dr, name):
            return
        if await schedules(dr).find(schedule_name(name)) is not None:
            arguments = {"policy": name, "automatic": "true"}
            await dr.jobs.start(RUN_KIND, arguments, asked_by="changelog hold", deadline=dr.deadline())
            self._early_runs_due[name] = dr.deadline(EARLY_RUN_SECONDS)
