"""Keeps constants of release 1.1 importable, such as the tables of settings, alert rules and admin methods.

Their values are now collected from the features' declarations. See `dwd.base.former_paths`.
"""

from __future__ import annotations

import dwd.node.features  # noqa: F401 - it registers the features, without which the tables are empty
from dwd.api.console.pages.table import all_pages
from dwd.api.plugins import registry
from dwd.api.points import GUARDED_BUCKETS
from dwd.features.alerting.rules.table import all_rules, rule_sections
from dwd.features.diagnosis.core.doctor import all_checks
from dwd.features.diagnosis.points import DOCTOR_CHECKS
from dwd.features.sql.tables.system_tables import all_tables, operator_tables

CATALOGUE = registry.CATALOGUE
PORTABLE = frozenset(name for name, setting in CATALOGUE.items() if setting.portable)
METHODS = registry.METHODS
require_method = registry.require_may_call
SECTIONS = rule_sections()
RULES = all_rules()
PAGES = all_pages()
CHECKS = tuple(all_checks(DOCTOR_CHECKS.load_all()))
GUARDED = tuple(GUARDED_BUCKETS.load_all())
TABLES = all_tables()
NARROWING = {table.name: table.pushed_down for table in TABLES if table.pushed_down}
OF_TABLES = {name: table.method for name, table in operator_tables().items()}
