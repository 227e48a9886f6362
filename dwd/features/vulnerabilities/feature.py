"""Declares the feature that lists each node's software components and scans them for known vulnerabilities."""

from dwd.api.plugins.access import READ_OR_NODE
from dwd.api.plugins.feature import Feature, Service
from dwd.features.alerting.points import ALERT_RULES

FEATURE = Feature(
    name="vulnerabilities",
    needs=("alerting",),
    start="dwd.features.vulnerabilities.startup:start",
    services=(
        Service(
            name="Advisories",
            proto="advisories",
            build="dwd.features.vulnerabilities.wiring:servicer",
            access={"GetInventory": READ_OR_NODE, "ListScans": READ_OR_NODE},
        ),
    ),
    admin_only=("advisories.",),
    extensions=(ALERT_RULES.add("dwd.features.vulnerabilities.alerts:SECTIONS"),),
)
