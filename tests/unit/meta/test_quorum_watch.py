"""A node that stops gives its requests up only when control has no quorum."""

from unittest.mock import AsyncMock

import pytest

from dwd.base.errors import Busy, Unavailable
from dwd.meta import quorum_watch
from tests.support.fakes.manual_clock import ManualClock


async def test_watch_goes_on_when_control_is_only_busy(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(quorum_watch, "AGAIN_SECONDS", 0)
    meta = AsyncMock()
    meta.read.side_effect = [Busy("raft.reads_full", "too many reads"), None, Unavailable("meta.no_leader", "nobody")]
    await quorum_watch.wait_for_quorum_loss(meta, ManualClock())
    assert meta.read.await_count == 3
