"""Declares the compliance metrics. Every node has them, even while no compliance framework is enabled."""

from dwd.runtime.observability.metrics import Audience, counter, gauge

REFUSED = counter(
    "dwd.compliance.refused",
    "Requests rejected by compliance enforcement, excluding self-tests",
    "{request}",
    labels=("check",),
    needed_by=Audience.OWNERS,
)
VIOLATED = gauge(
    "dwd.compliance.violated",
    "Violated checks of a framework, counted per scope; reported by the control group leader",
    "{check}",
    labels=("framework",),
    needed_by=Audience.ON_CALL,
)
UNREVIEWED = gauge(
    "dwd.compliance.break_glass.unreviewed",
    "Unreviewed uses of emergency access; reported by the control group leader",
    "{use}",
    labels=(),
    needed_by=Audience.ON_CALL,
)
