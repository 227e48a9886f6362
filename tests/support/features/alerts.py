"""A fixture that evaluates alert rules."""

from collections.abc import AsyncIterator
from contextlib import closing
from pathlib import Path

import pytest

from tests.support.fakes.alert_bench import Bench


@pytest.fixture
async def alerts(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Bench]:
    """Name it before the fixtures whose parts feed gauges."""
    bench = Bench(tmp_path, monkeypatch)
    with closing(bench.archive):
        await bench.local.begin()
        yield bench
