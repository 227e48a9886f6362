"""Declares the upgrade feature, which upgrades or rolls back a running cluster, node by node."""

from dwd.api.admin.kinds.declaration import KINDS, Kind
from dwd.api.admin.points import CLUSTER_REASONS, CLUSTER_STATUS, EXPLAINERS
from dwd.api.plugins.access import ADMINS, RUNNING
from dwd.api.plugins.feature import Feature, JobSpec, WorkerSpec, declare_service, has_records
from dwd.features.alerting.points import ALERT_RULES, LEADER_SIGNALS
from dwd.features.diagnosis.points import DOCTOR_CHECKS
from dwd.meta.core.control.backup_rules import TEMPORARY
from dwd.meta.core.control.state import Part

OWN_KINDS = (
    Kind(
        name="upgrades",
        records=dict.fromkeys(("upgrade.run", "upgrade.node", "upgrade.itinerary", "upgrade.consent"), TEMPORARY),
    ),
)
_FINALIZES = {"auto_finalize": "upgrade.finalize"}
_WORKERS = "dwd.features.upgrade.wiring:workers"
_JOBS = "dwd.features.upgrade.wiring:job_kinds"

FEATURE = Feature(
    name="upgrade",
    needs=("alerting", "audit", "backup", "metrics", "slo"),
    start="dwd.features.upgrade.startup:start",
    services=(
        declare_service("RegionUpgrades", "dwd.features.upgrade.api.regions:RegionUpgradesServicer"),
        declare_service("Upgrades", "dwd.features.upgrade.api.servicer:UpgradesServicer"),
    ),
    jobs=(
        JobSpec("node.restart", RUNNING, _JOBS, costly_plan=True),
        JobSpec("upgrade.finalize", ADMINS, _JOBS),
        JobSpec("upgrade.regions", RUNNING, _JOBS, endless=True, costly_plan=True, starts=_FINALIZES),
        JobSpec("upgrade.roll", RUNNING, _JOBS, costly_plan=True, starts=_FINALIZES),
        JobSpec("upgrade.rollback", RUNNING, _JOBS, check_start="dwd.features.upgrade.wiring:check_rollback"),
    ),
    workers=(WorkerSpec("upgrade.tend", _WORKERS, when=has_records("upgrade.run"), wakes_on=frozenset({Part.JOBS})),),
    extensions=(
        KINDS.add("dwd.features.upgrade.feature:OWN_KINDS"),
        DOCTOR_CHECKS.add("dwd.features.upgrade.doctor:CHECKS"),
        CLUSTER_STATUS.add("dwd.features.upgrade.progress:add_status"),
        EXPLAINERS.add("dwd.features.upgrade.why:FINDERS"),
        CLUSTER_REASONS.add("dwd.features.upgrade.why:list_wait_reasons"),
        ALERT_RULES.add("dwd.features.upgrade.alerts:SECTIONS"),
        LEADER_SIGNALS.add("dwd.features.upgrade.progress:collect_upgrade_gauges"),
    ),
    audited_fields="target",
    audited_arguments="approve at_once auto_finalize canary hold leave method on_failure regions rows_per_second "
    "soak target waive",
)
