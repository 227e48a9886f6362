"""Defines the extension points through which other features add checks and facts to `dwctl doctor`."""

from typing import TYPE_CHECKING

from dwd.api.plugins.feature import ExtensionPoint

if TYPE_CHECKING:
    from collections.abc import Callable

    from dwd.features.context import FeatureContext
    from dwd.features.diagnosis.core.check import FeatureChecks
    from dwd.features.diagnosis.core.machine import Machine

DOCTOR_CHECKS: ExtensionPoint[FeatureChecks] = ExtensionPoint()
MACHINE_FACTS: ExtensionPoint[Callable[[FeatureContext, Machine], Machine]] = ExtensionPoint()
"""Functions that add facts to a node's report about itself."""
