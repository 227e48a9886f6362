"""The job "shard.split", which replaces one shard with two new shards (docs/architecture.md#shards)."""

from collections.abc import Mapping

from dwd.base.errors import InvalidArgument
from dwd.base.ids import GroupId
from dwd.base.json_form import to_json
from dwd.base.limits import KEY_BYTES_MAX
from dwd.base.units import counted
from dwd.cluster.sharding.core.keys import key_text
from dwd.cluster.sharding.resharding import (
    RESERVE,
    SWITCH,
    TRIM,
    Details,
    Steps,
    decode_resharding_details,
    parse_shard_argument,
)
from dwd.meta.core.shard.queries import GetCounts
from dwd.meta.core.shard.resharding.commands import FindMedian
from dwd.meta.core.shard.state import BUCKET_NAME_BYTES_MAX
from dwd.meta.jobs.kinds import JobKind, JobPlan, RunningJob

AT = "at"
"""The name of the job argument that gives the split key, in hex. That key becomes the first of the right half.

Without the argument, the shard is split at its median key.
"""


class SplitKind(JobKind):
    """The job that splits a shard. Its arguments are `shard` and, optionally, the split key `at`.

    After a cancellation `Resharder` aborts the split, or finishes it if the old shard has stopped serving for good.
    """

    name = "shard.split"

    def __init__(self, steps: Steps) -> None:
        self._steps = steps

    async def plan(self, arguments: Mapping[str, str], *, force: bool) -> JobPlan:  # noqa: ARG002 - nothing to override
        steps, topology = self._steps, await self._steps.read_topology()
        shard, start, end = parse_shard_argument(arguments, topology.shard_map, AT)
        await steps.require_reshardable(topology, (shard,))
        cut = await self._choose_split_key(arguments, shard)
        if not start < cut < end:
            hint = f"run `dwctl shard show {shard}` to see its key range"
            raise InvalidArgument(
                "shard.outside", f"{key_text(cut)} is outside the key range of shard {shard}", hint=hint
            )
        counts = await steps.meta.read_group(shard, GetCounts(), deadline=steps.soon())
        median = () if AT in arguments else (f"the current median is {key_text(cut)}",)
        return JobPlan(
            steps=(RESERVE, SWITCH, TRIM),
            lines=(
                f"split shard {shard} at {'the median of its keys' if median else key_text(cut)}",
                "two new shards replace it on the same nodes; requests pause briefly",
            ),
            estimates=(
                *median,
                f"{counted(counts.objects, 'object', commas=True)}; each voter copies the shard's database twice",
            ),
            total=counts.objects + counts.blocks,
            unit="rows",
            details=to_json(Details(parents=(shard,), start=start, end=end)),
        )

    async def run(self, job: RunningJob) -> None:
        if job.step_name == RESERVE:
            await self._steps.begin_resharding(
                job, await self._choose_split_key(job.arguments, decode_resharding_details(job).parents[0])
            )
        elif job.step_name == SWITCH:
            await self._steps.switch_to_children(job)
        else:
            await self._steps.wait_for_trim(job)

    async def verify(self, job: RunningJob) -> None:
        """Checks that the new shards have replaced the old one and respond to reads."""
        children = await self._steps.verify(job)
        if len(children) != 2:  # the job was paused, and others have split or merged the children
            return job.conclude(
                f"Shard {decode_resharding_details(job).parents[0]} was split, and the new shards have changed since."
            )
        span = self._steps.meta.view.topology().shard_map.find_key_range(children[-1])
        at = "" if span is None else f" at {key_text(span[0])}"
        return job.conclude(
            f"Shard {decode_resharding_details(job).parents[0]} was split{at} into {' and '.join(map(str, children))}."
        )

    async def _choose_split_key(self, arguments: Mapping[str, str], shard: GroupId) -> bytes:
        if AT in arguments:
            return _parse_shard_key(arguments[AT])
        median = await self._steps.meta.read_group(shard, FindMedian(), deadline=self._steps.soon())
        if not median.key:
            raise InvalidArgument(
                "shard.nothing_to_split",
                (
                    f"shard {shard} has {'only one key' if median.keys else 'no objects'}, so it cannot be split "
                    "at the median"
                ),
                hint="pass --at BUCKET/KEY to split it in advance",
            )
        return median.key


def _parse_shard_key(text: str) -> bytes:
    try:
        key = bytes.fromhex(text)
        fits = bool(key.decode()) and len(key) <= BUCKET_NAME_BYTES_MAX + 1 + KEY_BYTES_MAX
    except ValueError:
        key, fits = b"", False
    if not fits:
        raise InvalidArgument("shard.arguments", f"{AT} must be a bucket, a NUL and a key, as hex-encoded UTF-8")
    return key
