"""Where other features add checks to `dwctl doctor`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dwd.api.plugins.feature import ExtensionPoint

if TYPE_CHECKING:
    from dwd.features.diagnosis.core.check import FeatureChecks

DOCTOR_CHECKS: ExtensionPoint[FeatureChecks] = ExtensionPoint()
