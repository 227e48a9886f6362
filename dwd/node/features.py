"""Lists the features (plugins) of a node. They start in this order, and their request checks run in this order."""

from dwd.api.plugins.registry import register
from dwd.features.alerting.feature import FEATURE as ALERTING
from dwd.features.apply.feature import FEATURE as APPLY
from dwd.features.approvals.feature import FEATURE as APPROVALS
from dwd.features.audit.feature import FEATURE as AUDIT
from dwd.features.backup.feature import FEATURE as BACKUP
from dwd.features.compliance.feature import FEATURE as COMPLIANCE
from dwd.features.diagnosis.feature import FEATURE as DIAGNOSIS
from dwd.features.drills.feature import FEATURE as DRILLS
from dwd.features.intrusion.feature import FEATURE as INTRUSION
from dwd.features.ldap.feature import FEATURE as LDAP
from dwd.features.metrics.feature import FEATURE as METRICS
from dwd.features.readiness.feature import FEATURE as READINESS
from dwd.features.runbooks.feature import FEATURE as RUNBOOKS
from dwd.features.slo.feature import FEATURE as SLO
from dwd.features.sql.feature import FEATURE as SQL
from dwd.features.trash.feature import FEATURE as TRASH
from dwd.features.undo.feature import FEATURE as UNDO
from dwd.features.upgrade.feature import FEATURE as UPGRADE
from dwd.features.usage.feature import FEATURE as USAGE
from dwd.features.vulnerabilities.feature import FEATURE as VULNERABILITIES
from dwd.node.built_in import BUILT_IN

FEATURES = (
    METRICS,
    ALERTING,
    AUDIT,
    INTRUSION,
    VULNERABILITIES,
    SLO,
    BACKUP,
    TRASH,
    USAGE,
    UNDO,
    DRILLS,
    RUNBOOKS,
    UPGRADE,
    DIAGNOSIS,
    COMPLIANCE,
    SQL,
    LDAP,
    APPLY,
    READINESS,
    APPROVALS,
)

register(BUILT_IN, *FEATURES)
