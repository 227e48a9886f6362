"""Declares the kinds of records that backups and restores store in the control Raft group.

Each declaration also says whether a backup saves those records.
"""

from __future__ import annotations

from dwd.api.admin.kinds.declaration import Kind
from dwd.features.backup.core.control_kinds import PAUSED
from dwd.meta.core.control.backup_rules import DERIVED, HISTORY, TEMPORARY, Resumed, Saved

KINDS = (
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
