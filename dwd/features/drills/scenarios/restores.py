"""Rehearses the loss of the whole cluster, by restoring a backup into a temporary cluster.

It implements the scenarios `full-restore`, `point-in-time` and `key-loss`.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from dwd.base.errors import Conflict, PermissionDenied
from dwd.base.estimates import Work
from dwd.base.ids import stamp_ms
from dwd.base.units import KIB, counted, format_duration
from dwd.features.backup.capture.progress import measure_scope
from dwd.features.backup.catalogue.lookup import open_named_repo
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.saved import Scope
from dwd.features.backup.repository.core.values import Manifest
from dwd.features.backup.repository.identities import Identity, parse_identity
from dwd.features.backup.restore.core.projection import Crew, Measurement, Step, describe_work, project_restore
from dwd.features.backup.restore.core.spec import parse_at
from dwd.features.backup.restore.peers import RestorePeers, find_crew
from dwd.features.backup.restore.speeds import save_speed
from dwd.features.drills import canaries
from dwd.features.drills.core.report import StoreProjection
from dwd.features.drills.core.ring import SLOTS, verify_canary_ring
from dwd.features.drills.core.spec import DrillSpec
from dwd.features.drills.drill_run import UNTOUCHED, DrillPlan, DrillRun
from dwd.features.drills.escrow import receive_identity
from dwd.features.drills.scenarios.probes import Probes, create_test_bucket, fetch
from dwd.features.drills.scenarios.sources import POINT_IN_TIME, plan_restore_source, restore_into
from dwd.features.drills.scratch.cluster import ScratchCluster
from dwd.features.drills.scratch.directory import DAEMON_BYTES
from dwd.objects.s3client.ports import RemoteBucket

KEY_LOSS = "key-loss"


class Restore:
    """The scenario that restores a backup into a scratch node."""

    def __init__(self, dr: DrContext, peers: RestorePeers | None = None) -> None:
        self._dr, self._peers = dr, peers

    async def outline(self, spec: DrillSpec) -> DrillPlan:
        """Chooses the repository to restore from, and returns the drill's plan."""
        repo, size = await plan_restore_source(self._dr, spec)
        what, key = "the newest backup", "the key stored in this cluster"
        if spec.scenario == KEY_LOSS:
            key = "only an escrow identity"
        elif spec.scenario == POINT_IN_TIME:
            what = f"the state as of {spec.at}" if parse_at(spec.at) else "the newest archived state"
            if not (await canaries.Canaries(self._dr).read_latest_page()).count:
                hint = "run `dwctl drill canary on`, then wait until some canaries are archived"
                raise Conflict("drill.no_canaries", "no canaries exist to verify a point-in-time restore", hint=hint)
        if spec.sample:
            what = f"a random sample of {spec.sample} of {what}"
        does = f"{what} in repository {repo} is restored into a scratch node, using {key}"
        scope = (does, f"the repository is not modified, and {UNTOUCHED}")
        return DrillPlan(scope=scope, scratch_bytes=DAEMON_BYTES + size, repo=repo)

    async def play(self, drill: DrillRun, scratch: ScratchCluster) -> None:
        """Restores a backup into a scratch cluster, verifies the restored canaries, and tests a write."""
        drill.start_rto_clock()
        target = parse_at(drill.spec.at)
        disaster_ms = stamp_ms(target) if target else self._dr.clock.unix_ms()
        identity = await self._receive_escrow_identity(drill) if drill.spec.scenario == KEY_LOSS else None
        source = await restore_into(drill, scratch, identity=identity)
        own_scope = source.manifest.scope if source.manifest.cluster == self._dr.cluster else None
        restored = scratch.bucket(canaries.BUCKET)
        await verify_canaries(drill, restored, own_scope, restored_ms=stamp_ms(source.stamp), disaster_ms=disaster_ms)
        name = await create_test_bucket(drill, scratch)
        probes, bucket = Probes(drill, 32 * KIB), scratch.bucket(name)
        await probes.write(bucket)
        await probes.verify_objects(bucket, "the restored cluster accepts writes")
        drill.record_rto("from the start until a new node was restored and verified, and accepted a write")
        if drill.report.rto.seconds is not None:
            await project_whole_store(drill, self._peers, source.manifest, scratch.document["restore"])
        await drill.note("the restored cluster served S3 reads and a write")

    async def _receive_escrow_identity(self, drill: DrillRun) -> Identity:
        identity = parse_identity((await receive_identity(drill)).decode(errors="replace"))
        recipients = (await open_named_repo(self._dr, drill.spec.repo)).config.recipients
        if not any(entry.escrow and entry.recipient == identity.recipient for entry in recipients):
            raise PermissionDenied(
                "drill.not_escrow", f"{identity.recipient} is not an escrow recipient of the repository"
            )
        await drill.note(f"an operator provided the escrow identity of {identity.recipient}")
        return identity


async def verify_canaries(
    drill: DrillRun, restored: RemoteBucket, scope: Scope | None, *, restored_ms: int, disaster_ms: int
) -> None:
    """Checks the restored canaries, and records the RPO.

    Canaries are numbered test objects that this cluster writes continuously. The restored ones are compared with this
    cluster's record of when each was acknowledged. `scope` is the data that the backup covers, or None if another
    cluster made the backup.
    """
    record = canaries.Canaries(drill.dr)
    drill.record_rpo(
        disaster_ms - restored_ms,
        "the age of the restored state according to its own timestamp, without an independent record",
    )
    due = await record.find_newest_before(restored_ms) if scope and scope.covers(canaries.BUCKET, "") else None
    claim = "the restored canaries match the independent record for that time"
    if due is None:
        if drill.spec.scenario == POINT_IN_TIME:
            drill.check(
                claim, False, f"no canary was recorded before that time, or the policy excludes {canaries.BUCKET}"
            )
        return
    newest, wrong = verify_canary_ring([await fetch(restored, record.key(slot)) for slot in range(SLOTS)])
    evidence = f"canary {due[0]} was acknowledged last, {newest} is the newest restored, {len(wrong)} keys are wrong"
    drill.check(claim, not wrong and newest - due[0] in {0, 1}, evidence)  # the next may have been under way
    last, recovered_ms = await record.find_newest_before(disaster_ms), await record.read_ack_time(newest)
    if last and recovered_ms and disaster_ms - last[1] <= canaries.LATE_MS:  # rare or stopped canaries hide a loss
        basis = f"from canary {newest}, the newest restored, to {last[0]}, the last acknowledged before the disaster"
        drill.record_rpo(last[1] - recovered_ms, basis)


async def project_whole_store(
    drill: DrillRun, peers: RestorePeers | None, manifest: Manifest, record: Mapping[str, Any]
) -> None:
    """Adds to the report how long this cluster would need to restore the whole store, and stores the speed for plans.

    `record` is the scratch node's restore.
    """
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
