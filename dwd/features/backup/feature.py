"""Backs buckets up into repositories, archives their changes, and restores them."""

from dwd.api.admin.kinds.declaration import KINDS, Kind
from dwd.api.admin.points import CLUSTER_STATUS, KEY_WARNINGS, REMOTE_CHECKS, RESERVATIONS
from dwd.api.plugins.access import ADMINS, CONTENTS
from dwd.api.plugins.feature import Feature, JobSpec, WorkerSpec, declare_service, has_records
from dwd.api.points import CONSOLE_PAGES
from dwd.features.alerting.points import ALERT_RULES
from dwd.features.backup.core.control_kinds import PAUSED
from dwd.features.backup.settings import VERIFY_BUDGET
from dwd.features.backup.usage import has_restores, needs_notices, needs_sweeping, starts_from_backup
from dwd.features.diagnosis.points import DOCTOR_CHECKS
from dwd.meta.core.control.backup_rules import DERIVED, HISTORY, TEMPORARY, Resumed, Saved
from dwd.runtime.pacing import PACE_FULL

OWN_KINDS = (
    Kind(
        name="backup_repositories",
        title="Backup repositories",
        records={"backup.repo": Saved("repository", Resumed.ON_TAKE_OVER)},
        handler="dwd.features.backup.kind_handlers:RepositoryHandler",
        after=("remotes",),
    ),
    Kind(
        name="backup_policies",
        title="Backup policies",
        records={"backup.policy": Saved("backup policy", Resumed.ON_TAKE_OVER)},
        handler="dwd.features.backup.kind_handlers:BackupPolicyHandler",
        after=("backup_repositories", "buckets", "canaries"),
    ),
    Kind(
        name="schedules",
        records={"schedule": Saved("schedule", Resumed.ON_TAKE_OVER, progress=("due_unix_ms", "last_job", "trouble"))},
    ),
    Kind(
        name="backup_runs",
        records={
            **dict.fromkeys(("backup.run", "backup.gap", "backup.verdict", "backup.restored"), HISTORY),
            **dict.fromkeys(("backup.locked", "backup.archive_end"), DERIVED),
            **dict.fromkeys(("backup.gate", "backup.track", "backup.deleted_key"), TEMPORARY),
        },
    ),
    Kind(
        name="restore_lists",
        records=dict.fromkeys(("restore.list", "restore.list_key", "restore.list_part"), TEMPORARY),
    ),
    Kind(
        name="restores",
        records={
            PAUSED: Saved("paused record"),
            **dict.fromkeys(("restore.attempt", "restore.pending", "restore.incomplete"), TEMPORARY),
            "restore.speed": HISTORY,
        },
    ),
)
_WORKERS = "dwd.features.backup.wiring:workers"
_JOBS = "dwd.features.backup.wiring:job_kinds"

FEATURE = Feature(
    name="backup",
    needs=("alerting",),
    settings=(VERIFY_BUDGET,),
    start="dwd.features.backup.startup:start",
    services=(
        declare_service(
            "Backups",
            "dwd.features.backup.api.backups:BackupsServicer",
            builds={
                **dict.fromkeys(("GetFreeSpace", "ScanForBackup"), "dwd.features.backup.api.peers:PeerServicer"),
                "InspectBackup": "dwd.features.backup.api.inspections:InspectionServicer",
            },
        ),
        declare_service("Repositories", "dwd.features.backup.api.repositories:RepositoriesServicer"),
        declare_service(
            "Restores",
            "dwd.features.backup.api.restores:RestoresServicer",
            builds=dict.fromkeys(
                ("ProbeForRestore", "RestoreSlice"), "dwd.features.backup.api.restore_peers:RestorePeerServicer"
            ),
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
        WorkerSpec("dr.schedule", _WORKERS, when=has_records("schedule")),
        WorkerSpec("backup.archive", _WORKERS, when=has_records("backup.track"), pace=PACE_FULL),
        WorkerSpec("backup.holds", _WORKERS, when=has_records("backup.track", "backup.deleted_key")),
        WorkerSpec("backup.watch", _WORKERS, when=has_records("backup.policy")),
        WorkerSpec("backup.verdicts", _WORKERS, when=has_records("backup.repo")),
        WorkerSpec("restore.sweep", _WORKERS, when=needs_sweeping),
        WorkerSpec("restore.notices", _WORKERS, when=needs_notices),
        WorkerSpec("dr.founding", "dwd.features.backup.wiring:bootstrap_workers", exists=starts_from_backup),
    ),
    extensions=(
        KINDS.add("dwd.features.backup.feature:OWN_KINDS"),
        DOCTOR_CHECKS.add("dwd.features.backup.doctor:CHECKS"),
        CLUSTER_STATUS.add("dwd.features.backup.wiring:add_status", when=has_restores),
        REMOTE_CHECKS.add("dwd.features.backup.wiring:check_remote"),
        RESERVATIONS.add(
            "dwd.features.backup.catalogue.reservations:list_reservations", when=has_records("backup.repo")
        ),
        KEY_WARNINGS.add("dwd.features.backup.wiring:backup_warning"),
        CONSOLE_PAGES.add("dwd.features.backup.pages:PAGES"),
        ALERT_RULES.add("dwd.features.backup.alerts:SECTIONS"),
    ),
    audited_fields="add add_escrows backup bandwidth cron escrows location recipients remove repo work",
    audited_arguments=(
        "bandwidth connect damaged depth discard first forget fresh hold only overwrite pages prefix_map rpo target"
    ),
)
