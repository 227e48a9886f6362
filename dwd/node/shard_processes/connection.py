"""A blocking connection between a daemon thread and a thread in a shard process. It bypasses both event loops.

A message is `[length u32][a list, as dwd.base.byte_lists]`. The Raft host bounds the size of its batches.
"""

import socket
import struct
from collections.abc import Sequence

from dwd.base.byte_lists import pack_list, unpack_list

_LENGTH = struct.Struct(">I")


class Connection:
    """A message stream for one thread at a time. It raises OSError once the other end is closed."""

    def __init__(self, connected: socket.socket) -> None:
        self._socket, self._reader = connected, connected.makefile("rb")

    def send(self, items: Sequence[bytes]) -> None:
        packed = pack_list(items)
        self._socket.sendall(_LENGTH.pack(len(packed)) + packed)

    def receive(self) -> list[bytes]:
        (length,) = _LENGTH.unpack(self._read(_LENGTH.size))
        return unpack_list(self._read(length))

    def close(self) -> None:
        self._reader.close()
        self._socket.close()

    def _read(self, length: int) -> bytes:
        if len(content := self._reader.read(length)) < length:
            raise ConnectionResetError
        return content
