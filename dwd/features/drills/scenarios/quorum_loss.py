"""Tests `cluster recover` in its worst case, where the only surviving voter lacks the latest log entries."""

import asyncio
from functools import partial
from typing import Any

from dwd.base.units import KIB
from dwd.features.backup.context import DrContext
from dwd.features.drills.core.spec import DrillSpec
from dwd.features.drills.drill_run import UNTOUCHED, DrillPlan, DrillRun
from dwd.features.drills.scenarios.probes import Probes, create_test_bucket
from dwd.features.drills.scenarios.sources import plan_restore_source, restore_into
from dwd.features.drills.scratch.cluster import ScratchCluster
from dwd.features.drills.scratch.directory import DAEMON_BYTES
from dwd.runtime.concurrency import for_each_concurrent

SETTLED, LATE = 8, 3


class QuorumLoss:
    """The scenario that loses two of three voters. Its test objects are small enough to be stored in metadata."""

    def __init__(self, dr: DrContext) -> None:
        self._dr = dr

    async def outline(self, spec: DrillSpec) -> DrillPlan:
        """Returns the plan for a scratch cluster that holds test objects or a restored backup."""
        holds, repo, size = "it contains only test objects; pass --repo to use a copy of this cluster", "", 0
        if spec.repo or spec.policy:
            repo, size = await plan_restore_source(self._dr, spec)
            holds = f"it is a copy, restored from the newest backup in repository {repo}"
        does = "in a scratch cluster of 3 nodes, 2 nodes are killed and the remaining node is recovered"
        return DrillPlan(scope=(does, holds, UNTOUCHED), scratch_bytes=3 * (DAEMON_BYTES + size), repo=repo)

    async def play(self, drill: DrillRun, scratch: ScratchCluster) -> None:
        """Makes a scratch cluster lose its quorum, and recovers it from a voter that lags behind."""
        await drill.job.report(blocker="a scratch cluster")
        if drill.spec.repo:
            await restore_into(drill, scratch, nodes=3)
        else:
            await scratch.up("--nodes", "3")
        name = await create_test_bucket(drill, scratch)
        probes, bucket = Probes(drill, KIB), scratch.bucket(name)
        await probes.write(bucket, SETTLED)
        before = await _count_objects(drill, scratch)
        groups = (await drill.poll_until("replication", partial(scratch.dwctl, "raft", "status"), _is_fully_applied))[
            "groups"
        ]
        await drill.note(f"{before} objects are replicated to all 3 nodes of a scratch cluster")
        await scratch.run_dev_command("kill", "n1")
        late = await probes.write(scratch.bucket(name, node=2), LATE)
        await drill.note(f"scratch node n1 was killed, and {LATE} more objects were written to the other nodes")
        drill.start_rto_clock()
        await for_each_concurrent(("n2", "n3"), partial(scratch.run_dev_command, "kill"), at_once=2)
        await drill.note("n2 and n3 were killed permanently")
        async with asyncio.TaskGroup() as tasks:
            starting = tasks.create_task(scratch.run_dev_command("start", "n1"))  # it may wait for a quorum
            plan = await drill.poll_until("the recovery", partial(_recover_quorum, scratch))
            starting.cancel()
        await drill.note(f"n1 was started, and recovery plan {plan['hash']} was applied")
        await probes.write(bucket)
        lost, after = await probes.find_missing(bucket), await _count_objects(drill, scratch)
        shard = next(group for group in plan["groups"] if group["group"])
        settled = next(group["commit_index"] for group in groups if group["group"])
        drill.check(
            "nothing was lost beyond what the plan reported",
            shard["losses_possible"] and shard["kept_index"] >= settled and set(lost) <= set(late),
            (
                f"the log was kept up to entry {shard['kept_index']}; lost: {len(set(lost) - set(late))} of "
                f"{SETTLED} objects up to entry {settled}, {len(set(lost) & set(late))} of {LATE} later objects"
            ),
        )
        expected = before + LATE + 1 - len(lost)
        drill.check(
            "the surviving node has all other objects", after == expected, f"{after} of {expected} objects found"
        )
        drill.record_rto("from the loss of quorum until the surviving node accepted a small write and served reads")
        probes.record_rpo(lost, newest=late[-1])
        await drill.note("the surviving node accepted a write, and the test objects were read")


async def _recover_quorum(scratch: ScratchCluster) -> Any:
    plan = await scratch.dwctl("cluster", "recover", "plan")
    await scratch.dwctl("cluster", "recover", "apply", "--hash", plan["hash"], "--yes")
    return plan


async def _count_objects(drill: DrillRun, scratch: ScratchCluster) -> int:
    status = partial(scratch.dwctl, "cluster", "status")
    return int((await drill.poll_until("a count", status, lambda reply: reply["usage"]["objects"]))["usage"]["objects"])


def _is_fully_applied(status: Any) -> bool:
    return all(
        member["own"] and member["own"]["applied_index"] >= group["commit_index"]
        for group in status["groups"]
        for member in group["members"]
    )
