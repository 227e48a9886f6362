"""Backs buckets up into repositories, archives their changes, and restores them."""

from __future__ import annotations

from typing import Any

from dwd.api.admin.points import CLUSTER_STATUS, KEY_WARNINGS, REMOTE_CHECKS
from dwd.api.plugins.access import (
    ADMIN,
    ADMINS,
    CONTENTS,
    NODES_ONLY,
    READ,
)
from dwd.api.plugins.feature import Feature, JobSpec, Service, WorkerSpec
from dwd.api.points import CONSOLE_PAGES
from dwd.features.alerting.points import ALERT_RULES
from dwd.features.diagnosis.points import DOCTOR_CHECKS
from dwd.runtime import portable
from dwd.runtime.pacing import PACE_FULL


def _is_ordered(context: Any) -> bool:
    return portable.exists(context.paths.restore_order)


_JOBS = "dwd.features.backup.wiring:job_kinds"

FEATURE = Feature(
    name="backup",
    needs=("alerting",),
    start="dwd.features.backup.wiring:start",
    services=(
        Service(
            name="Backups",
            proto="backups",
            build="dwd.features.backup.api.backups:BackupsServicer",
            access={"SetBackupPolicy": ADMIN, "ListBackupPolicies": READ, "RemoveBackupPolicy": ADMIN},
        ),
        Service(
            name="Repositories",
            proto="repositories",
            build="dwd.features.backup.api.repositories:RepositoriesServicer",
            access={
                "AddRepository": ADMIN,
                "ChangeRecipients": ADMIN,
                "HoldBackup": ADMIN,
                "ListBackups": READ,
                "ListRepositories": READ,
                "ProbeDirectory": NODES_ONLY,
                "RemoveRepository": ADMIN,
                "ScheduleUpkeep": ADMIN,
                "ShowRepository": READ,
            },
        ),
        Service(
            name="Restores",
            proto="restores",
            build="dwd.features.backup.api.restores:RestoresServicer",
            access={"GetRestore": READ},
        ),
    ),
    jobs=(
        JobSpec("backup.run", CONTENTS, _JOBS),
        JobSpec("backup.restore", ADMINS, _JOBS),
        JobSpec("backup.take_over", ADMINS, _JOBS),
        JobSpec("backup.lock", ADMINS, _JOBS),
        JobSpec("backup.prune", ADMINS, _JOBS),
        JobSpec("backup.verify", CONTENTS, _JOBS),
    ),
    workers=(
        WorkerSpec("dr.schedule", "dwd.features.backup.wiring:workers"),
        WorkerSpec("backup.archive", "dwd.features.backup.wiring:workers", pace=PACE_FULL),
        WorkerSpec("backup.holds", "dwd.features.backup.wiring:workers"),
        WorkerSpec("backup.watch", "dwd.features.backup.wiring:workers"),
        WorkerSpec("backup.verdicts", "dwd.features.backup.wiring:workers"),
        WorkerSpec("restore.sweep", "dwd.features.backup.wiring:workers"),
        WorkerSpec("dr.founding", "dwd.features.backup.wiring:bootstrap_workers", when=_is_ordered),
    ),
    extensions=(
        DOCTOR_CHECKS.add("dwd.features.backup.doctor:CHECKS"),
        CLUSTER_STATUS.add("dwd.features.backup.wiring:add_status"),
        REMOTE_CHECKS.add("dwd.features.backup.wiring:check_remote"),
        KEY_WARNINGS.add("dwd.features.backup.wiring:backup_warning"),
        CONSOLE_PAGES.add("dwd.features.backup.pages:PAGES"),
        ALERT_RULES.add("dwd.features.backup.alerts:SECTIONS"),
    ),
    audited_fields="add add_escrows backup cron escrows location recipients remove repo work",
    audited_arguments="connect depth discard forget fresh hold overwrite prefix_map rpo target",
)
