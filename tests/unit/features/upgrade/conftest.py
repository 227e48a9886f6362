import pytest

from dwd.base.releases import SERIES
from dwd.features.upgrade.core import values


@pytest.fixture(autouse=True)
def early_releases(monkeypatch: pytest.MonkeyPatch) -> None:
    """These tests upgrade between made-up releases from 1.0 on, so the oldest that is served must be 1.0."""
    monkeypatch.setattr(values, "OLDEST_SERVED_SERIES", SERIES[0])
