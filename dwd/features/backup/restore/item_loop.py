"""The loop of a restore that writes, and later verifies, the selected object versions."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import field, replace

from dwd.base.frozen import frozen
from dwd.base.json_form import from_json, to_json
from dwd.features.backup.core.saved import VersionName
from dwd.features.backup.restore import history
from dwd.features.backup.restore.core.items import Item, fit_to_bucket
from dwd.features.backup.restore.destination import prepare_bucket
from dwd.features.backup.restore.history import Proof
from dwd.features.backup.restore.planner import OBJECTS, truncate_notes
from dwd.features.backup.restore.progress import clear_pending_state
from dwd.features.backup.restore.source import Source
from dwd.features.backup.restore.verifier import RestoreVerifier, add_saved_versions
from dwd.features.backup.restore.version_writer import VersionWriter, iter_latest_pending
from dwd.meta.core.control.rows import BucketRow
from dwd.meta.jobs.kinds import RunningJob
from dwd.runtime.budget import ByteBudget


@frozen
class _Cursor:
    after: VersionName | None = None
    done: int = 0
    proof: Proof = field(default_factory=Proof)
    deleted_locked: int = 0


async def process_items(job: RunningJob, source: Source, budget: ByteBudget) -> None:
    """Writes or verifies all selected object versions, depending on the job's step."""
    cursor = from_json(_Cursor, job.cursor) if job.cursor else _Cursor()
    done, proof, locked = cursor.done, cursor.proof, cursor.deleted_locked
    async for batch, resume in source.scan(cursor.after):
        items, deleted = [item for item in batch if item.is_restorable], list[Item]()
        if items and (row := await prepare_bucket(job, source, items)):
            items = [fit_to_bucket(item, row, source.spec.versions) for item in items]
            if job.step_name == OBJECTS:
                await _write_items(job, source, row, items, budget)
            else:
                verifier = RestoreVerifier(source, row, job, budget)
                proof, deleted = await verifier.prove(items, proof), verifier.deleted
        else:
            proof, deleted = replace(proof, spared=proof.spared + len(items)), items
        if job.step_name != OBJECTS:
            proof = add_saved_versions(proof, batch)
            locked += sum(item.content.lock.forbids_deletion(source.dr.clock.unix_ms()) for item in deleted)
        done += sum(item.content.size for item in items)
        if resume:
            cursor = _Cursor(after=resume, done=done, proof=proof, deleted_locked=locked)
        await job.report(done=done, total=max(done, job.plan.total), cursor=to_json(cursor))
    if job.step_name == OBJECTS:
        await clear_pending_state(source.dr, job, source.spec)
    else:
        record = await history.read_restore_record(source.dr, job.id)
        missed = (f"bucket {name} is not in the sample: its objects are too large" for name in source.unsampled)
        notes = truncate_notes(list(dict.fromkeys((*record.notes, *missed)))) if source.unsampled else record.notes
        await history.save_restore_record(
            source.dr, job, replace(record, proof=proof, deleted_locked=locked, notes=notes)
        )


async def _write_items(
    job: RunningJob, source: Source, row: BucketRow, items: Sequence[Item], budget: ByteBudget
) -> None:
    async for first in iter_latest_pending(source, items):
        row = await prepare_bucket(job, source, [first]) or row
        await VersionWriter(source, row, job.shard, budget).fill([fit_to_bucket(first, row, source.spec.versions)])
    writer = VersionWriter(source, row, job.shard, budget)
    await writer.fill(items)
    if source.spec.overwrite:
        await writer.overwrite(items)
