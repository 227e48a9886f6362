"""Declares the drills feature, which simulates disasters and measures recovery time and data loss."""

from functools import cache
from pathlib import Path
from typing import Any

from dwd.api.admin.kinds.declaration import KINDS, Kind
from dwd.api.admin.points import SYSTEM_BUCKETS
from dwd.api.plugins.access import RUNNING
from dwd.api.plugins.feature import Feature, JobSpec, WorkerSpec, declare_service, has_records
from dwd.features.alerting.points import ALERT_RULES
from dwd.meta.core.control.backup_rules import HISTORY, TEMPORARY, LeftOut

_WORKERS = "dwd.features.drills.wiring:build_drill_workers"


@cache
def _has_leftovers(scratch: Path) -> bool:
    """Returns whether an earlier process left drill directories behind.

    The result can be cached, because this process cleans up after its own drills.
    """
    return any(scratch.glob("drill-*"))


def _needs_cleanup(context: Any) -> bool:
    return _has_leftovers(context.paths.scratch) or context.meta.view.has_records("drill.injection")


OWN_KINDS = (
    Kind(
        name="drills",
        title="Drill schedules",
        stored_with="schedules",
        handler="dwd.features.drills.kind_handlers:DrillHandler",
        after=("backup_policies",),
    ),
    Kind(
        name="canaries",
        title="Canaries",
        records={
            "drill.canary": LeftOut(HISTORY.reason, "enable canaries again: `dwctl drill canary on`"),
            "drill.canary_page": HISTORY,
        },
        handler="dwd.features.drills.kind_handlers:CanaryHandler",
        after=("buckets",),
    ),
    Kind(
        name="drill_reports",
        title="Drill reports",
        records={
            **dict.fromkeys(("drill.report", "drill.verdict", "drill.signer"), HISTORY),
            **dict.fromkeys(("drill.draft", "drill.envelope", "drill.injection"), TEMPORARY),
        },
    ),
)

FEATURE = Feature(
    name="drills",
    needs=("alerting", "backup", "slo"),
    services=(declare_service("Drills", "dwd.features.drills.api:DrillsServicer"),),
    jobs=(JobSpec("drill.run", RUNNING, "dwd.features.drills.wiring:job_kinds"),),
    workers=(
        WorkerSpec("dr.canary", _WORKERS, when=has_records("drill.canary")),
        WorkerSpec("dr.drill_janitor", _WORKERS, when=_needs_cleanup),
        WorkerSpec("drill.watch", _WORKERS, when=has_records("drill.verdict", "schedule/drill")),
    ),
    audited_fields="cron format scenario",
    audited_arguments="rpo rto scenario timeout",
    extensions=(
        SYSTEM_BUCKETS.add("dwd.features.drills.canaries:is_drill_bucket"),
        KINDS.add("dwd.features.drills.feature:OWN_KINDS"),
        ALERT_RULES.add("dwd.features.drills.alerts:SECTIONS"),
    ),
)
