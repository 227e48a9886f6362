"""Finds problems: `dwctl doctor`, `dwctl top` and support bundles."""

from dwd.api.plugins.access import RUNNING, STATUS, Access
from dwd.api.plugins.feature import Feature, Service

FEATURE = Feature(
    name="diagnosis",
    needs=("alerting",),
    services=(
        Service(
            name="Diagnosis",
            proto="diagnosis",
            build="dwd.features.diagnosis.api.servicer:DiagnosisServicer",
            access={
                "RunChecks": STATUS,
                "GetOverview": STATUS,
                "ShowLinks": STATUS,
                "GetLinks": Access(nodes=True, without_control=True),
                "GetTraffic": Access(nodes=True, without_control=True),
                "GetPiece": Access(roles=RUNNING, nodes=True, without_control=True),
                "MeasurePart": Access(roles=RUNNING, nodes=True, without_control=True),
                "Ping": Access(nodes=True, without_control=True),
            },
        ),
    ),
    audited_fields="part",
)
