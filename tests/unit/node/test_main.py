"""What surrounds a daemon in its process."""

from __future__ import annotations

import gc
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from dwd.config.settings import Settings
from dwd.node import main
from dwd.node.interpreter import GC_THRESHOLDS
from dwd.node.ports import Ports


@pytest.fixture
def collector() -> Iterator[None]:
    """Leaves the garbage collector of this process as it was."""
    thresholds = gc.get_threshold()
    yield
    gc.unfreeze()
    gc.set_threshold(*thresholds)
    gc.enable()


class BriefDaemon:
    """Is told to stop as soon as it has started."""

    failure = None

    def __init__(self, _settings: Settings, *, on_stop: Callable[[], None], **_others: Any) -> None:
        self._on_stop = on_stop

    async def start(self) -> None:
        assert gc.isenabled()
        self._on_stop()

    async def stop(self) -> None:
        """Nothing runs."""

    def listening(self) -> dict[str, str]:
        return {}


async def test_garbage_is_collected_in_a_daemon_although_its_imports_went_without(
    collector: None, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(main, "Daemon", BriefDaemon)
    gc.disable()
    assert await main._serve(Settings(), Ports()) == 0
    assert gc.isenabled()


def test_collections_are_short_while_thousands_of_connections_are_opened(collector: None) -> None:
    looked_through: list[int] = []

    def note(phase: str, facts: dict[str, int]) -> None:
        if phase == "start" and facts["generation"] < 2:
            looked_through.append(sum(len(gc.get_objects(each)) for each in range(facts["generation"] + 1)))

    gc.collect()
    gc.freeze()
    gc.set_threshold(*GC_THRESHOLDS)
    gc.enable()
    gc.callbacks.append(note)
    try:
        held: list[list[int]] = [[] for _ in range(500_000)]
    finally:
        gc.callbacks.remove(note)
    assert len(held) == 500_000
    assert 0 < max(looked_through) < 30_000
