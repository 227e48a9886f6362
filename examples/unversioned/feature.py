"""Declares the feature. The node imports the other modules when it needs them."""

from dwd.api.plugins.feature import Feature, WorkerSpec, declare_service
from dwd.features.alerting.points import ALERT_RULES

CODE = "examples.unversioned.service"
FEATURE = Feature(
    name="unversioned",
    needs=("alerting",),
    services=(declare_service("Unversioned", f"{CODE}:counter"),),
    workers=(WorkerSpec("unversioned.count", f"{CODE}:workers"),),
    extensions=(ALERT_RULES.add("examples.unversioned.alerts:SECTIONS"),),
)
