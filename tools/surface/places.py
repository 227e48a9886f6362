"""Where the code defines what the surface is read from. No other module of the printer names a module of dwd."""

import importlib
import pkgutil
from enum import Enum
from typing import Any

PACKAGES = ("dwd", "dwctl")
PUBLIC_PROTOBUF = "dwd.admin."
"""The protobuf packages of the admin API begin so. The others are between nodes."""


class Place(Enum):
    """Each value is a place, as `module:name`."""

    DWD = "dwd.node.cli:app"
    DWCTL = "dwctl.main:command_tree"
    ADD_SHARED_FLAGS = "dwctl.cmdline.tree:build_command_tree"
    EXITS = "dwd.base.exits:Exit"
    EXIT_OF_ERROR = "dwd.base.exits:exit_code"
    BASE_ERROR = "dwd.base.errors:DwError"
    NODE_SETTINGS = "dwd.node.config.settings:Settings"
    RENAMINGS = "dwd.node.config.former_names:RENAMED"
    CLUSTER_SETTINGS = "dwd.api.plugins.registry:CATALOGUE"
    S3_OPERATIONS = "dwd.api.s3.core.routing:Operation"
    REST_OPERATION = "dwd.api.rest.core.operations:Operation"
    PROBES = "dwd.api.rest.probes:build_probe_endpoints"
    REGION_PROBES = "dwd.api.rest.probes:region_probes"
    INSTRUMENTS = "dwd.runtime.observability.metrics:instruments"
    PROMETHEUS_NAME = "dwd.runtime.observability.prometheus_names:prometheus_name"
    STANDARD_METRICS = "dwd.runtime.process_metrics:_standard_metrics"
    ALERTS = "dwd.features.alerting.rules.table:all_rules"
    SQL_TABLES = "dwd.features.sql.tables.system_tables:all_tables"

    def get(self) -> Any:
        """Returns what is defined there."""
        importlib.import_module("dwd.node.features")  # it registers what the features declare
        return pkgutil.resolve_name(self.value)
