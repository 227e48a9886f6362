"""The metrics of compliance. Every node declares them, also while no framework is enabled."""

from dwd.runtime.observability.metrics import Audience, counter, gauge

REFUSED = counter(
    "dwd.compliance.refused",
    "Requests that an enforcer refused, without those of self-tests",
    "{request}",
    labels=("check",),
    needed_by=Audience.OWNERS,
)
VIOLATED = gauge(
    "dwd.compliance.violated",
    "Checks of a framework that are violated, counted in each scope; from control's leader",
    "{check}",
    labels=("framework",),
    needed_by=Audience.ON_CALL,
)
UNREVIEWED = gauge(
    "dwd.compliance.break_glass.unreviewed",
    "Uses of emergency access that nobody has reviewed; from control's leader",
    "{use}",
    labels=(),
    needed_by=Audience.ON_CALL,
)
