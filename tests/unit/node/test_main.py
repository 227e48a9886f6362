"""What surrounds a daemon in its process."""

import gc
from collections.abc import Iterator

import pytest

from dwd.node.interpreter import GC_THRESHOLDS


@pytest.fixture
def collector() -> Iterator[None]:
    """Leaves the garbage collector of this process running as it was. What is frozen stays so."""
    thresholds = gc.get_threshold()
    yield
    gc.set_threshold(*thresholds)
    gc.enable()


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
