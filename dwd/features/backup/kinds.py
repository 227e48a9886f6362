"""Declares the kinds of records that backups and restores store in the control Raft group.

Each declaration also says whether a backup saves those records.
"""

from __future__ import annotations

import json

from dwd.api.admin.kinds.declaration import Kind, RollbackCheck, StoredState
from dwd.base import gates
from dwd.features.backup.core.control_kinds import PAUSED
from dwd.meta.core.control.backup_rules import DERIVED, HISTORY, TEMPORARY, Resumed, Saved

_CURSORS = "backup.track/"


async def _list_policies_with_control_changes(state: StoredState) -> list[str]:
    view = state.meta.view
    cursors = filter(None, map(view.find_record, view.list_record_paths(_CURSORS)))
    return [row.path.removeprefix(_CURSORS) for row in cursors if json.loads(row.body).get("has_control_changes")]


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
        rollback_checks=(
            RollbackCheck(
                version=gates.CONTROL_CHANGES,
                when="a continuous backup of many users or buckets",
                find=_list_policies_with_control_changes,
                message=(
                    "earlier releases restore the backups of {}, but not every time between them that is already "
                    "archived, and report files of that archive as missing"
                ),
                only_warns=True,
            ),
        ),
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
