"""Method calls between the daemon and a child process."""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from dwd.node.device_processes.device import DeviceProcess
from dwd.node.device_processes.server import DeviceServer
from dwd.node.metadata_copy.directory import Append
from dwd.node.metadata_copy.manifest import Segment
from dwd.node.metadata_copy.target import CopyTarget
from dwd.node.processes.methods import invoke, make_method_handlers


class Child:
    async def reverse(self, data: bytes) -> bytes:
        return data[::-1]


class DirectLine:
    """Passes calls to a `Child`, and records the size of each message."""

    def __init__(self):
        self.sizes = []

    async def call(self, verb, _number, payload, **_):
        reply = await make_method_handlers(Child())[verb](SimpleNamespace(payload=payload))
        self.sizes += [len(payload), len(reply)]
        return reply


@pytest.mark.parametrize("data", [b"", b"\xff", b"\xfb\xff", bytes(range(256))], ids=len)
async def test_bytes_arrive_unchanged(data):
    assert await invoke(DirectLine(), Child.reverse, data) == data[::-1]


async def test_large_bytes_are_not_sent_as_hex():
    """The metadata copy sends whole databases, and encoding them as hex stalls the event loop."""
    line, data = DirectLine(), bytes(range(256)) * 256
    await invoke(line, Child.reverse, data)
    assert max(line.sizes) < 1.5 * len(data)


async def test_records_of_the_metadata_copy_are_not_decoded_as_a_union():
    device, request = Mock(DeviceProcess), Append(Segment(number=1, journal=b"journal"), ((1, b"pages"),))
    await CopyTarget._send(SimpleNamespace(opened=device), request)
    device.call.assert_awaited_once_with(DeviceServer.append_metadata, request)
