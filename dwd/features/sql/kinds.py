"""Declares the kinds of records that the SQL feature stores in the control Raft group: views and daily usage."""

from __future__ import annotations

from dwd.api.admin.kinds.declaration import Kind
from dwd.meta.core.control.backup_rules import HISTORY, Saved

KINDS = (
    Kind(name="sql_views", title="SQL views", records={"sql.view": Saved("SQL view")}),
    Kind(name="sql_usage", title="Use of SQL allowances", records={"sql.usage": HISTORY}),
)
