"""Sets and removes the policies of backups."""

from dwd.base.errors import Conflict, InvalidArgument, NotFound
from dwd.base.ids import job_name
from dwd.base.limits import KEY_BYTES_MAX
from dwd.base.units import KIB, MIB
from dwd.features.backup.capture.intervals import check_interval
from dwd.features.backup.capture.policy_cursors import RUN_KIND, PolicyCursor, live_runs, policy_cursors
from dwd.features.backup.catalogue.entries import Policy, check_name, policies
from dwd.features.backup.catalogue.lookup import require_repo
from dwd.features.backup.context import DrContext
from dwd.features.backup.core.timetable import Timetable
from dwd.features.backup.schedules import schedules, set_schedule
from dwd.meta.core.shard.changelog.holds import HELD_BYTES_MAX, HOLDS_MAX
from dwd.objects.context import read_current_bucket

POLICIES_MAX = HOLDS_MAX // 2
"""The maximum number of backup policies.

Each policy sets a changelog hold, which makes the metadata shards retain their changes. It needs a second hold during a
full backup, so the maximum is half the limit on holds.
"""
HOLD_BYTES_MIN = 1 * MIB
BYTES_PER_SECOND_MIN = 64 * KIB


def schedule_name(policy: str) -> str:
    """Returns the name of a policy's schedule."""
    return f"backup/{policy}"


async def require_policy(dr: DrContext, name: str) -> Policy:
    """Returns a policy. Raises NotFound."""
    record = await policies(dr).find(name)
    if record is None:
        hint = "run `dwctl backup policy list`"
        raise NotFound("backup.no_such_policy", f"backup policy {name[:64]!r} not found", hint=hint)
    return record.value


async def set_policy(dr: DrContext, name: str, policy: Policy, timetable: Timetable | None, *, by: str) -> None:
    """Creates or replaces a policy and its schedule. Raises InvalidArgument, NotFound, Conflict."""
    check_name(name, "policy")
    check_policy(policy)
    for times in filter(None, (timetable, Timetable(cron="daily", zone=policy.retention.zone))):
        _ = times.next_after(dr.clock.unix_ms())
    await require_repo(dr, policy.repo, writable=True)
    known = {record.name: record.value async for record in policies(dr).each()}
    if len(known.keys() | {name}) > POLICIES_MAX:
        raise Conflict(
            "backup.policies", f"at most {POLICIES_MAX} backup policies are allowed", hint="remove a policy first"
        )
    if policy.scope.bucket and (name not in known or known[name].scope != policy.scope):
        await read_current_bucket(dr.objects, policy.scope.bucket, deadline=dr.deadline())
    await policies(dr).put(name, policy)
    if timetable is None:
        await schedules(dr).remove(schedule_name(name))
    else:
        arguments = {"policy": name}
        await set_schedule(
            dr, schedule_name(name), kind=RUN_KIND, arguments=arguments, timetable=timetable, asked_by=by
        )


async def remove_policy(dr: DrContext, name: str) -> None:
    """Removes a policy, but keeps its backups. Raises NotFound, or Conflict while one of its backups is running."""
    await require_policy(dr, name)
    for job in map(job_name, live_runs(dr, name)):
        raise Conflict(
            "backup.running",
            f"job {job} is running a backup for this policy",
            hint=f"wait for it to finish, or run `dwctl job cancel {job}`",
        )
    await schedules(dr).remove(schedule_name(name))
    await policies(dr).remove(name)
    await policy_cursors(dr).put(name, PolicyCursor())


def check_policy(policy: Policy) -> None:
    check_interval(policy)
    scope = policy.scope
    if scope.prefix and (not scope.bucket or len(scope.prefix.encode()) > KEY_BYTES_MAX):
        message = f"a prefix requires a bucket and must be at most {KEY_BYTES_MAX} bytes long"
        raise InvalidArgument("backup.scope", message, hint="specify the bucket with --bucket")
    if not HOLD_BYTES_MIN <= policy.hold_bytes <= HELD_BYTES_MAX:
        raise InvalidArgument(
            "backup.hold_bytes", "--hold-bytes must be between 1 MiB and 1 EiB", hint="try --hold-bytes 8GiB"
        )
    if 0 < policy.bytes_per_second < BYTES_PER_SECOND_MIN:
        raise InvalidArgument(
            "backup.bandwidth", "the bandwidth limit must be at least 64 KiB/s", hint="use 0 for no limit"
        )
