"""Restarts, clocks that jump, and disks that are full, hung or damaged."""

import apsw
import pytest

from dwd.features.metrics import archive, local
from dwd.runtime.observability.query import Query, Read, Span
from tests.support.fakes.history_node import HistoryNode

DAY = 86_400
EACH_SLOT = Query(metric="requests", read=Read.INCREASE)


async def total(node: HistoryNode, seconds: int = 3_000) -> list[float | None]:
    return await node.values(Query(metric="requests", read=Read.INCREASE, window_seconds=seconds))


def step_clock(node: HistoryNode, seconds: int) -> None:
    node.clock.set_unix_ms(node.clock.unix_ms() + seconds * 1000)


@pytest.mark.parametrize(("gently", "expected"), [(True, 1_070), (False, 70)])
async def test_counter_goes_on_when_the_node_restarts(node: HistoryNode, gently: bool, expected: int) -> None:
    await node.serve(65)
    node.requests.add(1_000)
    await node.restart(gently=gently, down_seconds=3)
    await node.serve(3)
    await node.restart(gently=gently, down_seconds=30)
    await node.serve(2)
    assert await total(node) == [expected]
    assert (await node.values(EACH_SLOT, Span(seconds=30, step_seconds=10))) == [None, None, 1, 1]


@pytest.mark.parametrize("seconds_left", [10, 50, 60, 130])
async def test_first_minute_of_a_history_counts_once_after_downsampling(node: HistoryNode, seconds_left: int) -> None:
    await node.restart(gently=False, down_seconds=7_200 - seconds_left)
    await node.serve(20)
    await node.restart(gently=True)
    assert await total(node, 900) == [20]


@pytest.mark.parametrize("ticks_before_restart", [3, 6, 16])
async def test_minute_of_a_restart_counts_whole_after_an_eviction(node, monkeypatch, ticks_before_restart):
    await node.restart(gently=False, down_seconds=6_600)
    await node.serve(ticks_before_restart)
    await node.restart(gently=False)
    await node.serve(70 - ticks_before_restart)
    await node.restart(gently=True)
    evicted = []
    monkeypatch.setattr(node.archive, "_on_evicted", evicted.append)
    monkeypatch.setattr(archive, "EVICTIONS_A_ROUND", 1)
    with node.archive._connect() as db:
        node.archive._make_room(db, archive.BYTES_MAX)
    assert sum(evicted) > 0
    assert await total(node, 900) == [70]


async def test_recent_windows_leave_the_disk_alone(node: HistoryNode) -> None:
    await node.serve(250)
    calls = node.thread_calls
    assert (await total(node, 1_800), node.thread_calls) == ([180], calls)
    assert (await total(node, 2_490), node.thread_calls) == ([249], calls + 1)


async def test_nothing_is_lost_or_counted_twice_when_the_clock_steps_back(node: HistoryNode) -> None:
    await node.serve(3, 1)
    step_clock(node, -20 * 365 * DAY)
    await node.serve(1, 2)
    await node.restart(gently=False)
    await node.serve(1, 3)
    step_clock(node, 20 * 365 * DAY)
    await node.serve(1, 4)
    assert await node.values(EACH_SLOT, Span(seconds=60, step_seconds=10)) == [None, 1, 1, 1, 2, 3, 4]


async def test_step_forward_is_a_gap_and_deletes_nothing(node: HistoryNode) -> None:
    await node.serve(3)
    step_clock(node, 30 * DAY)
    await node.serve(2, 10)
    assert (await total(node), await total(node, 31 * DAY)) == ([20], [23])
    step_clock(node, 900 * DAY)
    await node.serve(2, 100)
    step_clock(node, -900 * DAY)
    await node.serve(1, 1_000)
    assert await total(node, 31 * DAY) == [1_023]


async def test_askers_time_is_meant_when_this_nodes_clock_is_wrong(node: HistoryNode) -> None:
    for requests in (1, 2, 3):
        await node.serve(1, requests)
    asker_ms = node.clock.unix_ms() + 3_600_000
    span = Span(step_seconds=10, end_unix_ms=asker_ms - 10_000)
    (told,) = await node.local.evaluate_partials("n1", [EACH_SLOT], span, asker_ms, node.clock.monotonic() + 1)
    assert [list(column) for column in told[()].values()] == [[2]]


async def test_memory_answers_while_the_disk_is_full_and_is_saved_afterwards(node: HistoryNode) -> None:
    node.full = True
    await node.restart(gently=False)
    await node.serve(70)
    assert "cannot use the metrics history" in node.local.disk_error
    assert await total(node) == [70]
    node.full = False
    await node.serve(1)
    assert not node.local.disk_error
    await node.restart(gently=True)
    assert await total(node) == [71]


async def test_past_stays_and_can_be_read_when_the_disk_fills_up(node: HistoryNode) -> None:
    await node.serve(3)
    await node.restart(gently=True, down_seconds=DAY)
    node.full = True
    await node.serve(70)
    assert (bool(node.local.disk_error), await total(node, 2 * DAY)) == (True, [73])


async def test_samples_and_answers_go_on_when_the_disk_hangs(
    node: HistoryNode, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(local, "DISK_SECONDS", 0)
    node.hung = True
    await node.serve(10)
    assert (await total(node), node.local.disk_error, len(node.held)) == ([10], "the disk is not responding", 1)


async def test_file_is_begun_anew_when_it_is_damaged(node: HistoryNode) -> None:
    await node.serve(5)
    node.archive.close()
    node.path.write_bytes(b"no database" * 1_000)
    await node.restart(gently=False)
    await node.serve(2)
    await node.restart(gently=False)
    assert (await total(node), node.local.disk_error) == ([2], "")


async def test_damaged_chunk_is_a_gap_and_the_others_stay(node: HistoryNode) -> None:
    await node.serve(125)
    node.archive.close()
    db = apsw.Connection(str(node.path))
    packed = bytearray(db.execute("SELECT chunk FROM chunks WHERE rowid = 1").get)
    packed[-8] ^= 1
    db.execute("UPDATE chunks SET chunk = ? WHERE rowid = 1", (bytes(packed),))
    db.close()
    await node.restart(gently=False)
    assert await total(node) == [65]


async def test_file_is_left_alone_when_a_later_release_wrote_it(node: HistoryNode) -> None:
    node.archive.close()
    db = apsw.Connection(str(node.path))
    db.pragma("user_version", 2)
    db.close()
    before = node.path.read_bytes()
    await node.restart(gently=False)
    await node.serve(2)
    assert ("format 2" in node.local.disk_error, await total(node), node.path.read_bytes()) == (True, [2], before)
