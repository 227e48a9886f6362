"""Implements the `dwctl doctor` checks for backups.

They report objects that no backup policy covers, backups that are late, lost or costly, and a metadata copy
that lags.
"""

from collections.abc import Iterator

from dwd.base.frozen import frozen
from dwd.base.units import format_duration, join_first_few
from dwd.features.backup.api.backups import describe_policies
from dwd.features.backup.capture.intervals import AUTOMATIC_SECONDS_MAX, archive_interval
from dwd.features.backup.catalogue.entries import Policy
from dwd.features.backup.context import dr_context
from dwd.features.backup.maintenance import kept_versions
from dwd.features.context import FeatureContext
from dwd.features.diagnosis.core.check import DoctorFinding, FeatureChecks, advice, check, critical, warning
from dwd.features.diagnosis.core.facts import Facts, Source
from dwd.meta.copy_status import LOSS_SECONDS_MAX, CopyStatus

SOURCE = "backups"
COPY_SOURCE = "metadata_copy"
INSPECT_SECONDS = 3.0


@frozen
class Backup:
    """A summary of one backup policy for the doctor checks. An empty `bucket` stands for the whole cluster."""

    name: str
    bucket: str = ""
    automatic: bool = True
    alarms: tuple[str, ...] = ()
    rpo_seconds: int = 0
    interval_seconds: int = 0
    monthly_requests: int = 0
    target_damage: str = ""


async def _gather_policies(context: FeatureContext) -> tuple[Backup, ...]:
    return tuple(
        Backup(
            name=policy.name,
            bucket=policy.settings.bucket,
            automatic=bool(policy.settings.schedule) or policy.settings.continuous,
            alarms=tuple(policy.alarms),
            rpo_seconds=policy.settings.rpo_objective_seconds,
            interval_seconds=policy.archive_every_seconds,
            monthly_requests=policy.monthly_requests,
            target_damage=policy.target_damage,
        )
        for policy in await describe_policies(dr_context(context), inspect_seconds=INSPECT_SECONDS)
    )


@check(
    "no-backup",
    "Objects are not backed up",
    "Redundancy does not protect against accidental deletion or the loss of the site.",
    SOURCE,
    Source.CONTROL,
)
def no_backup(facts: Facts) -> Iterator[DoctorFinding]:
    if SOURCE in facts.missing or not facts.objects:
        return
    command = "dwctl backup policy set nightly --repo REPO --schedule daily"
    covered = {backup.bucket for backup in facts.of_features.get(SOURCE, ())}
    left_out = [bucket.name for bucket in facts.buckets if bucket.name not in covered]
    if not covered:
        yield warning("cluster", f"no backup policy covers the cluster's objects ({facts.objects:,})", command)
    elif "" not in covered and left_out:
        yield advice("cluster", f"no backup policy covers the buckets {join_first_few(left_out)}", command)


@check(
    "backup-lost",
    "A backup's target lacks files that were written to it",
    "A restore of the latest state would fail or be incomplete.",
    SOURCE,
)
def backup_lost(facts: Facts) -> Iterator[DoctorFinding]:
    for backup in facts.of_features.get(SOURCE, ()):
        if backup.target_damage:
            yield critical(f"policy {backup.name}", backup.target_damage, f"dwctl backup status {backup.name}")


@check(
    "backup-late",
    "A backup policy is falling behind",
    "A restore would lose more data than the policy allows.",
    SOURCE,
)
def backup_late(facts: Facts) -> Iterator[DoctorFinding]:
    for backup in facts.of_features.get(SOURCE, ()):
        subject = f"policy {backup.name}"
        for alarm in backup.alarms:
            if (evidence := alarm.removeprefix(f"{subject}: ")) != backup.target_damage:
                yield warning(subject, evidence, f"dwctl backup policy show {backup.name}")
        if not backup.automatic:
            yield advice(
                subject,
                "it has no schedule and runs only manually",
                f"dwctl backup policy set {backup.name} --schedule daily",
            )


@check(
    "backup-requests",
    "Continuous backup sends many requests to an S3 server",
    "Many clouds charge about $5 for a million uploads or listings.",
    SOURCE,
)
def backup_requests(facts: Facts) -> Iterator[DoctorFinding]:
    for backup in facts.of_features.get(SOURCE, ()):
        if backup.monthly_requests and backup.interval_seconds < AUTOMATIC_SECONDS_MAX:
            fits = archive_interval(Policy(repo="", rpo_seconds=backup.rpo_seconds, archive_interval_seconds=0))
            longer_rpo = "" if fits > backup.interval_seconds else "--rpo 15m "
            yield advice(
                f"policy {backup.name}",
                f"it archives every {format_duration(backup.interval_seconds)}, which takes up to "
                f"{backup.monthly_requests:,} uploads and listings a month",
                f"dwctl backup policy set {backup.name} {longer_rpo}--archive-interval auto"
                " # a disaster then loses more of the latest changes",
            )


async def _get_copy_status(context: FeatureContext) -> CopyStatus:
    return context.get(CopyStatus)


@check(
    "metadata-copy",
    "The metadata copy on the devices is late or missing",
    "Losing the metadata disk would lose every change since the last copy.",
    COPY_SOURCE,
)
def check_metadata_copy(facts: Facts) -> Iterator[DoctorFinding]:
    status: CopyStatus | None = facts.of_features.get(COPY_SOURCE)
    if status is None or status.complete_at is None:
        return
    if status.lag_seconds > LOSS_SECONDS_MAX:
        late = f"the copy is {format_duration(status.lag_seconds)} behind"
        evidence = "; ".join([late if status.has_copy else "no writable device has a copy", *status.errors])
        yield critical(facts.asked, evidence, "dwctl device list")
    elif status.errors:
        yield warning(facts.asked, f"cannot write a copy to {join_first_few(status.errors)}", "dwctl device list")


CHECKS = FeatureChecks(
    checks=(no_backup, backup_lost, backup_late, backup_requests, kept_versions.kept_versions, check_metadata_copy),
    after="survival-goal",
    sources={
        SOURCE: _gather_policies,
        COPY_SOURCE: _get_copy_status,
        kept_versions.SOURCE: kept_versions.gather_findings,
    },
)
