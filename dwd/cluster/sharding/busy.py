"""Finds unfinished split, merge and move jobs. Only one such job may work on a shard at a time."""

from dwd.base.errors import Conflict
from dwd.base.ids import GroupId, JobId, job_name
from dwd.base.numbers import parse_number
from dwd.cluster.sharding.core.decisions import Action
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.jobs.ports import JobView

_KINDS = frozenset(action.job_kind for action in Action)


def shard_jobs(view: JobView) -> list[JobRow]:
    """Returns the unfinished split, merge and move jobs, oldest first."""
    return [job for job in view.live_jobs() if job.kind in _KINDS]


def jobs_by_shard(view: JobView) -> dict[GroupId, JobRow]:
    """Maps each shard to the oldest unfinished job that affects it. A merge or split also affects its new shards."""
    jobs: dict[GroupId, JobRow] = {}
    shard_map = view.topology().shard_map
    groups = [entry.group for entry in shard_map.ranges]
    for job in shard_jobs(view):
        named = next((parse_number(entry.value) for entry in job.arguments if entry.name == "shard"), None)
        for child in (child for entry in shard_map.reshardings if entry.job == job.job for child in entry.children):
            jobs.setdefault(child.group, job)
        if named is not None and named in groups:
            index = groups.index(GroupId(named))
            for group in groups[index : index + (2 if job.kind == Action.MERGE.job_kind else 1)]:
                jobs.setdefault(group, job)
    return jobs


def find_shard_job(view: JobView, group: GroupId) -> JobRow | None:
    """Returns the oldest unfinished split, merge or move job that affects the shard, or None."""
    return jobs_by_shard(view).get(group)


def require_oldest_job(view: JobView, job: JobId, group: GroupId) -> None:
    """Raises Conflict if an older job works on the shard. Two jobs may have been planned concurrently."""
    first = find_shard_job(view, group)
    if first is not None and first.job < job:
        raise shard_busy_error(first, group)


def shard_busy_error(job: JobRow, group: GroupId) -> Conflict:
    """Builds the error that says that the shard is busy with this job."""
    name = job_name(job.job)
    hint = f"wait for it with `dwctl job watch {name}`, or cancel it"
    return Conflict("shard.busy", f"{job.kind} is in progress on shard {group}: job {name}", hint=hint)
