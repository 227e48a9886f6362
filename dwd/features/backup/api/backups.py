"""The Backups gRPC service, which converts messages and calls `dwd.features.backup.capture`."""

from math import inf
from typing import Any

import grpc

from dwd.base.errors import InvalidArgument
from dwd.base.ids import job_name, stamp_ms
from dwd.features.backup.capture.flush import INSPECT_SECONDS, flush_and_inspect
from dwd.features.backup.capture.intervals import (
    CONTINUOUS_RPO_SECONDS,
    archive_interval,
    choose_first_interval,
    estimate_monthly_requests,
)
from dwd.features.backup.capture.policies import remove_policy, require_policy, schedule_name, set_policy
from dwd.features.backup.capture.status import read_policy_status
from dwd.features.backup.catalogue.entries import HOLD_BYTES_DEFAULT, Policy, policies, repos
from dwd.features.backup.context import DrContext, dr_context
from dwd.features.backup.core.retention import Retention
from dwd.features.backup.core.saved import Scope
from dwd.features.backup.core.timetable import Timetable
from dwd.features.backup.maintenance.status import read_maintenance_status
from dwd.features.backup.schedules import Schedule, schedules
from dwd.features.context import FeatureContext
from dwd.net.rpc.guard import peer_of
from dwd.pb.admin.v1 import backups_pb2 as pb
from dwd.pb.admin.v1 import backups_pb2_grpc
from dwd.runtime.concurrency import map_concurrent

Context = grpc.aio.ServicerContext[Any, Any]


class BackupsServicer(backups_pb2_grpc.BackupsServicer):
    def __init__(self, context: FeatureContext) -> None:
        self._dr = dr_context(context)

    async def SetBackupPolicy(self, request: pb.SetBackupPolicyRequest, context: Context) -> pb.BackupPolicyInfo:
        dr, name = self._dr, request.name
        old, schedule = await policies(dr).find(name), await schedules(dr).find(schedule_name(name))
        wanted = build_policy_settings(old.value if old else Policy(repo=""), schedule.value if schedule else None)
        if old is None:
            wanted.archive_interval_seconds = choose_first_interval(request.settings.rpo_objective_seconds)
        if request.settings.HasField("hold_bytes"):
            wanted.hold_bytes_fixed = request.settings.hold_bytes == HOLD_BYTES_DEFAULT
        wanted.MergeFrom(request.settings)
        if not wanted.repo:
            raise InvalidArgument("backup.no_repo", "a backup policy requires a repository", hint="pass --repo")
        timetable = Timetable(cron=wanted.schedule, zone=wanted.zone, window_seconds=wanted.window_seconds)
        policy = _policy_from_settings(wanted)
        await set_policy(dr, name, policy, timetable if wanted.schedule else None, by=str(peer_of(context)))
        return await _describe_policy(dr, name, policy)

    async def list_weakened_settings(self, request: pb.SetBackupPolicyRequest) -> list[str]:
        """Returns the settings of an existing policy that the request would weaken."""
        old = await policies(self._dr).find(request.name)
        if old is None:
            return []
        schedule = await schedules(self._dr).find(schedule_name(request.name))
        return compare_protection(
            build_policy_settings(old.value, schedule.value if schedule else None), request.settings
        )

    async def ListBackupPolicies(
        self, request: pb.ListBackupPoliciesRequest, context: Context
    ) -> pb.ListBackupPoliciesReply:
        dr = self._dr
        seconds = INSPECT_SECONDS if request.inspect else 0
        if not request.name:
            return pb.ListBackupPoliciesReply(policies=await describe_policies(dr, inspect_seconds=seconds))
        policy = await require_policy(dr, request.name)
        return pb.ListBackupPoliciesReply(policies=[await _describe_policy(dr, request.name, policy, seconds)])

    async def FlushBackupPolicy(self, request: pb.FlushBackupPolicyRequest, context: Context) -> pb.BackupPolicyInfo:
        policy = await require_policy(self._dr, request.name)
        await flush_and_inspect(self._dr, request.name, policy)
        return await _describe_policy(self._dr, request.name, policy)

    async def RemoveBackupPolicy(
        self, request: pb.RemoveBackupPolicyRequest, context: Context
    ) -> pb.RemoveBackupPolicyReply:
        await remove_policy(self._dr, request.name)
        return pb.RemoveBackupPolicyReply()


def _policy_from_settings(settings: pb.BackupSettings) -> Policy:
    return Policy(
        repo=settings.repo,
        scope=Scope(bucket=settings.bucket, prefix=settings.prefix),
        continuous=settings.continuous,
        urgent=settings.urgent,
        bytes_per_second=settings.bytes_per_second,
        hold_bytes=settings.hold_bytes,
        hold_bytes_fixed=settings.hold_bytes_fixed,
        rpo_seconds=settings.rpo_objective_seconds,
        archive_interval_seconds=settings.archive_interval_seconds,
        retention=Retention(
            last=settings.keep_last,
            daily=settings.keep_daily,
            weekly=settings.keep_weekly,
            monthly=settings.keep_monthly,
            yearly=settings.keep_yearly,
            point_in_time_days=settings.keep_point_in_time_days,
            zone=settings.zone,
        ),
    )


def compare_protection(old: pb.BackupSettings, changes: pb.BackupSettings) -> list[str]:
    """Returns the changed fields after which a policy may save less or later, keep it less long, or alarm later."""
    new = pb.BackupSettings()
    new.CopyFrom(old)
    new.MergeFrom(changes)
    names = [
        name
        for name in ("repo", "schedule", "continuous")
        if getattr(old, name) and getattr(old, name) != getattr(new, name)
    ]
    if new.bucket not in {"", old.bucket}:
        names.append("bucket")
    if not old.prefix.startswith(new.prefix):
        names.append("prefix")
    names += _compare_timeliness(old, new)
    counts = {
        field.name: (getattr(old, field.name), count)
        for field, count in new.ListFields()
        if field.name.startswith("keep_")
    }
    if not any(after for _, after in counts.values()):  # everything is kept
        return names
    kept_all = not any(before for before, _ in counts.values())
    return names + [name for name, (before, after) in counts.items() if after < before or (kept_all and after)]


def _compare_timeliness(old: pb.BackupSettings, new: pb.BackupSettings) -> list[str]:
    """Returns the changed fields after which backups may fall further behind, or do so without an alarm."""
    before, after = _policy_from_settings(old), _policy_from_settings(new)
    default_rpo = CONTINUOUS_RPO_SECONDS if old.continuous else inf
    is_weaker = {
        "bytes_per_second": (new.bytes_per_second or inf) < (old.bytes_per_second or inf),
        "window_seconds": bool(old.schedule) and (new.window_seconds or inf) < (old.window_seconds or inf),
        "hold_bytes": new.hold_bytes < old.hold_bytes,
        "rpo_objective_seconds": (after.rpo_seconds or default_rpo) > (before.rpo_seconds or default_rpo),
        "archive_interval_seconds": old.continuous and archive_interval(after) > archive_interval(before),
    }
    return [name for name, weaker in is_weaker.items() if weaker and getattr(old, name) != getattr(new, name)]


def build_policy_settings(policy: Policy, schedule: Schedule | None) -> pb.BackupSettings:
    """Returns the settings as the API and configuration files show them."""
    keep = policy.retention
    return pb.BackupSettings(
        repo=policy.repo,
        bucket=policy.scope.bucket,
        prefix=policy.scope.prefix,
        schedule=schedule.timetable.cron if schedule else "",
        zone=keep.zone,
        window_seconds=schedule.timetable.window_seconds if schedule else 0,
        continuous=policy.continuous,
        urgent=policy.urgent,
        bytes_per_second=policy.bytes_per_second,
        hold_bytes=policy.hold_bytes,
        # A client may send these settings back with another limit, which a stray False would make adaptive.
        hold_bytes_fixed=False if policy.is_hold_adaptive else policy.hold_bytes_fixed or None,
        rpo_objective_seconds=policy.rpo_seconds,
        archive_interval_seconds=policy.archive_interval_seconds,
        keep_last=keep.last,
        keep_daily=keep.daily,
        keep_weekly=keep.weekly,
        keep_monthly=keep.monthly,
        keep_yearly=keep.yearly,
        keep_point_in_time_days=keep.point_in_time_days,
    )


async def describe_policies(dr: DrContext, *, inspect_seconds: float = 0) -> list[pb.BackupPolicyInfo]:
    """Returns the status of every backup policy, as `read_policy_status` does. Raises what that raises."""
    records = [record async for record in policies(dr).each()]
    return await map_concurrent(
        records, lambda record: _describe_policy(dr, record.name, record.value, inspect_seconds)
    )


async def _describe_policy(dr: DrContext, name: str, policy: Policy, inspect_seconds: float = 0) -> pb.BackupPolicyInfo:
    status = await read_policy_status(dr, name, policy, inspect_seconds=inspect_seconds)
    repo = await repos(dr).find(policy.repo)
    verifications = await read_maintenance_status(dr, repo) if repo else []
    last, job = status.track.last, status.job
    is_billed = policy.continuous and repo is not None and not repo.value.location.startswith("/")
    return pb.BackupPolicyInfo(
        name=status.name,
        settings=build_policy_settings(status.policy, status.schedule),
        last_backup=f"b{last.backup}" if last else "",
        last_backup_unix_ms=stamp_ms(last.cut) if last else 0,
        scope_changed=True if last and status.track.source.scope != policy.scope else None,
        next_unix_ms=status.schedule.due_unix_ms if status.schedule else 0,
        running_job=job_name(job.job) if job and not job.is_finished else "",
        rpo_seconds=status.rpo_seconds,
        recoverable_until_unix_ms=status.recoverable_unix_ms,
        held_bytes=status.held_bytes,
        archive_every_seconds=archive_interval(policy) if policy.continuous else 0,
        monthly_requests=estimate_monthly_requests(policy) if is_billed else 0,
        inspected_unix_ms=status.inspected_unix_ms,
        target_damage=status.target_damage,
        alarms=[*status.alarms, *(verification.alarm for verification in verifications if verification.alarm)],
    )
