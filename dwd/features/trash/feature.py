"""Declares the admin service, the jobs, the workers and the alerts of the trash."""

from dwd.api.admin.kinds.declaration import KINDS, Kind
from dwd.api.admin.points import CLUSTER_STATUS
from dwd.api.plugins.access import ADMINS, RUNNING
from dwd.api.plugins.feature import Feature, JobSpec, WorkerSpec, declare_service, has_records
from dwd.api.points import CONSOLE_PAGES
from dwd.features.alerting.points import ALERT_RULES
from dwd.features.diagnosis.points import DOCTOR_CHECKS, MACHINE_FACTS
from dwd.meta.core.control.backup_rules import DERIVED, HISTORY, TEMPORARY
from dwd.runtime.pacing import PACE_FULL

OWN_KINDS = (
    Kind(
        name="trash_space",
        title="Emptied buckets and the space of the trash",
        records={"trash.emptied": HISTORY, "trash.purged": TEMPORARY, "node.reclaimable": DERIVED},
    ),
)

FEATURE = Feature(
    name="trash",
    needs=("alerting",),
    services=(declare_service("Trash", "dwd.features.trash.api:TrashServicer"),),
    jobs=(
        JobSpec("trash.erase", ADMINS, "dwd.features.trash.erase_job:job_kinds"),
        JobSpec("trash.purge", ADMINS, "dwd.features.trash.purge_job:job_kinds", costly_plan=True),
        JobSpec("trash.restore", RUNNING, "dwd.features.trash.restore_job:job_kinds", costly_plan=True),
    ),
    workers=(
        WorkerSpec("trash.space", "dwd.features.trash.space_worker:build_workers", pace=PACE_FULL),
        WorkerSpec("trash.emptied", "dwd.features.trash.emptied_worker:build_workers"),
        WorkerSpec("trash.erase", "dwd.features.trash.erase_job:build_workers", when=has_records("trash.purged")),
    ),
    admin_only=("trash.period", "trash.emptied", "trash.erase"),
    audited_arguments="bucket_id entry exact replace since",
    extensions=(
        CONSOLE_PAGES.add("dwd.features.trash.pages:PAGES"),
        KINDS.add("dwd.features.trash.feature:OWN_KINDS"),
        ALERT_RULES.add("dwd.features.trash.alerts:SECTIONS"),
        CLUSTER_STATUS.add("dwd.features.trash.api:add_trash"),
        DOCTOR_CHECKS.add("dwd.features.trash.doctor:CHECKS"),
        MACHINE_FACTS.add("dwd.features.trash.doctor:count_trash_as_free"),
    ),
)
