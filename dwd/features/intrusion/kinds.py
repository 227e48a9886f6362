"""Declares the kinds of records that attack detection stores in the control Raft group."""

from __future__ import annotations

from dwd.api.admin.kinds.declaration import Kind
from dwd.meta.core.control.backup_rules import DERIVED, TEMPORARY, Saved

KINDS = (
    Kind(
        name="exemptions",
        title="Exemptions from attack detection",
        records={
            **dict.fromkeys(("security.allowed", "security.allowed-sql"), Saved("exemption from attack detection")),
            "security.familiar": DERIVED,
            "security.lockout": TEMPORARY,
        },
    ),
)
