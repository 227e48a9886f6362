"""What is kept for how long, and in how much room."""

import hashlib
from array import array
from contextlib import suppress
from pathlib import Path

import pytest

from dwd.base.errors import Corrupt
from dwd.features.metrics.codec import pack_chunk, unpack_chunk, unpack_samples
from dwd.features.metrics.columns import GAP, Chunk
from dwd.runtime.observability.query import Query, Read, Span
from tests.support.fakes.history_node import HistoryNode

HOUR, DAY = 3_600, 86_400
GOLDEN = Path(__file__).parent / "testdata"


def on_disk(folder: Path) -> int:
    return sum(file.stat().st_size for file in folder.iterdir())


async def skip(node: HistoryNode, times: int, seconds: int) -> None:
    """Lets time pass with one sample in each so many seconds."""
    for _ in range(times):
        node.requests.add(1)
        await node.tick(seconds)


@pytest.mark.slow
async def test_resolution_falls_with_age_and_extremes_stay(node: HistoryNode) -> None:
    for level in (1, 9, 2, 2, 2, 2, 5, 5, 5, 5, 5, 5):
        node.levels = {"a": level}
        node.duration.record(level / 10)
        await node.serve(1, level)
    end_ms, node.levels = node.clock.unix_ms(), {}
    slots, minutes = (Span(seconds=120 - step, step_seconds=step, end_unix_ms=end_ms) for step in (10, 60))
    hour = Span(step_seconds=HOUR, end_unix_ms=end_ms - 120_000 + HOUR * 1000)

    async def levels(span: Span) -> list[list[float | None]]:
        return [await node.values(Query(metric="level", read=read), span) for read in (Read.MIN, Read.MEAN, Read.MAX)]

    await node.tick(HOUR)
    await skip(node, 16, 600)
    assert (await levels(slots))[0] == [1, 9, 2, 2, 2, 2, 5, 5, 5, 5, 5, 5]
    await skip(node, 6, 600)
    assert (await levels(slots))[2] == [9] * 6 + [5] * 6
    await skip(node, 12 * 14, 2 * HOUR)
    assert await levels(minutes) == [[1, 5], [3, 5], [9, 5]]
    await skip(node, 12 * 2, 2 * HOUR)
    assert await levels(minutes) == [[1, 1], [4, 4], [9, 9]]
    await skip(node, 190, 2 * DAY)
    assert await node.values(Query(metric="requests", read=Read.INCREASE), hour) == [48]
    assert await node.values(Query(metric="duration", read=Read.QUANTILE, quantile=1 / 12), hour) == [0.1]
    await skip(node, 5, 2 * DAY)
    assert await levels(hour) == [[], [], []]


@pytest.mark.parametrize("step", [600, 7 * 60, 2 * HOUR, DAY])
async def test_every_gain_counts_once_when_a_span_crosses_all_resolutions(node: HistoryNode, step: int) -> None:
    await skip(node, 70, HOUR)
    await node.restart(gently=True)
    await skip(node, 40, 400)
    found = await node.values(Query(metric="requests", read=Read.INCREASE), Span(seconds=4 * DAY, step_seconds=step))
    assert sum(filter(None, found)) == pytest.approx(110)


@pytest.mark.slow
async def test_noisy_metric_pays_with_its_own_past_when_room_is_short(tmp_path: Path) -> None:
    bytes_max = 300_000
    node = HistoryNode(tmp_path / "metrics.sqlite", bytes_max=bytes_max)
    await node.local.begin()
    for round_ in range(50):
        node.levels = {hashlib.sha256(f"{round_} {tank}".encode()).hexdigest(): 1 for tank in range(80)}
        await skip(node, 1, 2 * HOUR)
        assert not node.local.disk_error
        assert on_disk(tmp_path) <= bytes_max
    span = Span(seconds=5 * DAY, step_seconds=2 * HOUR)
    assert sum(filter(None, await node.values(Query(metric="requests", read=Read.INCREASE), span))) == 50
    levels = await node.values(Query(metric="level", read=Read.MAX), span)
    assert (any(levels[:20]), levels[-1]) == (False, 80)
    node.archive.close()


def test_no_flipped_bit_gives_other_numbers() -> None:
    chunk = Chunk(start=0, step=10, slots=9, series={(): {"mean": array("d", (1 / n for n in range(1, 10)))}})
    packed = pack_chunk(chunk)
    for at in range(len(packed)):
        with suppress(Corrupt):
            assert unpack_chunk(packed[:at] + bytes([packed[at] ^ 1]) + packed[at + 1 :]) == chunk


def test_first_format_is_still_read() -> None:
    series = {(("tank", "é"),): {"mean": array("d", [1.5, GAP, -3e300])}, (): {"count": array("d", [0, 2, GAP])}}
    chunk = Chunk(start=1_700_000_000, step=10, slots=3, series=series)
    for packed in ((GOLDEN / "chunk-1.bin").read_bytes(), pack_chunk(chunk)):
        assert repr(unpack_chunk(packed)) == repr(chunk)
    assert unpack_samples((GOLDEN / "sample-1.bin").read_bytes()) == {"level": {(("tank", "é"),): {"mean": 1.5}}}
