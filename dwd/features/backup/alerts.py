"""Alert rules for jobs and backups. They apply whether or not backups are in use."""

from dwd.features.alerting.core.conditions.limits import Is, Rate, Threshold
from dwd.features.alerting.core.conditions.signal import Unit
from dwd.features.alerting.core.rule import Rule, Severity
from dwd.features.alerting.rules.signals import HOUR, MINUTE, build_gauge_signal, flag, increase
from dwd.meta.copy_status import LOSS_SECONDS_MAX
from dwd.runtime.observability.query import NODE

_DEPTHS = "catalogue|content|restore"
"""The values of the `depth` label that the alerts about repository verification match.

The same gauges also report prune jobs, under another value of this label. Those must not trigger these alerts.
"""

RULES = (
    Rule(
        name="JobStuck",
        condition=Threshold(
            build_gauge_signal("dwd.jobs.stalled", "job_id", "kind", unit=Unit.SECONDS, of_leader=True),
            Is.ABOVE,
            HOUR,
            "No progress for {value}",
        ),
        severity=Severity.WARNING,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="Job {job_id} ({kind}) is stuck",
        meaning="The job has made no progress for a long time. It is paused or blocked.",
        impact="Its work is incomplete, and jobs that need the same resources are blocked.",
        diagnosis="Check what the job is waiting for.",
        command="dwctl why {job_id}",
        mitigation="Fix what blocks the job, resume it, or cancel it.",
        runbook="docs/troubleshooting.md#find-out-why-something-waits",
    ),
    Rule(
        name="MirrorIncomplete",
        condition=Threshold(
            build_gauge_signal("dwd.transfer.mirror.failed", "job_id", of_leader=True),
            Is.ABOVE,
            0,
            "Objects that cannot be copied or deleted: {value}",
        ),
        severity=Severity.WARNING,
        for_seconds=15 * MINUTE,
        clear_seconds=MINUTE,
        summary="Bucket mirror {job_id} is incomplete",
        meaning="The mirror cannot copy or delete some objects. It mirrors the others, and keeps trying.",
        impact="The target lacks these objects, or has outdated copies of them.",
        diagnosis="List the objects. `dwctl bucket mirrors` shows the first cause.",
        command="dwctl bucket compare {job_id}",
        mitigation="Repair, restore or delete the objects in the source, or correct the remote's permissions.",
        runbook="docs/buckets.md#find-what-is-missing",
    ),
    Rule(
        name="MirrorLagging",
        condition=Threshold(
            build_gauge_signal("dwd.transfer.mirror.overdue", "job_id", of_leader=True),
            Is.ABOVE,
            15 * MINUTE,
            "Seconds behind: {value}",
        ),
        severity=Severity.WARNING,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="Bucket mirror {job_id} is behind",
        meaning="The mirror has not been in sync for a long time. It is paused, slow, cut off, or has pending keys.",
        impact="If the source is lost now, the target lacks recent changes.",
        diagnosis="Read the mirror's lag, and what it waits for.",
        command="dwctl bucket mirrors",
        mitigation="Restore the connection to the remote, resume the mirror, or start it again with a higher rate.",
        runbook="docs/buckets.md#watch-the-lag",
    ),
    Rule(
        name="MirrorTargetChanged",
        condition=Threshold(
            build_gauge_signal("dwd.transfer.mirror.foreign_writes", "job_id", of_leader=True),
            Is.ABOVE,
            0,
            "Conflicts in the target: {value}",
        ),
        severity=Severity.WARNING,
        for_seconds=0,
        clear_seconds=MINUTE,
        summary="Others use the target of mirror {job_id}",
        meaning=(
            "Others wrote to the target, for example because applications failed over. "
            "Or another job of this cluster uses the target, and the two cannot share it."
        ),
        impact="The source lacks those changes, and its own changes to the same keys are not mirrored.",
        diagnosis="Read which objects changed or which job overlaps, and the commands to go on.",
        command="dwctl bucket mirrors",
        mitigation=(
            "Decide with `dwctl bucket resolve` which side to keep. "
            "Give one of two overlapping jobs another bucket or prefix."
        ),
        runbook="docs/buckets.md#when-others-wrote-to-the-target",
    ),
    Rule(
        name="JobFailed",
        condition=Rate(increase("dwd.jobs.ended", "kind", seconds=HOUR, state="failed"), 1, "Failed jobs: {value}"),
        severity=Severity.WARNING,
        for_seconds=0,
        clear_seconds=MINUTE,
        summary="A {kind} job failed",
        meaning="A job failed with an error that retries cannot fix.",
        impact="The job did not complete its work.",
        diagnosis="Find the job, then run `dwctl job show` to see its error.",
        command="dwctl job list --all --kind {kind}",
        mitigation="Fix the cause and start the job again.",
        runbook="docs/troubleshooting.md#find-out-what-happened",
    ),
    Rule(
        name="BackupLate",
        condition=Threshold(
            build_gauge_signal("dwd.backup.policy_alarms", "policy", of_leader=True), says="Policy alarms: {value}"
        ),
        severity=Severity.WARNING,
        for_seconds=30 * MINUTE,
        clear_seconds=MINUTE,
        summary="Backup policy {policy} is falling behind",
        meaning="A backup is overdue, the last backup failed, no backup exists yet, or the policy misses its RPO.",
        impact="A restore would lose more data than the policy allows.",
        diagnosis="Check the policy's alarms.",
        command="dwctl backup status {policy}",
        mitigation="Fix the cause, then take a backup with `dwctl backup run`.",
        runbook="docs/backups.md#back-up-a-cluster",
    ),
    Rule(
        name="BackupBlocked",
        condition=Threshold(flag("dwd.backup.blocked", "policy", of_leader=True), says="The target is not writable"),
        severity=Severity.CRITICAL,
        for_seconds=0,
        clear_seconds=MINUTE,
        summary="The target of backup policy {policy} is full or not mounted",
        meaning=(
            "A backup or the archiver could not write. A full repository with a prune schedule is pruned immediately."
        ),
        impact="Changes are not backed up until the target is writable again.",
        diagnosis="Check the policy's alarms.",
        command="dwctl backup status {policy}",
        mitigation="Mount or enlarge the target, or keep fewer backups and run `dwctl backup prune`.",
        runbook="docs/backups.md#back-up-a-cluster",
    ),
    Rule(
        name="BackupLost",
        condition=Threshold(flag("dwd.backup.lost", "policy", of_leader=True), says="The target lacks files"),
        severity=Severity.CRITICAL,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="The target of backup policy {policy} lacks its newest state",
        meaning="Files of the newest backup or its archive are missing or damaged, or the whole repository is gone.",
        impact="A restore of the latest state would fail or be incomplete.",
        diagnosis="Check the policy's alarms, which name a file and the next step.",
        command="dwctl backup status {policy}",
        mitigation="Mount the target or recover its files from a copy. Otherwise, run `dwctl backup run`.",
        runbook="docs/backups.md#back-up-a-cluster",
    ),
    Rule(
        name="BackupDamaged",
        condition=Threshold(
            flag("dwd.backup.verification.failed", "repo", "depth", of_leader=True, depth=_DEPTHS),
            says="The last verification failed or timed out",
        ),
        severity=Severity.CRITICAL,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="Repository {repo} failed its {depth} verification",
        meaning="Files in the repository are missing or corrupt, or could not be read in time.",
        impact="Some backups may not be restorable.",
        diagnosis="Check the verification result, which lists the damaged files.",
        command="dwctl backup repo show {repo}",
        mitigation="Repair the target, take a new backup, and verify again with `dwctl backup verify`.",
        runbook="docs/backups.md#back-up-a-cluster",
        group_by=("repo",),
    ),
    Rule(
        name="BackupUnverified",
        condition=Threshold(
            flag("dwd.backup.verification.overdue", "repo", "depth", of_leader=True, depth=_DEPTHS),
            says="A scheduled verification did not run",
        ),
        severity=Severity.WARNING,
        for_seconds=HOUR,
        clear_seconds=MINUTE,
        summary="The {depth} verification of repository {repo} is overdue",
        meaning="The repository has not been verified on schedule.",
        impact="Damage would go unnoticed until a restore is needed.",
        diagnosis="Verify the repository now. If the job is rejected, the error also explains why scheduled runs fail.",
        command="dwctl backup verify {repo} --depth {depth}",
        mitigation="Fix what prevents the job from starting, or extend the schedule's window.",
        runbook="docs/backups.md#back-up-a-cluster",
        group_by=("repo",),
    ),
    Rule(
        name="MetadataCopyLate",
        condition=Threshold(
            build_gauge_signal("dwd.meta.copy.lag", NODE, unit=Unit.SECONDS),
            Is.ABOVE,
            LOSS_SECONDS_MAX,
            "Behind by {value}",
        ),
        severity=Severity.CRITICAL,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="The metadata copy of {node} is late or missing",
        meaning="No other node has this node's metadata, and none of its devices has a current copy.",
        impact="Losing the metadata disk would lose every change since the last copy.",
        diagnosis="Check why the devices cannot be written.",
        command="dwctl doctor",
        mitigation="Free up space, or replace the failed disks. The first copy of a large store takes some minutes.",
        runbook="docs/nodes.md#recover-from-a-dead-metadata-disk",
    ),
    Rule(
        name="MetadataSetAside",
        condition=Threshold(
            build_gauge_signal("dwd.meta.copy.set_aside_changes", NODE), Is.ABOVE, 0, "Later changes set aside: {value}"
        ),
        severity=Severity.CRITICAL,
        for_seconds=0,
        clear_seconds=MINUTE,
        summary="{node} has set aside changes that the cluster lacks",
        meaning="The cluster was recovered or restored from older metadata while this node was away.",
        impact="Acknowledged writes are missing. Their fragments are kept until you dismiss the changes.",
        diagnosis="Run `dwd set-aside list` on that node, and check when the cluster was recovered.",
        command="dwctl cluster recover history",
        mitigation="On that node, run `dwd set-aside export DIR`, and then `dwd set-aside dismiss --yes`.",
        runbook="docs/troubleshooting.md#rescue-the-later-changes",
    ),
)
SECTIONS = {"Jobs and backups": RULES}
