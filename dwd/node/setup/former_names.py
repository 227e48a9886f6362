"""Keeps names from release 1.2 importable. They describe which tables and records a backup saves.

Their values are collected from the declarations of the features.
"""

import dwd.node.features  # noqa: F401 - it registers the kinds
from dwd.features.backup import saved_kinds

TABLES = saved_kinds.collect_table_rules()
RECORDS = saved_kinds.collect_record_rules()
SAVED_RECORDS = saved_kinds.collect_saved_kinds()
saved_kind, to_do = saved_kinds.find_backup_rule, saved_kinds.describe_manual_step
