"""Runs a step of a restore that goes through all versions: the writing, or the reading back."""

import asyncio
from collections.abc import Awaitable, Callable
from contextlib import suppress
from dataclasses import replace

from dwd.base.errors import DwError
from dwd.base.ids import job_name
from dwd.base.json_form import from_json, to_json
from dwd.features.backup.context import DrContext
from dwd.features.backup.restore import attempts, history
from dwd.features.backup.restore.core.order import END, list_ranges
from dwd.features.backup.restore.core.projection import Measurement, Step, form_crew
from dwd.features.backup.restore.item_loop import Tally
from dwd.features.backup.restore.ledger import Ledger
from dwd.features.backup.restore.peers import RestorePeers
from dwd.features.backup.restore.planner import OBJECTS, truncate_notes
from dwd.features.backup.restore.progress import clear_pending_state
from dwd.features.backup.restore.source import Source
from dwd.features.backup.restore.speeds import save_speed
from dwd.features.backup.restore.spread import SpreadStep
from dwd.meta.jobs.kinds import RunningJob
from dwd.runtime.budget import ByteBudget
from dwd.runtime.concurrency import for_each_concurrent

WATCH_SECONDS = 1.0
"""How often a step looks for a new bandwidth limit, and reports the progress of other nodes."""


async def process_items(job: RunningJob, source: Source, budget: ByteBudget, peers: RestorePeers | None) -> None:
    """Writes or verifies all selected object versions, depending on the job's step."""
    dr, spec = source.dr, source.spec
    start = from_json(Tally, job.cursor) if job.cursor else await _find_start(job, source)
    ledger, began = Ledger(start, list_ranges(spec.first, start.after)), dr.clock.monotonic()

    async def report() -> None:
        cursor = None if ledger.cursor.after == END else to_json(ledger.cursor)  # a sample's last scan must be whole
        await job.report(done=ledger.done, total=max(ledger.done, job.plan.total), cursor=cursor)

    step = SpreadStep(job, source, ledger, budget, peers if spec.reads_all_names else None, report)
    try:
        was_limited = await _run_and_watch(job, source, step, report)
    except DwError:
        with suppress(DwError):
            await save_position(dr, job, ledger.cursor)
        raise
    await report()
    await save_position(dr, job, ledger.cursor)
    if not was_limited and spec.reads_all_names and 2 * ledger.work.bytes >= ledger.done - start.done:
        crew = form_crew(list(step.machines.values()), len(attempts.shards_of(dr, spec)))
        which, seconds = Step.WRITE if job.step_name == OBJECTS else Step.READ_BACK, dr.clock.monotonic() - began
        speed = Measurement(job=f"restore {job_name(job.id)}", work=ledger.work, seconds=seconds, crew=crew)
        await save_speed(dr, spec.repo, which, speed, job.fence)
    await _finish_step(job, source, ledger.cursor)


async def save_position(dr: DrContext, job: RunningJob, tally: Tally) -> None:
    """Records how far the writing has come, for another attempt at the restore. A job's cursor ends with the job."""
    if job.step_name == OBJECTS and tally.after:
        await attempts.save_written(dr, job.fence, attempts.Written(after=tally.after, done=tally.done))


async def _find_start(job: RunningJob, source: Source) -> Tally:
    """Returns where a step begins. The reading back always takes all versions, so that it shows the present state."""
    written = await attempts.find_written(source.dr, job.id) if job.step_name == OBJECTS else None
    return Tally(after=written.after, done=written.done) if written else Tally()


async def _run_and_watch(
    job: RunningJob, source: Source, step: SpreadStep, report: Callable[[], Awaitable[None]]
) -> bool:
    """Runs the step under the job's current bandwidth limit. Returns whether it had a limit at any time."""
    ended, limit = asyncio.Event(), attempts.get_bandwidth(source.dr, job.id, source.spec)
    was_limited = limit > 0
    step.set_bandwidth(limit)

    async def run() -> None:
        await step.run()
        ended.set()

    async def watch() -> None:
        nonlocal was_limited
        while not ended.is_set():
            with suppress(TimeoutError):
                async with asyncio.timeout(WATCH_SECONDS):
                    await ended.wait()
            step.set_bandwidth(limit := attempts.get_bandwidth(source.dr, job.id, source.spec))
            was_limited |= limit > 0
            if limit or step.has_other_nodes:  # otherwise silence means that the step has stalled
                await report()

    await for_each_concurrent((run, watch), lambda act: act(), at_once=2)
    return was_limited


async def _finish_step(job: RunningJob, source: Source, tally: Tally) -> None:
    if job.step_name == OBJECTS:
        await clear_pending_state(source.dr, job, source.spec)
        return
    record = await history.read_restore_record(source.dr, job.id)
    missed = (f"bucket {name} is not in the sample: its objects are too large" for name in source.unsampled)
    notes = truncate_notes(list(dict.fromkeys((*record.notes, *missed)))) if source.unsampled else record.notes
    record = replace(record, proof=tally.proof, deleted_locked=tally.deleted_locked, notes=notes)
    await history.save_restore_record(source.dr, job, record)
