"""Declares the feature that collects the other features' configuration for `dwctl failover readiness`."""

from dwd.api.plugins.feature import Feature
from dwd.features.diagnosis.points import DOCTOR_CHECKS
from dwd.regions.failover.trials.settings import TRIAL_BUDGET

FEATURE = Feature(
    name="readiness",
    needs=("alerting", "audit", "backup", "compliance"),
    settings=(TRIAL_BUDGET,),
    start="dwd.features.readiness.startup:start",
    extensions=(DOCTOR_CHECKS.add("dwd.features.readiness.doctor:CHECKS"),),
)
