from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from tests.support.fakes.history_node import HistoryNode


@pytest.fixture
async def node(tmp_path: Path) -> AsyncIterator[HistoryNode]:
    made = HistoryNode(tmp_path / "metrics.sqlite")
    await made.local.begin()
    yield made
    made.archive.close()
