"""The boards about what protects against disasters: other regions, jobs, backups and drills."""

from __future__ import annotations

from dwd.runtime.observability.query import Combine, Read
from tools.dashboards.parts import ANY_IS_BAD, ANY_IS_WORRYING, SHARE, Board, Look, line, number, panel

MAX = Combine.MAX

GEO = Board(
    name="geo",
    title="Geo",
    meaning="Replication between regions. A legend names the cluster, then the other region.",
    rows={
        "Lag": (
            number(
                "Greatest lag",
                "The age of the oldest change that a region lacks. See `dwctl geo lag`.",
                line("geo.lag.age", combine=MAX, of_leader=True),
                limits=((0, "green"), (60, "orange"), (900, "red")),
                empty="one region",
            ),
            number(
                "Dead letters",
                "Changes that a region has refused.",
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
            panel(
                "Lag in time",
                "What the loss of this region would cost.",
                line("geo.lag.age", by="region", combine=MAX, of_leader=True),
            ),
            panel(
                "Lag in changes",
                "Changes that the other region lacks.",
                line("geo.lag.operations", by="region", combine=MAX, of_leader=True),
            ),
            panel(
                "Lag in bytes",
                "Bytes of objects that the other region lacks.",
                line("geo.lag.size", by="region", combine=MAX, of_leader=True),
            ),
        ),
        "Links": (
            panel("Sent", "Bytes of objects.", line("geo.sent", by="region")),
            panel("Merged", "Changes that came from the other region.", line("geo.merged", by="region")),
            panel("Time of a batch, p99", "Until it is acknowledged.", line("geo.send.duration", by="region")),
            panel("Errors of sending", "By their code.", line("geo.send.errors", by="region code"), empty="none"),
            panel(
                "Suspicion",
                "From 8 on, a region counts as not heard.",
                line("region.phi", by="region", combine=MAX),
            ),
            panel(
                "Conflicts",
                "Writes that lost against one that had not seen them.",
                line("geo.conflicts", read=Read.INCREASE),
                empty="none",
            ),
        ),
    },
)

JOBS = Board(
    name="jobs",
    title="Jobs and DR",
    meaning="Long work, background workers, backups and drills.",
    rows={
        "Jobs and workers": (
            panel("Jobs running", "By the node that runs them.", line("jobs.running", by="node"), look=Look.STACKED),
            panel(
                "Progress of jobs",
                "Of each job's current step. See `dwctl job watch JOB`.",
                line("jobs.progress", by="job_id kind", combine=MAX),
                unit=SHARE,
                empty="no jobs",
            ),
            panel(
                "Jobs ended",
                "In the chosen time.",
                line("jobs.ended", read=Read.INCREASE, by="kind state"),
                look=Look.BARS,
                empty="none",
            ),
            panel(
                "Workers failing",
                "Pieces of background work that failed. See `dwctl worker list`.",
                line("runtime.worker.runs", by="worker", outcome="failed"),
                empty="none",
            ),
        ),
        "Backups": (
            number(
                "Greatest RPO",
                "The age of the oldest change that a repository lacks.",
                line("backup.rpo", combine=MAX, of_leader=True),
                empty="no backups",
            ),
            number(
                "Alarms of policies",
                "See `dwctl backup policy list`.",
                line("backup.policy_alarms", combine=MAX, of_leader=True),
                limits=ANY_IS_BAD,
                empty="no backups",
            ),
            number(
                "Verifications failed",
                "1 if the last one of any repository failed.",
                line("backup.verification.failed", combine=MAX, of_leader=True),
                limits=ANY_IS_BAD,
                empty="never verified",
            ),
            panel(
                "RPO by policy",
                "What the loss of the cluster would cost.",
                line("backup.rpo", by="policy", combine=MAX, of_leader=True),
                empty="no backups",
            ),
            panel("Copied", "Bytes of blocks that were read for backups.", line("backup.copied"), empty="nothing"),
            panel(
                "Age of the last verification",
                "By repository and depth.",
                line("backup.verification.age", by="repo depth", combine=MAX, of_leader=True),
                empty="never verified",
            ),
        ),
        "Drills": (
            panel(
                "Drills ended",
                "In the chosen time. See `dwctl drill list`.",
                line("drills.ended", read=Read.INCREASE, by="scenario result"),
                look=Look.BARS,
                empty="none",
            ),
            panel(
                "Last drill failed",
                "1 where the last drill of a scenario failed.",
                line("drills.failed", by="scenario", combine=MAX, of_leader=True),
                empty="no drills",
            ),
        ),
    },
)
