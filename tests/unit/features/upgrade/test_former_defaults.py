"""A cluster keeps the defaults of the last series that it ran, even without finalizing it."""

from __future__ import annotations

import pytest

from dwd.base.releases import THIS
from dwd.features.upgrade.core.values import Method, Phase, Upgrade, UpgradeSpec, choose_defaults_version


@pytest.mark.parametrize(
    ("target", "phase", "version"),
    [
        ("1.2.0", Phase.UPGRADED, 19),
        ("1.2.0", Phase.FINALIZING, 19),
        ("1.2.0", Phase.STOPPED, 18),
        ("1.2.0", Phase.ROLLED_BACK, 18),
        (str(THIS), Phase.FINALIZING, 18),
    ],
)
def test_only_a_complete_upgrade_to_an_earlier_series_counts(target: str, phase: Phase, version: int) -> None:
    upgrade = Upgrade(number=1, order=UpgradeSpec(target=target, method=Method.HOOK), source="1.1.0", phase=phase)
    assert choose_defaults_version(upgrade, 18) == version
