"""Runs a step of a restore that goes through all versions: the writing, or the reading back."""

from __future__ import annotations

from dataclasses import replace

from dwd.base.json_form import from_json, to_json
from dwd.features.backup.pace import Pace
from dwd.features.backup.restore import history
from dwd.features.backup.restore.core.order import list_ranges
from dwd.features.backup.restore.item_loop import ItemLoop, Tally
from dwd.features.backup.restore.planner import OBJECTS, truncate_notes
from dwd.features.backup.restore.progress import clear_pending_state
from dwd.features.backup.restore.source import Source
from dwd.meta.jobs.kinds import RunningJob
from dwd.runtime.budget import ByteBudget


async def process_items(job: RunningJob, source: Source, budget: ByteBudget) -> None:
    """Writes or verifies all selected object versions, depending on the job's step."""
    tally = from_json(Tally, job.cursor) if job.cursor else Tally()
    loop = ItemLoop(job, source, budget, Pace(source.dr, bytes_per_second=0, gives_way=False))
    for names in list_ranges((), tally.after):
        start = tally
        async for progress in loop.run(names):
            tally, done = start + progress.tally, start.done + progress.done
            await job.report(done=done, total=max(done, job.plan.total), cursor=to_json(tally))
    await _finish_step(job, source, tally)


async def _finish_step(job: RunningJob, source: Source, tally: Tally) -> None:
    if job.step_name == OBJECTS:
        await clear_pending_state(source.dr, job, source.spec)
        return
    record = await history.read_restore_record(source.dr, job.id)
    missed = (f"bucket {name} is not in the sample: its objects are too large" for name in source.unsampled)
    notes = truncate_notes(list(dict.fromkeys((*record.notes, *missed)))) if source.unsampled else record.notes
    record = replace(record, proof=tally.proof, deleted_locked=tally.deleted_locked, notes=notes)
    await history.save_restore_record(source.dr, job, record)
