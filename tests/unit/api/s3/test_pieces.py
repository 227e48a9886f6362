"""Payload that waits, however small the segments it came in."""

import sys
import tracemalloc

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dwd.api.s3.core.chunked import ChunkData, ChunkEnd, Event
from dwd.api.s3.core.pieces import POCKET_BYTES, SMALL_BYTES, Pieces

LENGTHS = st.one_of(st.integers(1, 40), st.sampled_from([SMALL_BYTES - 1, SMALL_BYTES, POCKET_BYTES]))


def told(events: list[Event]) -> list[bytes | str]:
    """The payload between chunk ends, and these."""
    found: list[bytes | str] = [b""]
    for event in events:
        if isinstance(event, ChunkData):
            last = found[-1]
            assert isinstance(last, bytes)
            found[-1] = last + bytes(event.data)
        else:
            found += [event.signature, b""]
    return found


@given(steps=st.lists(st.one_of(LENGTHS, st.sampled_from(["end", "pop", "back"])), max_size=60))
def test_events_come_out_in_order_when_small_and_large_are_mixed(steps: list[int | str]) -> None:
    pieces, sent, got, number = Pieces(), list[Event](), list[Event](), 0
    for step in steps:
        number += 1
        if isinstance(step, int):
            event: Event = ChunkData(memoryview(bytes([number]) * step))
        elif step == "end":
            event = ChunkEnd(str(number))
        else:
            if pieces:
                popped = pieces.pop()
                if step == "back" and isinstance(popped, ChunkData) and len(popped.data) > 1:
                    pieces.put_back(popped.data[1:])
                    popped = ChunkData(popped.data[:1])
                got.append(popped)
            continue
        pieces.extend([event])
        sent.append(event)
    waiting = pieces.size
    while pieces:
        event = pieces.pop()
        waiting -= len(event.data) if isinstance(event, ChunkData) else 0
        got.append(event)
    assert waiting == pieces.size == 0
    assert told(got) == told(sent)


@pytest.mark.slow
def test_memory_is_that_of_the_bytes_when_each_came_alone() -> None:
    count = 65_536
    tracemalloc.start()
    try:
        pieces = Pieces()
        for _ in range(count):
            pieces.extend([ChunkData(memoryview(b"x"))])
        held, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert pieces.size == count
    assert held < 2 * count + 64 * sys.getsizeof(memoryview(b"")) + 10_000
