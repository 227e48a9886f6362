"""Reports the progress of restores to operators and load balancers, from the local replica of the control Raft group.

A new cluster that is created from a backup is *pending* until all its objects are restored. A pending cluster normally
reports that it is not ready. Otherwise clients would be told that their access keys, buckets or objects do not exist.
"""

from collections.abc import Iterator

from dwd.base.frozen import frozen
from dwd.base.ids import job_name
from dwd.base.json_form import from_json
from dwd.base.units import counted, join_first_few
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.control_kinds import PAUSED, PENDING_RESTORES
from dwd.features.backup.core.saved_control import SavedControl
from dwd.features.backup.restore.attempts import list_open_restores
from dwd.features.backup.restore.core.order import list_passed_buckets
from dwd.features.backup.restore.core.spec import (
    KIND,
    RestoreSpec,
    VersionChoice,
    format_abandon_command,
    format_stamp_time,
    parse_spec,
)
from dwd.features.backup.restore.item_loop import Tally
from dwd.features.backup.restore.outcome import describe_incomplete_restores
from dwd.features.backup.restore.planner import OBJECTS
from dwd.features.backup.restore.records import paused_summary
from dwd.features.backup.restore.settings import ACTING
from dwd.features.backup.restore.source import Source
from dwd.features.backup.saved_kinds import describe_manual_step, find_backup_rule
from dwd.meta.core.control.backup_rules import Resumed
from dwd.meta.core.control.job_rows import JobRow
from dwd.meta.jobs.kinds import RunningJob
from dwd.meta.records import Records
from dwd.regions.approval_delay import DELAY

PENDING = PENDING_RESTORES
PREFIX = "restore: "
"""The prefix of every status line."""
_NO_RECORDS = (
    "this backup contains no alert channels, rule overrides, SIEM sinks, grants, frameworks, bucket settings "
    "(such as auditing) or backup policies: configure them again"
)


@frozen
class Pending:
    """Records that a new cluster has yet to be restored from a backup. Records are keyed by repository name.

    The restore waits for `nodes` nodes. Once it has `begun`, an operator can restart it by running `command`.
    """

    nodes: int
    command: str
    begun: bool = False


def pending_restores(dr: DrContext) -> Records[Pending]:
    return dr.records(PENDING, Pending)


def why_pending(dr: DrContext) -> str:
    """Returns why the cluster's initial restore is incomplete, or an empty string."""
    if not dr.meta.view.has_records(PENDING):
        return ""
    if running := _list_running(dr):
        return f"{_describe_progress(running[0])}; this cluster is not fully restored yet"
    for record in pending_restores(dr).read_local(dr.meta.view):
        if record.value.begun:
            return (
                "the restore of this cluster did not finish; see `dwctl job list --all`, then run "
                f"`{record.value.command}`"
            )
        nodes = counted(record.value.nodes, "node")
        return f"this cluster stays empty until its layout has {nodes}; see dr.founding in `dwctl worker list`"
    return ""


def why_not_ready(dr: DrContext) -> str:
    """Returns why the initial restore keeps the cluster from being ready, or an empty string.

    An instant restore serves reads from the backup for objects that are not restored yet. The cluster counts as ready
    once those reads work. A listing still fails until its objects are restored.
    """
    if (why := why_pending(dr)) and any(_serves_reads_from_backup(row) for row in _list_running(dr)):
        return ""
    return why


def status_lines(dr: DrContext) -> Iterator[str]:
    """Yields the lines about restores for the cluster's status."""
    if why := why_pending(dr):
        yield PREFIX + why
        return
    yield from (PREFIX + _describe_progress(row) for row in _list_running(dr))
    running = {row.job for row in _list_running(dr)}
    for attempt in sorted(list_open_restores(dr), key=lambda attempt: attempt.job):
        if attempt.job not in running:
            yield (
                f"{PREFIX}{job_name(attempt.job)} did not finish, so versions may be missing; start it again, or "
                f"abandon it with `{format_abandon_command(attempt.arguments)}`"
            )
    yield from (PREFIX + line for line in describe_incomplete_restores(dr))
    if held := paused_summary(row.path for row in dr.meta.view.records(f"{PAUSED}/")):
        yield f"{PREFIX}paused until `dwctl backup take-over`: {held}"


async def clear_pending_state(dr: DrContext, job: RunningJob, spec: RestoreSpec) -> None:
    """Ends the pending state after a restore of all buckets. With `--versions none`, the cluster is accepted as is."""
    alone = all(row.job == job.id for row in _list_running(dr))
    if _restores_all_buckets(spec) or (
        spec.versions is VersionChoice.NONE and not spec.scope.bucket and not spec.is_selective and alone
    ):
        async for record in pending_restores(dr).each():
            if not spec.sample or " --sample " in record.value.command:  # a sample completes only a drill's cluster
                await pending_restores(dr).remove(record.name, fence=job.fence)


def _list_running(dr: DrContext) -> list[JobRow]:
    return [row for row in dr.meta.view.live_jobs() if row.kind == KIND]


def _describe_progress(row: JobRow) -> str:
    text = f"{job_name(row.job)} is {row.state.name.lower()} at step '{row.step_name}'"
    if row.step_name == OBJECTS and row.cursor:
        first = parse_spec({argument.name: argument.value for argument in row.arguments}).first
        if written := list_passed_buckets(first, from_json(Tally, row.cursor).after):
            text += f" (done with {join_first_few(written)})"
    return text


def _restores_all_buckets(spec: RestoreSpec) -> bool:
    return (
        not spec.scope.bucket and not spec.is_selective and spec.versions in {VersionChoice.ALL, VersionChoice.LATEST}
    )


def _serves_reads_from_backup(row: JobRow) -> bool:
    spec = parse_spec({argument.name: argument.value for argument in row.arguments})
    return spec.instant and _restores_all_buckets(spec) and row.step_name == OBJECTS


def manual_steps(source: Source, control: SavedControl) -> tuple[str, ...]:
    """Lists the steps that operators must still take before a restored cluster replaces the lost one.

    Returns one sentence for each task. The result is empty unless another cluster's accounts are restored.
    """
    if not source.spec.accounts or source.view.manifest.cluster == source.dr.cluster:
        return ()
    return tuple(dict.fromkeys(_list_tasks(source, control)))


def _list_tasks(source: Source, control: SavedControl) -> Iterator[str]:
    spec, paths = source.spec, [record.path for record in control.records.records] if control.records else []
    if spec.connect:
        paths = [path for path in paths if (rule := find_backup_rule(path)) and rule.resumed is not Resumed.ON_CONNECT]
    held = [paused_summary(paths)]
    if not spec.connect:
        held += [f"remote ({len(control.remotes):,})"] if control.remotes else []
        held += sorted({kind for bucket in control.buckets for kind, _ in bucket.documents if kind in ACTING})
    resumed = f"; this resumes: {listed}" if (listed := ", ".join(filter(None, held))) else ""
    yield f"when the old cluster is permanently shut down, run `dwctl backup take-over {spec.repo}`{resumed}"
    if control.records is None:
        yield (
            "this backup contains only one bucket and nothing else"
            if source.view.manifest.scope.bucket
            else _NO_RECORDS
        )
    else:
        yield from map(describe_manual_step, control.records.left_out)
    if spec.restores_latest:
        yield (
            f"check that the old cluster backed up nothing after {format_stamp_time(source.view.stamp)}: an outdated "
            "copy of a repository also looks complete"
        )
    for key, value in control.local_settings:
        if key == DELAY.name:
            yield f"add your other operators before the take-over, which sets {key} to {DELAY.format_stored(value)}"
        elif source.dr.meta.view.topology().setting(key) != value:
            yield f"setting {key} was {value}, which may not suit this cluster: see `dwctl settings set`"
