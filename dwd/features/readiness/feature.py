"""Declares the feature that collects the other features' configuration for `dwctl failover readiness`."""

from dwd.api.plugins.feature import Feature
from dwd.features.diagnosis.points import DOCTOR_CHECKS

FEATURE = Feature(
    name="readiness",
    needs=("alerting", "audit", "backup", "compliance"),
    start="dwd.features.readiness.startup:start",
    extensions=(DOCTOR_CHECKS.add("dwd.features.readiness.doctor:CHECKS"),),
)
