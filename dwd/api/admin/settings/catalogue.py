"""Lists the built-in cluster settings. Each is declared in the package whose behavior it controls."""

from dwd.base.settings.cluster_name import CLUSTER_NAME
from dwd.base.settings.declaration import TIER, AnySetting
from dwd.blocks.devices.core.scrub_schedule import PERIOD_DAYS, WINDOW, YEARLY_BUDGET
from dwd.blocks.healing.core.heal_settings import DEADLINE, EXPOSURE_MINUTES, PACE
from dwd.blocks.placement.goals import GOAL
from dwd.blocks.placement.one_node_writes import ONE_NODE_WRITES
from dwd.blocks.placement.settings import AUTO_CONVERT, AUTOMATIC_LAYOUT, CLASS_PLACES, DEFAULT_PROFILE
from dwd.cluster.sharding.core.rules import SETTINGS as SHARD_SETTINGS
from dwd.cluster.survival.core.dead import AUTOPILOT, GRACE
from dwd.meta.settings import VERSION_MAX
from dwd.meta.trash.settings import TRASH_PERIOD
from dwd.objects.lifecycle.core.days import DAY
from dwd.objects.settings import (
    CLASSIC_BUCKETS,
    DEFAULT_COMPRESSION,
    DEFAULT_ENCRYPTION,
    MINIO_COMPATIBLE,
    OUTBOX_BYTES_MAX,
)
from dwd.regions.replication.schedule import BANDWIDTH
from dwd.regions.settings import DELETED_KEYS_MAX, FALLBACK_ENDPOINTS, LEAVE_GRACE, WHEN_CUT_OFF

BUILT_IN_SETTINGS: tuple[AnySetting, ...] = (
    AUTO_CONVERT,
    AUTOMATIC_LAYOUT,
    AUTOPILOT,
    BANDWIDTH,
    *CLASS_PLACES.values(),
    CLASSIC_BUCKETS,
    CLUSTER_NAME,
    DAY,
    DEADLINE,
    DEFAULT_COMPRESSION,
    DEFAULT_ENCRYPTION,
    DEFAULT_PROFILE,
    EXPOSURE_MINUTES,
    GOAL,
    GRACE,
    MINIO_COMPATIBLE,
    ONE_NODE_WRITES,
    OUTBOX_BYTES_MAX,
    PACE,
    PERIOD_DAYS,
    WINDOW,
    YEARLY_BUDGET,
    *SHARD_SETTINGS,
    TIER,
    TRASH_PERIOD,
    VERSION_MAX,
    DELETED_KEYS_MAX,
    FALLBACK_ENDPOINTS,
    LEAVE_GRACE,
    WHEN_CUT_OFF,
)
