"""Declares the feature that lists each node's software components and scans them for known vulnerabilities."""

from dwd.api.plugins.feature import Feature, declare_service
from dwd.features.alerting.points import ALERT_RULES

FEATURE = Feature(
    name="vulnerabilities",
    needs=("alerting",),
    start="dwd.features.vulnerabilities.startup:start",
    services=(declare_service("Advisories", "dwd.features.vulnerabilities.wiring:servicer"),),
    admin_only=("advisories.",),
    extensions=(ALERT_RULES.add("dwd.features.vulnerabilities.alerts:SECTIONS"),),
)
