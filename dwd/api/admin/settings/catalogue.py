"""Lists every setting of the cluster. Each is declared in the package that it steers."""

from __future__ import annotations

from dwd.base.settings.declaration import TIER, AnySetting
from dwd.base.settings.frameworks import ENABLED
from dwd.blocks.devices.core.scrub_schedule import PERIOD_DAYS
from dwd.blocks.healing.core.heal_settings import EXPOSURE_MINUTES, PACE
from dwd.blocks.placement.goals import GOAL
from dwd.blocks.placement.settings import AUTOMATIC_LAYOUT, CLASS_PLACES, DEFAULT_PROFILE
from dwd.cluster.sharding.core.rules import SETTINGS as SHARD_SETTINGS
from dwd.cluster.survival.core.dead import AUTOPILOT, GRACE
from dwd.features.audit.recording.hook.levels import OBJECTS as AUDIT_OBJECTS
from dwd.features.audit.recording.quota import QUOTA as AUDIT_QUOTA
from dwd.features.audit.retention.settings import SETTINGS as CUSTODY_SETTINGS
from dwd.features.compliance.classification.core.class_settings import ALLOWED_NUMBERS, DETECT_PERCENT
from dwd.features.compliance.enforcement.settings import LOGOFF
from dwd.features.compliance.reports.settings import INCIDENT_SILENCE, REVIEW_INTERVAL
from dwd.features.intrusion.core.settings import SETTINGS as MONITOR_SETTINGS
from dwd.features.slo.core.slo_settings import HOLD_RISKY_WORK, TIME_ZONE
from dwd.features.sql.service.settings import SETTINGS as SQL_SETTINGS
from dwd.meta.workers.version import VERSION_MAX
from dwd.objects.lifecycle.core.days import DAY
from dwd.objects.notifications.outbox_worker import OUTBOX_BYTES_MAX
from dwd.objects.settings import CLASSIC_BUCKETS, DEFAULT_COMPRESSION, DEFAULT_ENCRYPTION
from dwd.regions.failover.isolation import WHEN_CUT_OFF
from dwd.regions.replication.schedule import BANDWIDTH
from dwd.regions.strong.unused_votes import DELETED_KEYS_MAX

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
