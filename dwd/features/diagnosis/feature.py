"""Finds problems: `dwctl doctor`, `dwctl top`, traces, logs, refused requests and support bundles."""

from dwd.api.admin.points import EXPLAINERS
from dwd.api.plugins.access import RUNNING, STATUS, Access
from dwd.api.plugins.feature import Feature, Service
from dwd.api.points import CONSOLE_PAGES
from dwd.features.diagnosis.points import DOCTOR_CHECKS
from dwd.net.middleware.request import Effect

FEATURE = Feature(
    name="diagnosis",
    needs=("alerting",),
    start="dwd.features.diagnosis.wiring:start",
    services=(
        Service(
            name="Diagnosis",
            proto="diagnosis",
            build="dwd.features.diagnosis.api.servicer:DiagnosisServicer",
            access={
                "RunChecks": STATUS,
                "GetOverview": STATUS,
                "ShowLinks": STATUS,
                "ListRefusals": STATUS,
                "GetRefusals": Access(nodes=True, without_control=True),
                "FollowFeed": Access(roles=RUNNING, without_control=True, effect=Effect.INSPECT),
                "ReadFeed": Access(nodes=True, without_control=True),
                "GetLinks": Access(nodes=True, without_control=True),
                "GetTraffic": Access(nodes=True, without_control=True),
                "GetPiece": Access(roles=RUNNING, nodes=True, without_control=True),
                "MeasurePart": Access(roles=RUNNING, nodes=True, without_control=True),
                "Ping": Access(nodes=True, without_control=True),
            },
        ),
    ),
    extensions=(
        EXPLAINERS.add("dwd.features.diagnosis.api.why:FINDERS"),
        DOCTOR_CHECKS.add("dwd.features.diagnosis.api.user_checks:CHECKS"),
        CONSOLE_PAGES.add("dwd.features.diagnosis.pages:PAGES"),
    ),
    audited_fields="part",
)
