"""Alert rules for jobs and backups. They apply whether or not backups are in use."""

from dwd.features.alerting.core.conditions.limits import Is, Rate, Threshold
from dwd.features.alerting.core.conditions.signal import Unit
from dwd.features.alerting.core.rule import Rule, Severity
from dwd.features.alerting.rules.signals import HOUR, MINUTE, flag, gain, level

_DEPTHS = "catalogue|content|restore"
"""The gauges of verifications tell of prunes too."""

RULES = (
    Rule(
        name="JobStuck",
        condition=Threshold(
            level("dwd.jobs.stalled", "job_id", "kind", unit=Unit.SECONDS, of_leader=True),
            Is.ABOVE,
            HOUR,
            "It has not advanced for {value}",
        ),
        severity=Severity.WARNING,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="Job {job_id} ({kind}) is stuck",
        meaning="The job has not advanced for a long time. It is paused, or waits for something.",
        impact="What it began stays half done, and jobs that need the same things wait.",
        diagnosis="Ask what it waits for.",
        command="dwctl why {job_id}",
        mitigation="Give it what it waits for, resume it, or cancel it.",
        runbook="docs/how-to/troubleshooting.md#find-out-why-something-waits",
    ),
    Rule(
        name="JobFailed",
        condition=Rate(gain("dwd.jobs.ended", "kind", seconds=HOUR, state="failed"), 1, "Failed jobs: {value}"),
        severity=Severity.WARNING,
        for_seconds=0,
        clear_seconds=MINUTE,
        summary="A job of the kind {kind} has failed",
        meaning="A job met an error that trying again cannot mend.",
        impact="Its aim was not reached.",
        diagnosis="Find the job. `dwctl job show` gives its error.",
        command="dwctl job list --all --kind {kind}",
        mitigation="Remove the cause, and start the job again.",
        runbook="docs/how-to/troubleshooting.md#find-out-what-happened",
    ),
    Rule(
        name="BackupLate",
        condition=Threshold(
            level("dwd.backup.policy_alarms", "policy", of_leader=True), says="Alarms of the policy: {value}"
        ),
        severity=Severity.WARNING,
        for_seconds=30 * MINUTE,
        clear_seconds=MINUTE,
        summary="The backup policy {policy} does not keep up",
        meaning="A backup is overdue, the last one failed, there is none yet, or the policy misses its RPO.",
        impact="A restore would lose more than the policy promises.",
        diagnosis="Read the policy's alarms.",
        command="dwctl backup status {policy}",
        mitigation="Remove the cause, then take a backup with `dwctl backup run`.",
        runbook="docs/how-to/backups.md#back-up-a-cluster",
    ),
    Rule(
        name="BackupBlocked",
        condition=Threshold(flag("dwd.backup.blocked", "policy", of_leader=True), says="Its target takes no writes"),
        severity=Severity.CRITICAL,
        for_seconds=0,
        clear_seconds=MINUTE,
        summary="The target of the backup policy {policy} is full or not mounted",
        meaning="A run or the archiver could not write. A full repository with a prune schedule is pruned at once.",
        impact="No change is backed up until the target takes writes again.",
        diagnosis="Read the policy's alarms.",
        command="dwctl backup status {policy}",
        mitigation="Mount or enlarge the target, or keep fewer backups and run `dwctl backup prune`.",
        runbook="docs/how-to/backups.md#back-up-a-cluster",
    ),
    Rule(
        name="BackupDamaged",
        condition=Threshold(
            flag("dwd.backup.verification.failed", "repo", "depth", of_leader=True, depth=_DEPTHS),
            says="Its last verification failed or timed out",
        ),
        severity=Severity.CRITICAL,
        for_seconds=MINUTE,
        clear_seconds=MINUTE,
        summary="The repository {repo} failed its {depth} verification",
        meaning="Something in the repository is missing or wrong, or it could not be read in time.",
        impact="Some of its backups may not restore.",
        diagnosis="Read the verdict, which names what is damaged.",
        command="dwctl backup repo show {repo}",
        mitigation="Mend the target, take a new backup, and verify again with `dwctl backup verify`.",
        runbook="docs/how-to/backups.md#back-up-a-cluster",
        group_by=("repo",),
    ),
    Rule(
        name="BackupUnverified",
        condition=Threshold(
            flag("dwd.backup.verification.overdue", "repo", "depth", of_leader=True, depth=_DEPTHS),
            says="A scheduled verification has not taken place",
        ),
        severity=Severity.WARNING,
        for_seconds=HOUR,
        clear_seconds=MINUTE,
        summary="The {depth} verification of the repository {repo} is overdue",
        meaning="The repository has not been verified as often as its schedule says.",
        impact="Damage would go unnoticed until a restore is needed.",
        diagnosis="Verify it now. If the job is refused, the error says why the schedule fails too.",
        command="dwctl backup verify {repo} --depth {depth}",
        mitigation="Remove what keeps the job from starting, or widen the schedule's window.",
        runbook="docs/how-to/backups.md#back-up-a-cluster",
        group_by=("repo",),
    ),
)
SECTIONS = {"Jobs and backups": RULES}
