"""Lists every setting of the cluster. Each is declared in the package that it steers."""

from __future__ import annotations

from dwd.settings.declaration import TIER, AnySetting

_DECLARED: tuple[AnySetting, ...] = (TIER,)
CATALOGUE = {setting.name: setting for setting in sorted(_DECLARED, key=lambda setting: setting.name)}
