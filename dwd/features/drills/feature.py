"""Rehearses disasters, and measures how long recovery takes and what it loses."""

from __future__ import annotations

from dwd.api.plugins.access import (
    ADMIN,
    OPERATE,
    READ,
    RUNNING,
)
from dwd.api.plugins.feature import Feature, JobSpec, Service, WorkerSpec

_JOBS = "dwd.features.drills.wiring:job_kinds"

FEATURE = Feature(
    name="drills",
    needs=("backup", "slo"),
    services=(
        Service(
            name="Drills",
            proto="drills",
            build="dwd.features.drills.api:DrillsServicer",
            access={
                "ListDrills": READ,
                "GetDrillReport": READ,
                "ScheduleDrill": OPERATE,
                "SetCanaries": OPERATE,
                "StopDrills": OPERATE,
                "LendDrillIdentity": ADMIN,
            },
        ),
    ),
    jobs=(JobSpec("drill.run", RUNNING, _JOBS),),
    workers=(
        WorkerSpec("dr.canary", "dwd.features.drills.wiring:workers"),
        WorkerSpec("dr.drill_janitor", "dwd.features.drills.wiring:workers"),
        WorkerSpec("drill.watch", "dwd.features.drills.wiring:workers"),
    ),
    audited_fields="cron format scenario",
    audited_arguments="rpo rto scenario timeout",
)
