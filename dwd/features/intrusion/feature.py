"""Detects attacks on the listeners, and throttles or locks out their sources."""

from dwd.api.admin.kinds.declaration import KINDS, Kind
from dwd.api.plugins.feature import Feature, declare_service
from dwd.features.intrusion.core.settings import SETTINGS
from dwd.meta.core.control.backup_rules import DERIVED, TEMPORARY, Saved

OWN_KINDS = (
    Kind(
        name="exemptions",
        title="Exemptions from attack detection",
        records={
            **dict.fromkeys(("security.allowed", "security.allowed-sql"), Saved("exemption from attack detection")),
            "security.familiar": DERIVED,
            "security.lockout": TEMPORARY,
        },
    ),
)

FEATURE = Feature(
    name="intrusion",
    needs=("audit",),
    start="dwd.features.intrusion.wiring:intrusion_worker",
    services=(declare_service("Monitor", "dwd.features.intrusion.api:MonitorServicer"),),
    settings=SETTINGS,
    admin_only=("security.",),
    audited_fields="address comment credential detector detectors target",
    extensions=(KINDS.add("dwd.features.intrusion.feature:OWN_KINDS"),),
)
