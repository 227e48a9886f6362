"""Simulates the loss of a node, by killing one in a temporary (scratch) cluster or draining one in the real cluster."""

import json
from functools import partial

from dwd.base.errors import SafetyRefused
from dwd.base.units import KIB
from dwd.features.backup.context import DrContext
from dwd.features.drills.core.report import format_recovery_time
from dwd.features.drills.core.spec import DrillSpec
from dwd.features.drills.drill_run import UNTOUCHED, DrillPlan, DrillRun
from dwd.features.drills.injections import Injection, injections, run_child
from dwd.features.drills.scenarios.probes import BUCKET, Probes, check_redundancy, is_fully_redundant
from dwd.features.drills.scratch.cluster import ScratchCluster
from dwd.features.drills.scratch.directory import DAEMON_BYTES
from dwd.meta.core.control.lookup import resolve_node
from dwd.meta.core.control.rows import NodeStanding

OBJECTS = 16


class KilledNode:
    """The scenario that kills a scratch node and rebuilds its data."""

    async def outline(self, spec: DrillSpec) -> DrillPlan:
        """Returns the drill's plan, which leaves the real cluster untouched."""
        del spec
        does = "in a scratch cluster of 3 nodes with test objects, one node is killed and its data is rebuilt"
        return DrillPlan(scope=(does, UNTOUCHED), scratch_bytes=3 * DAEMON_BYTES)

    async def play(self, drill: DrillRun, scratch: ScratchCluster) -> None:
        """Kills and removes a scratch node, and checks that objects stay readable and regain their redundancy."""
        await drill.job.report(blocker="a scratch cluster")
        await scratch.up("--nodes", "3")
        await scratch.dwctl("bucket", "create", BUCKET, "--profile", "replica-2")
        probes, bucket = Probes(drill, 192 * KIB), scratch.bucket(BUCKET)
        await probes.write(bucket, OBJECTS)
        await drill.note(f"a scratch cluster of 3 nodes stores {OBJECTS} objects with 2 replicas each")
        drill.start_rto_clock()
        await scratch.run_dev_command("kill", "n3")
        await drill.note("scratch node n3 was killed with SIGKILL")
        await probes.verify_objects(bucket, "every object is served without the node")
        await drill.note("the objects were read from the remaining nodes")
        await drill.poll_until("the rebuild", partial(scratch.dwctl, "node", "remove", "n3", "--force", "--yes"))
        await drill.note("n3 was removed with `node remove --force`, and its data was rebuilt")
        check_redundancy(
            drill,
            await drill.poll_until("a verification", partial(scratch.dwctl, "cluster", "verify"), is_fully_redundant),
        )
        await drill.note(
            "redundancy was verified on the devices; "
            f"it was reduced for at most {format_recovery_time(drill.elapsed())}"
        )
        await probes.write(bucket)
        probes.record_rpo(
            await probes.verify_objects(bucket, "old and new objects are served after the rebuild"), newest=OBJECTS - 1
        )
        drill.record_rto("from the node failure until redundancy was verified, and reads and a write succeeded")


class DrainedNode:
    """The scenario that drains a real node. It runs only if the job `node.drain` finds that draining is safe."""

    def __init__(self, dr: DrContext) -> None:
        self._dr = dr

    async def outline(self, spec: DrillSpec) -> DrillPlan:
        """Returns the drill's plan. Raises SafetyRefused if a node is already out of service."""
        for row in self._dr.meta.view.topology().nodes:
            if row.standing is not NodeStanding.ACTIVE:
                message = f"node {row.name} is already out of service"
                raise SafetyRefused("drill.tolerance", message, hint="undrain or remove it first")
        try:
            plan, _ = await self._dr.jobs.plan("node.drain", {"node": spec.node}, force=False)
        except SafetyRefused as error:
            message = f"cannot safely drain {spec.node}: {error.message}"
            raise SafetyRefused("drill.tolerance", message, hint="add nodes, or omit --node") from error
        does = (
            f"node {spec.node} of THIS cluster is drained of Raft replicas and data, then undrained; its daemon "
            "keeps running"
        )
        return DrillPlan(scope=(does, *plan.lines, *plan.warnings))

    async def play(self, drill: DrillRun, scratch: ScratchCluster) -> None:
        """Drains a node of the real cluster, and verifies redundancy without it."""
        del scratch
        dr, job = self._dr, drill.job
        node = resolve_node(dr.meta.view.topology(), drill.spec.node)
        injection = Injection(job=job.id, what=f"node {node.name} is out of service", node=node.node)
        await injections(dr).put(drill.report.job, injection, fence=job.fence)
        await drill.note(f"a drain of node {node.name} in this cluster was requested")
        drill.start_rto_clock()
        await run_child(dr, job, "node.drain", {"node": node.name})
        await drill.note(f"{node.name} is no longer a voter and stores no data")
        counts = json.loads((await run_child(dr, job, "cluster.verify", {})).result)
        check_redundancy(drill, counts)
        drill.record_rto("from the start of the drain until redundancy was verified without the node")
        if not counts["blocks_unreadable"]:
            drill.record_rpo(0, "the verification found no unreadable blocks")
        await drill.note("redundancy was verified on the devices")
