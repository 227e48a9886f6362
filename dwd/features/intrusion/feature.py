"""Detects attacks on the listeners, and throttles or locks out their sources."""

from dwd.api.admin.kinds.declaration import KINDS
from dwd.api.plugins.access import ADMIN, EVERYBODY, NODES_ONLY, STATUS, Access
from dwd.api.plugins.feature import Feature, Service
from dwd.features.intrusion.core.settings import SETTINGS
from dwd.net.middleware.request import Effect

FEATURE = Feature(
    name="intrusion",
    needs=("audit",),
    start="dwd.features.intrusion.wiring:intrusion_worker",
    services=(
        Service(
            name="Monitor",
            proto="monitor",
            build="dwd.features.intrusion.api:MonitorServicer",
            access={
                "GetSecurityStatus": STATUS,
                "ListSecurityEvents": Access(roles=EVERYBODY, effect=Effect.INSPECT),
                "ListLockouts": STATUS,
                "Unlock": ADMIN,
                "ListAllowances": STATUS,
                "AddAllowance": ADMIN,
                "RemoveAllowance": ADMIN,
                "ReportRequests": NODES_ONLY,
                "TellFailing": NODES_ONLY,
            },
        ),
    ),
    settings=SETTINGS,
    admin_only=("security.",),
    audited_fields="address comment credential detector detectors target",
    extensions=(KINDS.add("dwd.features.intrusion.kinds:KINDS"),),
)
