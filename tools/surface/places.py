"""Where the releases define what the surface is read from. No other module of the printer names a module of dwd.

When code moves, put its new place first and keep the former one, which earlier releases need.
"""

from __future__ import annotations

import importlib
from enum import Enum
from typing import Any

PACKAGES = ("dwd", "dwctl")
PUBLIC_PROTOBUF = "dwd.admin."
"""The protobuf packages of the admin API begin so. The others are between nodes."""


class Place(Enum):
    """Each value lists places as `module:name`, the newest first."""

    DWD = ("dwd.node.cli:app",)
    DWCTL = ("dwctl.main:command_tree", "dwctl.main:app")
    ADD_SHARED_FLAGS = ("dwctl.cmdline.tree:build_command_tree", "dwctl.cmdline.tree:built")
    EXITS = ("dwd.base.exits:Exit",)
    EXIT_OF_ERROR = ("dwd.base.exits:exit_code",)
    BASE_ERROR = ("dwd.base.errors:DwError",)
    NODE_SETTINGS = ("dwd.config.settings:Settings",)
    RENAMINGS = ("dwd.upgrade.offline.catalogue:OFFLINE",)
    CLUSTER_SETTINGS = ("dwd.api.plugins.registry:CATALOGUE", "dwd.admin.settings.catalogue:CATALOGUE")
    S3_OPERATIONS = ("dwd.gateway.core.routing:Operation",)
    REST_OPERATION = ("dwd.rest.core.operations:Operation",)
    PROBES = ("dwd.api.rest.probes:build_probe_endpoints", "dwd.rest.probes:probes")
    REGION_PROBES = ("dwd.rest.probes:region_probes",)
    INSTRUMENTS = ("dwd.observability.metrics:instruments",)
    PROMETHEUS_NAME = ("dwd.observability.naming:prometheus_name",)
    STANDARD_METRICS = ("dwd.runtime.process_metrics:_standard_metrics",)
    FIRST_SCRAPE = ("dwd.observability.export:render_metrics",)
    ALERTS = ("dwd.features.alerting.rules.table:all_rules", "dwd.alerting.rules.table:RULES")
    SQL_TABLES = ("dwd.features.sql.tables.system_tables:all_tables", "dwd.sql.core.tables:TABLES")

    def get(self) -> Any:
        """Returns what is defined there, or None in a release that lacks it."""
        imported("dwd.node.features")  # it registers what the features declare
        for place in self.value:
            module, _, name = place.partition(":")
            if (found := getattr(imported(module), name, None)) is not None:
                return found
        return None


def imported(module: str) -> Any:
    """Returns None if there is no such module. Raises if the module is there and cannot be imported."""
    try:
        return importlib.import_module(module)
    except ModuleNotFoundError as error:
        if not f"{module}.".startswith(f"{error.name}."):
            raise
        return None
