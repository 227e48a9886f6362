"""Finds problems: `dwctl doctor`, `dwctl top`, traces, logs, refused requests and support bundles."""

from typing import TYPE_CHECKING

from dwd.api.admin.points import EXPLAINERS
from dwd.api.plugins.feature import Feature, declare_service
from dwd.api.points import CONSOLE_PAGES
from dwd.base.errors import DwError
from dwd.features.diagnosis.points import DOCTOR_CHECKS

if TYPE_CHECKING:
    from dwd.features.context import FeatureContext


def start(context: FeatureContext) -> None:
    """Tells this node's refusal log which access keys exist."""

    def key_exists(access_key: str) -> bool:
        try:
            return context.meta.view.access_key(access_key).key is not None
        except DwError:
            return False

    context.middleware.refusals.key_exists = key_exists


FEATURE = Feature(
    name="diagnosis",
    needs=("alerting",),
    start="dwd.features.diagnosis.feature:start",
    services=(declare_service("Diagnosis", "dwd.features.diagnosis.api.servicer:DiagnosisServicer"),),
    extensions=(
        EXPLAINERS.add("dwd.features.diagnosis.api.why:FINDERS"),
        DOCTOR_CHECKS.add("dwd.features.diagnosis.api.user_checks:CHECKS"),
        CONSOLE_PAGES.add("dwd.features.diagnosis.pages:PAGES"),
    ),
    audited_fields="part",
)
