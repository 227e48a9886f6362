"""The job "shard.merge": one new shard takes over the keys of two adjacent shards (docs/architecture.md#shards)."""

from collections.abc import Mapping

from dwd.base.errors import Conflict, InvalidArgument, SafetyRefused
from dwd.base.ids import job_name
from dwd.base.json_form import to_json
from dwd.base.units import counted
from dwd.cluster.sharding.core.criteria import MERGED_OBJECTS_MAX
from dwd.cluster.sharding.resharding import (
    RESERVE,
    SWITCH,
    Details,
    Steps,
    decode_resharding_details,
    parse_shard_argument,
)
from dwd.meta.core.control.commands import SHARD_BUSY
from dwd.meta.core.shard.queries import GetCounts
from dwd.meta.jobs.kinds import JobKind, JobPlan, RunningJob

BLOCKS_MAX = 2 * MERGED_OBJECTS_MAX
"""The limit on the total number of blocks in two shards that are merged.

MERGED_OBJECTS_MAX limits their total number of objects in the same way. Requests wait during a merge, and these limits
keep that wait from lasting seconds.
"""
RESTORE_KIND = "backup.restore"
_TRACKING = frozenset({RESTORE_KIND, "bucket.undo"})
"""The jobs that may track clients' changes in the shards. A merge drops those records."""
UNFINISHED_RESTORES = "restore.attempt"


class MergeKind(JobKind):
    """The job that merges two adjacent shards. Its argument names the left shard.

    After a cancellation `Resharder` aborts the merge, or finishes it if an old shard has stopped serving for good.
    """

    name = "shard.merge"

    def __init__(self, steps: Steps) -> None:
        self._steps = steps

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:
        steps, topology = self._steps, await self._steps.read_topology()
        left, start, cut = parse_shard_argument(arguments, topology.shard_map)
        right = next((shard.group for shard in topology.shard_map.ranges if shard.start == cut), None)
        if right is None or (span := topology.shard_map.find_key_range(right)) is None:
            hint = "specify the left one of two adjacent shards; see `dwctl shard list`"
            raise InvalidArgument(
                "shard.no_neighbour", f"shard {left} is the last shard and has no right neighbor", hint=hint
            )
        await steps.require_reshardable(topology, (left, right))
        if restore := next((row for row in steps.meta.view.live_jobs() if row.kind in _TRACKING), None):
            hint = f"wait for it with `dwctl job watch {job_name(restore.job)}`"
            raise Conflict(SHARD_BUSY, "an undo or a restore is in progress, and a merge would make it fail", hint=hint)
        if steps.meta.view.has_records(UNFINISHED_RESTORES):
            message = "a restore is unfinished or incomplete, and a merge would lose track of later deletions"
            raise Conflict(SHARD_BUSY, message, hint="finish or abandon it; `dwctl status` names it")
        counts = [await steps.meta.read_group(shard, GetCounts(), deadline=steps.soon()) for shard in (left, right)]
        objects, blocks = sum(shard.objects for shard in counts), sum(shard.blocks for shard in counts)
        large = objects > MERGED_OBJECTS_MAX or blocks > BLOCKS_MAX
        if large and not force:
            raise SafetyRefused(
                "shard.too_large",
                f"shards {left} and {right} have {objects:,} objects and {blocks:,} blocks, too many to merge quickly",
                hint="pass --force to merge anyway; requests would stall for seconds and might fail",
            )
        return JobPlan(
            steps=(RESERVE, SWITCH),
            lines=(
                f"merge shards {left} and {right}",
                f"a new shard replaces them on the nodes of shard {left}; requests wait while it is created",
            ),
            warnings=("requests may fail while this many rows are merged",) if large else (),
            estimates=(counted(objects, "object", commas=True),),
            details=to_json(Details(parents=(left, right), start=start, end=span[1])),
        )

    async def run(self, job: RunningJob) -> None:
        await (self._steps.begin_resharding(job) if job.step_name == RESERVE else self._steps.switch_to_children(job))

    async def verify(self, job: RunningJob) -> None:
        """Checks that the new shard has replaced both old ones and responds to reads."""
        (left, right), children = decode_resharding_details(job).parents, await self._steps.verify(job)
        job.conclude(f"Shards {left} and {right} were merged into {' and '.join(map(str, children))}.")
