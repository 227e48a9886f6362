"""Lists every setting of the cluster. Each is declared in the package that it steers."""

from __future__ import annotations

from dwd.attestation.settings import INCIDENT_SILENCE, REVIEW_INTERVAL
from dwd.audit.quota import QUOTA as AUDIT_QUOTA
from dwd.audit.witness.levels import OBJECTS as AUDIT_OBJECTS
from dwd.classification.core.class_settings import ALLOWED_NUMBERS, DETECT_PERCENT
from dwd.compliance.settings import LOGOFF
from dwd.custody.settings import SETTINGS as CUSTODY_SETTINGS
from dwd.devices.core.scrubbing import PERIOD_DAYS
from dwd.failover.isolation import WHEN_CUT_OFF
from dwd.geo.schedule import BANDWIDTH
from dwd.healing.core.heal_settings import EXPOSURE_MINUTES, PACE
from dwd.lifecycle.core.days import DAY
from dwd.meta.workers.version import VERSION_MAX
from dwd.monitor.core.settings import SETTINGS as MONITOR_SETTINGS
from dwd.notifying.outbox_worker import OUTBOX_BYTES_MAX
from dwd.objects.settings import CLASSIC_BUCKETS, DEFAULT_COMPRESSION, DEFAULT_ENCRYPTION
from dwd.placement.goals import GOAL
from dwd.placement.settings import AUTOMATIC_LAYOUT, CLASS_PLACES, DEFAULT_PROFILE
from dwd.settings.declaration import TIER, AnySetting
from dwd.settings.frameworks import ENABLED
from dwd.sharding.core.rules import SETTINGS as SHARD_SETTINGS
from dwd.slo.core.slo_settings import HOLD_RISKY_WORK, TIME_ZONE
from dwd.sql.service.settings import SETTINGS as SQL_SETTINGS
from dwd.strong.unused_votes import DELETED_KEYS_MAX
from dwd.survival.core.dead import AUTOPILOT, GRACE

_DECLARED: tuple[AnySetting, ...] = (
    AUDIT_OBJECTS,
    AUDIT_QUOTA,
    ALLOWED_NUMBERS,
    AUTOMATIC_LAYOUT,
    AUTOPILOT,
    BANDWIDTH,
    *CLASS_PLACES.values(),
    CLASSIC_BUCKETS,
    *CUSTODY_SETTINGS,
    DAY,
    DEFAULT_COMPRESSION,
    DEFAULT_ENCRYPTION,
    DEFAULT_PROFILE,
    DETECT_PERCENT,
    *ENABLED.values(),
    EXPOSURE_MINUTES,
    GOAL,
    GRACE,
    HOLD_RISKY_WORK,
    LOGOFF,
    *MONITOR_SETTINGS,
    INCIDENT_SILENCE,
    OUTBOX_BYTES_MAX,
    PACE,
    PERIOD_DAYS,
    REVIEW_INTERVAL,
    *SHARD_SETTINGS,
    *SQL_SETTINGS,
    TIER,
    TIME_ZONE,
    VERSION_MAX,
    DELETED_KEYS_MAX,
    WHEN_CUT_OFF,
)
CATALOGUE = {setting.name: setting for setting in sorted(_DECLARED, key=lambda setting: setting.name)}
PORTABLE = frozenset(name for name, setting in CATALOGUE.items() if setting.portable)
