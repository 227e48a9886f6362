"""Projects from a restore drill how long this cluster's nodes would need to restore the whole store."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from dwd.base.estimates import Work
from dwd.base.units import counted, format_duration
from dwd.features.backup.capture.progress import measure_scope
from dwd.features.backup.core.saved import Scope
from dwd.features.backup.repository.core.values import Manifest
from dwd.features.backup.restore.core.projection import Crew, Measurement, Step, describe_work, project_restore
from dwd.features.backup.restore.peers import RestorePeers, find_crew
from dwd.features.backup.restore.speeds import save_speed
from dwd.features.drills.core.report import StoreProjection
from dwd.features.drills.drill_run import DrillRun


async def project_whole_store(
    drill: DrillRun, peers: RestorePeers | None, manifest: Manifest, record: Mapping[str, Any]
) -> None:
    """Adds the projection to the report, and stores the speed for plans. `record` is the scratch node's restore."""
    dr, repo, proof = drill.dr, drill.spec.repo, record["proof"]
    restored = Work(objects=proof["proven"], bytes=proof["proven_bytes"])
    seconds = (record["ended_unix_ms"] - record["settled_unix_ms"]) / 1000
    if not restored.objects or seconds <= 0:
        return
    measured = _split_into_steps(f"drill {drill.report.job}", restored, seconds)
    for step, measurement in measured.items():
        await save_speed(dr, repo, step, measurement, drill.job.fence)
    sizes = [restored, Work(objects=manifest.versions, bytes=manifest.object_bytes)]
    if is_own := manifest.cluster == dr.cluster:
        sizes.append(await measure_scope(dr, Scope()))
    store = Work(objects=max(size.objects for size in sizes), bytes=max(size.bytes for size in sizes))
    crew, _ = await find_crew(dr, peers, repo, manifest.id, shards=len(dr.meta.shards()))
    projection = project_restore(dict.fromkeys(Step, store), crew, measured)
    basis = (
        f"restoring {describe_work(store)} of {'this cluster' if is_own else 'the backup'} on "
        f"{counted(crew.nodes, 'node')} without a bandwidth limit; scaled from {describe_work(restored)} in "
        f"{format_duration(seconds)} on one scratch node"
    )
    drill.report = replace(drill.report, whole_store=StoreProjection(seconds=round(projection.seconds, 3), basis=basis))


def _split_into_steps(job: str, work: Work, seconds: float) -> dict[Step, Measurement]:
    """Divides the time of a restore on one node among its steps, in their nominal proportion."""
    nominal = {step: Crew().estimate_seconds(step, work) for step in Step}
    return {
        step: Measurement(job=job, work=work, seconds=seconds * part / sum(nominal.values()), crew=Crew())
        for step, part in nominal.items()
    }
