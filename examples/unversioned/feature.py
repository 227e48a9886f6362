"""Declares the feature. The node imports the other modules when it needs them."""

from dwd.api.plugins.access import READ
from dwd.api.plugins.feature import Feature, Service, WorkerSpec
from dwd.features.alerting.points import ALERT_RULES

CODE = "examples.unversioned.service"
FEATURE = Feature(
    name="unversioned",
    needs=("alerting",),
    services=(Service(name="Unversioned", proto="unversioned", build=f"{CODE}:counter", access={"Count": READ}),),
    workers=(WorkerSpec("unversioned.count", f"{CODE}:workers"),),
    extensions=(ALERT_RULES.add("examples.unversioned.alerts:SECTIONS"),),
)
