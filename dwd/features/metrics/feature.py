"""Keeps a history of each node's metrics, and answers queries across the nodes."""

from dwd.api.plugins.feature import Feature, declare_service
from dwd.features.sql.points import SQL_TABLES

FEATURE = Feature(
    name="metrics",
    start="dwd.features.metrics.wiring:cluster_history",
    services=(declare_service("Metrics", "dwd.features.metrics.wiring:servicer"),),
    extensions=(SQL_TABLES.add("dwd.features.metrics.sql_table:TABLE"),),
)
