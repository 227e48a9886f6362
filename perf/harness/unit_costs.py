"""The CPU time that no implementation can save: hashing, encrypting, copying through sockets, and writing files."""

import hashlib
import os
import socket
import threading
import time
import timeit
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from perf.harness.aims import MIB, Case

REPEATS, BATCHES = 16, 7
STORED_SHARE, REMOTE_SHARE = 6 / 4, 5 / 6
"""With 4+2 on six nodes, a gateway has one fragment of six itself."""


@dataclass(frozen=True, slots=True, kw_only=True)
class UnitCosts:
    """Milliseconds of CPU time for one MiB. `wire` counts both ends of a TCP connection, and AES-GCM at each."""

    md5: float
    wire: float
    write: float
    read: float

    def floor_ms(self, case: Case) -> float:
        """Returns the servers' share for the bytes of one request. It leaves out all that does not grow with size."""
        put = self.md5 + STORED_SHARE * (REMOTE_SHARE * self.wire + self.write)
        get = REMOTE_SHARE * self.wire + self.read
        return (
            0.0 if case.verb == "delete" else (self.wire / 2 + (put if case.verb == "put" else get)) * case.size / MIB
        )

    def __str__(self) -> str:
        parts = f"MD5 {self.md5:.2f}, wire {self.wire:.2f}, synced write {self.write:.2f}, cached read {self.read:.2f}"
        return f"ms of CPU for one MiB: {parts}"


def measure(folder: Path) -> UnitCosts:
    content, buffer, cipher = os.urandom(MIB), bytearray(MIB), AESGCM(os.urandom(32))
    with (folder / "unit-costs").open("w+b", buffering=0) as file:
        write = _cpu_ms(lambda: (file.write(content), os.fdatasync(file.fileno())))
        file.seek(0)
        read = _cpu_ms(lambda: file.readinto(buffer))
    wire = _socket_ms(content) + 2 * _cpu_ms(lambda: cipher.encrypt(os.urandom(12), content, None))
    return UnitCosts(
        md5=_cpu_ms(lambda: hashlib.md5(content, usedforsecurity=False)), wire=wire, write=write, read=read
    )


def _socket_ms(content: bytes) -> float:
    def receive(end: socket.socket) -> None:
        buffer = bytearray(MIB)
        with end:
            while end.recv_into(buffer):
                pass

    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()) as sender:
        threading.Thread(target=receive, args=(server.accept()[0],), daemon=True).start()
        return _cpu_ms(lambda: sender.sendall(content))


def _cpu_ms(work: Callable[[], object]) -> float:
    """Returns the time of the fastest batch, because noise only adds to it."""
    return min(timeit.repeat(work, timer=time.process_time, number=REPEATS, repeat=BATCHES)) / REPEATS * 1e3
