"""Large buffers live exactly as long as their views, and travel without copies."""

import sys

import pytest
from aiofastnet.utils import aiofn_maybe_copy_buffer

from dwd.base.units import MIB
from dwd.runtime.buffers import LARGE_BYTES_MIN, allocate_write_once, detach_views


@pytest.mark.parametrize("size", [0, 1, LARGE_BYTES_MIN - 1, LARGE_BYTES_MIN])
@pytest.mark.parametrize("kept", [0, 1])
def test_buffer_is_not_reused_while_a_slice_of_either_view_lives(size, kept):
    slices = []
    for number in range(8):
        views = allocate_write_once(size)
        views[0][:] = bytes([number]) * size
        slices.append(views[kept][size // 2 :])
    assert list(map(bytes, slices)) == [bytes([number]) * (size - size // 2) for number in range(8)]


def test_views_release_their_buffer_without_the_garbage_collector():
    views = allocate_write_once(MIB)
    owner, unviewed = views[1].obj, bytes(MIB)
    del views
    assert sys.getrefcount(owner) == sys.getrefcount(unviewed)


def test_tls_queues_a_large_buffer_without_a_copy():
    piece = allocate_write_once(MIB)[1][5:]
    assert piece.readonly
    assert aiofn_maybe_copy_buffer(piece) is piece


def test_pieces_are_copied_only_when_they_would_keep_much_more_alive():
    message = memoryview(bytes(range(256)) * 4096)
    quarters = [message[start : start + MIB // 4] for start in range(0, MIB, MIB // 4)]
    alone = quarters[:1]
    detach_views(quarters)
    detach_views(alone)
    assert all(piece.obj is message.obj for piece in quarters)
    assert (type(alone[0]), alone) == (bytes, quarters[:1])
