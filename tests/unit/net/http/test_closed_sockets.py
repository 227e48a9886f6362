"""A client may leave at any moment. uvloop's socket then raises ValueError, where Python's raises OSError."""

import asyncio
import socket
from unittest.mock import Mock

import pytest
import uvloop

from dwd.net.http import send_queue
from dwd.net.http.http import acknowledged_bytes, has_ack_counter


async def make_closed_socket():
    ours, theirs = socket.socketpair()
    with theirs:
        _, writer = await asyncio.open_connection(sock=ours)
        connection = writer.get_extra_info("socket")
        writer.close()
        await writer.wait_closed()
    return connection


@pytest.mark.parametrize(
    ("call", "expected"),
    [
        (acknowledged_bytes, 0),
        (has_ack_counter, False),
        (send_queue.count_unsent_bytes, 0),
        (send_queue.estimate_writable_bytes, 0),
        (send_queue.discard_on_close, None),
    ],
)
def test_closed_socket_is_no_internal_error(call, expected):
    assert call(uvloop.run(make_closed_socket())) == expected


def test_nothing_waits_for_room_in_a_closed_socket():
    async def wait():
        await send_queue.wait_for_room(request, await make_closed_socket())

    request = Mock()
    uvloop.run(wait())
    request.protocol.pause_writing.assert_not_called()
