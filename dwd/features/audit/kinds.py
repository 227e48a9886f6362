"""Declares the kinds of records that the audit feature stores in the control Raft group.

Each declaration says how backups treat the records, and whether a configuration file can manage them.
"""

from __future__ import annotations

from dwd.api.admin.kinds.declaration import Kind, RollbackCheck, StoredState
from dwd.features.audit.recording.bootstrap import KEY_KIND, BootstrapState
from dwd.features.audit.retention.archive import VAULT_KIND, ArchiveState
from dwd.meta.core.audit.commands import RENEWAL_VERSION
from dwd.meta.core.control.backup_rules import DERIVED, LeftOut, Resumed, Saved
from dwd.meta.records import Records

_OWN_LOG = LeftOut("A new cluster starts its own audit log, with its own key.")


async def _list_downgrade_blockers(state: StoredState) -> list[str]:
    keys = Records(KEY_KIND, BootstrapState, meta=state.meta, clock=state.clock).each()
    archives = Records(VAULT_KIND, ArchiveState, meta=state.meta, clock=state.clock).each()
    rotated = ["the audit log has a rotated key" async for key in keys if key.value.former]
    return rotated + [
        "the audit log archive has a new directory after a recovery or restart"
        async for archive in archives
        if archive.value.branches
    ]


KINDS = (
    Kind(
        name="siem_sinks",
        title="SIEM sinks",
        records={"siem.sink": Saved("SIEM sink", Resumed.ON_CONNECT, progress=("cursor",))},
        handler="dwd.features.audit.kind_handlers:SinkHandler",
    ),
    Kind(
        name="audit_log",
        title="Audit log and anchors",
        records={
            "audit.anchor": LeftOut(
                "An anchor stores the roots of the lost cluster's audit log.",
                "add anchors for the new audit log: `dwctl audit anchor add`",
            ),
            "audit.vault": LeftOut(
                _OWN_LOG.reason,
                "a new audit log was started: the old segments are in the bucket dwd-audit-*; renew any hold on it",
            ),
            "audit.shortage": DERIVED,
            **dict.fromkeys(("trail-key", "trail-group", "audit.foreign_root"), _OWN_LOG),
        },
        rollback_checks=(
            RollbackCheck(
                version=RENEWAL_VERSION,
                when="a rotated key or a restart",
                find=_list_downgrade_blockers,
                message="{}, which earlier releases cannot read",
                hint="stay on this release, or restore a backup from before the upgrade into a new cluster",
            ),
        ),
    ),
)
