"""Lists every setting of the cluster. Each is declared in the package that it steers."""

from __future__ import annotations

from dwd.settings.declaration import TIER, AnySetting
from dwd.sharding.core.rules import SETTINGS as SHARD_SETTINGS

_DECLARED: tuple[AnySetting, ...] = (
    TIER,
    *SHARD_SETTINGS,
)
CATALOGUE = {setting.name: setting for setting in sorted(_DECLARED, key=lambda setting: setting.name)}
