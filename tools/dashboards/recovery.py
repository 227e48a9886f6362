"""The boards about what protects against disasters: other regions, jobs, backups and drills."""

from dwd.runtime.observability.query import Combine, Read
from tools.dashboards.parts import ANY_IS_BAD, ANY_IS_WORRYING, SHARE, Board, Look, line, number, panel

MAX = Combine.MAX

GEO = Board(
    name="geo",
    title="Geo",
    meaning="Replication between regions. Legends show the cluster, then the remote region.",
    rows={
        "Lag": (
            number(
                "Maximum lag",
                "Age of the oldest change not yet replicated to a region. See `dwctl geo lag`.",
                line("geo.lag.age", combine=MAX, of_leader=True),
                limits=((0, "green"), (60, "orange"), (900, "red")),
                empty="one region",
            ),
            number(
                "Dead letters",
                "Changes that a region rejected.",
                line("geo.lag.dead_letters", combine=MAX, of_leader=True),
                limits=ANY_IS_BAD,
                empty="one region",
            ),
            number(
                "Open conflicts",
                "See `dwctl geo conflict list`.",
                line("conflicts.open", of_leader=True),
                limits=ANY_IS_WORRYING,
                empty="none",
            ),
            number(
                "Lost conditional writes",
                "Conflicts in which a conditional write lost. They stay open until you resolve them.",
                line("conflicts.conditional", of_leader=True),
                limits=ANY_IS_BAD,
                empty="none",
            ),
            panel(
                "Lag in time",
                "How much recent data would be lost if this region failed.",
                line("geo.lag.age", by="region", combine=MAX, of_leader=True),
            ),
            panel(
                "Lag in changes",
                "Changes not yet replicated to the remote region.",
                line("geo.lag.operations", by="region", combine=MAX, of_leader=True),
            ),
            panel(
                "Lag in bytes",
                "Object bytes not yet replicated to the remote region.",
                line("geo.lag.size", by="region", combine=MAX, of_leader=True),
            ),
        ),
        "Links": (
            panel("Sent", "Object bytes sent.", line("geo.sent", by="region")),
            panel("Merged", "Changes received from the remote region.", line("geo.merged", by="region")),
            panel("Batch latency, p99", "Time until a batch is acknowledged.", line("geo.send.duration", by="region")),
            panel("Send errors", "By error code.", line("geo.send.errors", by="region code"), empty="none"),
            panel(
                "Suspicion",
                "Failure detector value (phi). At 8 or more, a region counts as unreachable.",
                line("region.phi", by="region", combine=MAX),
            ),
            panel(
                "Conflicts",
                "Writes that were superseded by a concurrent write.",
                line("geo.conflicts", read=Read.INCREASE),
                empty="none",
            ),
        ),
    },
)

JOBS = Board(
    name="jobs",
    title="Jobs and DR",
    meaning="Long-running jobs, background workers, backups and drills.",
    rows={
        "Jobs and workers": (
            panel("Jobs running", "By the node that runs them.", line("jobs.running", by="node"), look=Look.STACKED),
            panel(
                "Job progress",
                "Progress of each job's current step. See `dwctl job watch JOB`.",
                line("jobs.progress", by="job_id kind", combine=MAX),
                unit=SHARE,
                empty="no jobs",
            ),
            panel(
                "Jobs finished",
                "In the selected time range.",
                line("jobs.ended", read=Read.INCREASE, by="kind state"),
                look=Look.BARS,
                empty="none",
            ),
            panel(
                "Workers failing",
                "Failed background worker runs. See `dwctl worker list`.",
                line("runtime.worker.runs", by="worker", outcome="failed"),
                empty="none",
            ),
        ),
        "Backups": (
            number(
                "Maximum RPO",
                "Age of the oldest change not yet backed up to a repository.",
                line("backup.rpo", combine=MAX, of_leader=True),
                empty="no backups",
            ),
            number(
                "Policy alarms",
                "See `dwctl backup policy list`.",
                line("backup.policy_alarms", combine=MAX, of_leader=True),
                limits=ANY_IS_BAD,
                empty="no backups",
            ),
            number(
                "Verifications failed",
                "1 if the last verification of any repository failed.",
                line("backup.verification.failed", combine=MAX, of_leader=True),
                limits=ANY_IS_BAD,
                empty="never verified",
            ),
            panel(
                "RPO by policy",
                "How much recent data would be lost if the cluster were destroyed.",
                line("backup.rpo", by="policy", combine=MAX, of_leader=True),
                empty="no backups",
            ),
            panel("Copied", "Block bytes read for backups.", line("backup.copied"), empty="nothing"),
            panel(
                "Age of the last verification",
                "By repository and depth.",
                line("backup.verification.age", by="repo depth", combine=MAX, of_leader=True),
                empty="never verified",
            ),
        ),
        "Drills": (
            panel(
                "Drills finished",
                "In the selected time range. See `dwctl drill list`.",
                line("drills.ended", read=Read.INCREASE, by="scenario result"),
                look=Look.BARS,
                empty="none",
            ),
            panel(
                "Last drill failed",
                "1 if the last drill of a scenario failed.",
                line("drills.failed", by="scenario", combine=MAX, of_leader=True),
                empty="no drills",
            ),
        ),
    },
)
