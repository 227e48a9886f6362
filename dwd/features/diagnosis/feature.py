"""Finds problems: `dwctl doctor`, `dwctl top`, traces, logs, refused requests and support bundles."""

from dwd.api.admin.points import EXPLAINERS
from dwd.api.plugins.feature import Feature, declare_service
from dwd.api.points import CONSOLE_PAGES
from dwd.features.diagnosis.points import DOCTOR_CHECKS

FEATURE = Feature(
    name="diagnosis",
    needs=("alerting",),
    start="dwd.features.diagnosis.wiring:start",
    services=(declare_service("Diagnosis", "dwd.features.diagnosis.api.servicer:DiagnosisServicer"),),
    extensions=(
        EXPLAINERS.add("dwd.features.diagnosis.api.why:FINDERS"),
        DOCTOR_CHECKS.add("dwd.features.diagnosis.api.user_checks:CHECKS"),
        CONSOLE_PAGES.add("dwd.features.diagnosis.pages:PAGES"),
    ),
    audited_fields="part",
)
