"""Makes the trash give way to writes, reports how far back it reaches, and warns of emptied buckets."""

from dwd.api.admin.kinds.declaration import KINDS
from dwd.api.admin.points import CLUSTER_STATUS
from dwd.api.plugins.feature import Feature, WorkerSpec
from dwd.features.alerting.points import ALERT_RULES
from dwd.features.diagnosis.points import DOCTOR_CHECKS, MACHINE_FACTS
from dwd.runtime.pacing import PACE_FULL

FEATURE = Feature(
    name="trash_space",
    needs=("alerting",),
    workers=(
        WorkerSpec("trash.space", "dwd.features.trash_space.space_worker:build_workers", pace=PACE_FULL),
        WorkerSpec("trash.emptied", "dwd.features.trash_space.emptied_worker:build_workers"),
    ),
    admin_only=("trash.emptied",),
    extensions=(
        KINDS.add("dwd.features.trash_space.kinds:KINDS"),
        ALERT_RULES.add("dwd.features.trash_space.alerts:SECTIONS"),
        CLUSTER_STATUS.add("dwd.features.trash_space.api:add_trash"),
        DOCTOR_CHECKS.add("dwd.features.trash_space.doctor:CHECKS"),
        MACHINE_FACTS.add("dwd.features.trash_space.doctor:count_trash_as_free"),
    ),
)
