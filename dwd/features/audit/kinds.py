"""Declares the kinds of records that the audit feature stores in the control Raft group.

Each declaration says how backups treat the records, and whether a configuration file can manage them.
"""

from __future__ import annotations

from dwd.api.admin.kinds.declaration import Kind
from dwd.meta.core.control.backup_rules import DERIVED, LeftOut, Resumed, Saved

_OWN_LOG = LeftOut("A new cluster starts its own audit log, with its own key.")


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
            "audit.compared_level": DERIVED,
            **dict.fromkeys(("trail-key", "trail-group", "audit.foreign_root"), _OWN_LOG),
        },
    ),
)
