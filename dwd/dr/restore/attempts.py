"""Remembers restores that have not finished, so that starting one again revives nothing that clients deleted.

The vigil of an attempt has a number of its own, above those of all jobs. So shards keep it when the job is over. It
ends when the same restore finishes, or after KEPT_DAYS.

Hazard: daemons before version 19 look for a vigil under the number of the job. Until that is active, it gets that one.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace

from dwd.base.ids import CONTROL_GROUP, GroupId, JobId, Stamp, stamp_ms
from dwd.base.units import DAY_MS
from dwd.dr.parts import DrParts
from dwd.dr.restore.core.wish import Wish, parse_wish
from dwd.dr.restore.history import Earlier, restorations
from dwd.meta.core.shard.placing.commands import CloseVigil, OpenVigil
from dwd.meta.records import Records, numbered
from dwd.runtime.worker import Progress

KIND = "restore.attempt"
VERSION = 19
KEPT_DAYS = 7
SETTLE_MS = 60_000
"""By so long after its job has ended, nobody opens a vigil any more."""
_ABOVE_JOBS = 1 << 40


@dataclass(frozen=True, slots=True, kw_only=True)
class Attempt:
    """It is recorded before its vigil opens, and removed after that has closed."""

    job: JobId
    arguments: Mapping[str, str]
    created: Stamp


def vigil_of(job: JobId) -> JobId:
    return JobId(_ABOVE_JOBS + job)


def shards_of(parts: DrParts, wish: Wish) -> tuple[GroupId, ...]:
    """Returns the shards that a restore writes to."""
    return parts.meta.holders(wish.target.bucket) if wish.target.bucket else parts.meta.shards()


async def begin(parts: DrParts, job: JobId, arguments: Mapping[str, str]) -> JobId | None:
    """Has the shards note what clients change from now on. Returns the vigil, or None before VERSION. Repeatable."""
    if parts.meta.version(CONTROL_GROUP) < VERSION:
        return None
    wish, created = parse_wish(arguments), (await parts.jobs().get(job, deadline=parts.deadline())).created
    await _attempts(parts).put(numbered(job), Attempt(job=job, arguments=dict(arguments), created=created))
    command = OpenVigil(job=vigil_of(job), bucket=wish.target.bucket, prefix=wish.target.prefix)
    for group in shards_of(parts, wish):
        await parts.meta.shard(group, command, deadline=parts.deadline())
    return command.job


async def unfinished(parts: DrParts, wish: Wish, *, before: JobId | None = None) -> Earlier:
    """Returns what is known of the attempts at the same restore whose jobs failed or were cancelled."""
    found = Earlier()
    if parts.meta.version(CONTROL_GROUP) < VERSION:
        return found
    async for kept in _attempts(parts).each():
        attempt, row = kept.value, parts.meta.view.job(kept.value.job)
        asked = parse_wish(attempt.arguments)
        if (row and not row.over) or (before and attempt.job >= before) or not asked.is_like(wish):
            continue
        record = await restorations(parts).find(kept.name)
        if record and record.value.ended_unix_ms:
            continue
        found = replace(found, jobs=(*found.jobs, attempt.job), started=found.started or attempt.created)
        found = replace(found, ran=(*found.ran, (attempt.created, row.updated if row else attempt.created)))
        if record and record.value.settled:
            settled = max(found.settled, record.value.recovered)
            found = replace(found, settled=settled, accounts=found.accounts or asked.accounts)
    return found


async def end(parts: DrParts, job: JobId) -> None:
    """Closes the vigil of an attempt, if the job made one."""
    if kept := await _attempts(parts).find(numbered(job)):
        for group in shards_of(parts, parse_wish(kept.value.arguments)):
            while (await parts.meta.shard(group, CloseVigil(job=vigil_of(job)), deadline=parts.deadline())).more:
                pass
        await _attempts(parts).remove(kept.name)


async def end_all(parts: DrParts) -> None:
    """Closes every vigil, for releases before VERSION would keep them for ever."""
    for job in [kept.value.job async for kept in _attempts(parts).each()]:
        await end(parts, job)


class AttemptSweeper:
    """The worker that ends the attempts which nobody has started again in time."""

    name = "restore.sweep"
    idle_seconds = 60.0

    def __init__(self, parts: DrParts) -> None:
        self._parts = parts

    async def work(self) -> Progress:
        parts = self._parts
        for kept in _attempts(parts).known(parts.meta.view) if parts.meta.leads(CONTROL_GROUP) else ():
            row = parts.meta.view.job(kept.value.job)
            if row is None or row.over:
                record = await restorations(parts).find(kept.name)
                kept_ms = SETTLE_MS if record and record.value.ended_unix_ms else KEPT_DAYS * DAY_MS
                if parts.clock.unix_ms() >= stamp_ms(row.updated if row else kept.value.created) + kept_ms:
                    await end(parts, kept.value.job)
        return Progress.IDLE


def _attempts(parts: DrParts) -> Records[Attempt]:
    return parts.records(KIND, Attempt)
