"""Keeps a history of each node's metrics, and answers queries across the nodes."""

from dwd.api.plugins.access import STATUS, Access
from dwd.api.plugins.feature import Feature, Service
from dwd.features.sql.points import SQL_TABLES

FEATURE = Feature(
    name="metrics",
    start="dwd.features.metrics.wiring:cluster_history",
    services=(
        Service(
            name="Metrics",
            proto="metrics",
            build="dwd.features.metrics.wiring:servicer",
            access={
                "ListMetrics": STATUS,
                "QueryMetrics": STATUS,
                "TellMetrics": Access(nodes=True, without_control=True),
            },
        ),
    ),
    extensions=(SQL_TABLES.add("dwd.features.metrics.sql_table:TABLE"),),
)
