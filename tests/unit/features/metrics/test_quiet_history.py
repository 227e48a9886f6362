"""The history skips work and writes while nothing changes, and gives the same answers."""

import random  # noqa: TID251 - seeded
from pathlib import Path

import pytest

from dwd.features.metrics.codec import pack_chunk
from dwd.features.metrics.columns import COUNT, MEAN
from dwd.features.metrics.local import STEP
from dwd.features.metrics.recent import Recent, Stretch
from dwd.runtime.observability.query import Query, Read
from tests.support.fakes.history_node import HistoryNode


@pytest.mark.parametrize("seed", range(5))
def test_repeated_samples_give_the_same_chunks_as_if_each_were_put(seed: int) -> None:
    rng, recent, plain, at = random.Random(seed), Recent(), [Stretch(start=0)], 0
    while at < 1_500:
        samples = {
            part: {(("tank", tank),): {part: 1.0 + (rng.random() < 0.1)} for tank in "ab" if rng.random() < 0.9}
            for part in (MEAN, COUNT)
            if rng.random() < 0.9
        }
        if at >= plain[-1].end:
            plain.append(Stretch(start=at))
        list(plain[-1].put(at, samples))
        list(recent.put(at, samples))
        at += rng.choices((0, STEP, 3 * STEP), (1, 20, 1))[0]
        for metric in (MEAN, COUNT) if rng.random() < 0.1 else ():
            expected = [pack_chunk(stretch.chunks[metric]) for stretch in plain if metric in stretch.chunks]
            assert list(map(pack_chunk, recent.chunks(metric, 0))) == expected


@pytest.mark.parametrize(("ending", "kept"), [("crash", 61), ("change", 70), ("stop", 70)])
async def test_a_quiet_node_writes_once_per_stretch(tmp_path: Path, ending: str, kept: int) -> None:
    node = HistoryNode(tmp_path / "history.sqlite")
    for _ in range(70):
        node.requests.add(1)
        node.clock.advance(STEP)
        await node.local.sample(is_quiet=True)
    assert node.thread_calls == 2
    if ending == "change":
        await node.tick()
    await node.restart(gently=ending == "stop", down_seconds=30)
    assert await node.values(Query(metric="requests", read=Read.INCREASE, window_seconds=1_800)) == [kept]
    node.archive.close()
