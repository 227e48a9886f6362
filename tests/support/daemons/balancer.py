"""A real HAProxy in front of daemons, set up by the files of deploy/haproxy, and clients for it."""

import csv
import io
import itertools
import re
import shutil
import socket
import subprocess
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.support.daemons.clients import client_at, content
from tests.support.daemons.harness import clock, until

FILES = Path(__file__).parents[3] / "deploy" / "haproxy"
PAUSE_SECONDS = 0.05


class Balancer:
    """`url` is where clients call."""

    def __init__(self, port: int, stats: int) -> None:
        self.url, self._stats = f"http://127.0.0.1:{port}", stats

    def server(self, name: str) -> dict[str, str]:
        """Returns what HAProxy says of a server: `status`, `weight`, and `stot`, the requests that it was sent."""
        with socket.create_connection(("127.0.0.1", self._stats), timeout=30) as line, line.makefile() as answer:
            line.sendall(b"show stat\n")
            return next(row for row in csv.DictReader(io.StringIO(answer.read())) if row["svname"] == name)

    def await_up(self, name: str) -> None:
        until(f"the balancer uses {name}", lambda: self.server(name)["status"] == "UP", seconds=120)

    def await_weight(self, name: str, weight: int) -> None:
        until(f"{name} has the weight {weight}", lambda: self.server(name)["weight"] == str(weight))


@contextmanager
def balancing(root: Path, file: str, nodes: Mapping[str, Mapping[str, Any]]) -> Iterator[Balancer]:
    """Runs that file with these nodes as its servers, and without TLS. Skips without HAProxy."""
    if (program := shutil.which("haproxy") or shutil.which("haproxy", path="/usr/sbin")) is None:
        pytest.skip("haproxy is not installed")
    with socket.create_server(("127.0.0.1", 0)) as front, socket.create_server(("127.0.0.1", 0)) as stats:
        ports = {name: node["admin"].rpartition(":")[2] for name, node in nodes.items()}
        servers = "".join(
            f"    server {name} {nodes[name]['s3']} port {at} agent-port {at}\n" for name, at in ports.items()
        )
        text = re.sub(r"(    server .*\n)+", servers, (FILES / f"{file}.cfg").read_text())
        text = re.sub(r"bind .*", f"bind fd@{front.fileno()}", text)
        head = f"global\n    stats socket fd@{stats.fileno()}\n    maxconn 256\n    nbthread 1\n"
        (root / "haproxy.cfg").write_text(head + text)
        command = [program, "-db", "-f", str(root / "haproxy.cfg")]
        with (
            (root / "haproxy.log").open("w") as log,
            subprocess.Popen(command, pass_fds=(front.fileno(), stats.fileno()), stderr=log) as process,
        ):
            try:
                yield Balancer(front.getsockname()[1], stats.getsockname()[1])
            finally:
                process.terminate()


class Writers:
    """Clients that keep their connections and never try again. They work for the time of a `with` block."""

    def __init__(
        self, s3: dict[str, Any], url: str, bucket: str, *, sizes: tuple[int, ...] = (100, 200_000), prefix: str = ""
    ) -> None:
        self._prefix, self._last_at, self.longest_gap_seconds = prefix, clock.monotonic(), 0.0
        self.written: dict[str, int] = {}
        """The size of each acknowledged object."""
        self.failed: list[str] = []
        self._enough = threading.Event()
        self._threads = [
            threading.Thread(target=self._write, args=(client_at(s3, url, read_seconds=60), bucket, size), daemon=True)
            for size in sizes
        ]

    def __enter__(self) -> Writers:
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._enough.set()
        for thread in self._threads:
            thread.join()

    def await_more(self, count: int) -> None:
        wanted = len(self.written) + count
        until(f"{count} more objects are written", lambda: len(self.written) >= wanted, seconds=180)

    def _write(self, client: Any, bucket: str, size: int) -> None:
        for number in itertools.count():
            key = f"{self._prefix}{size}/{number}"
            try:
                client.put_object(Bucket=bucket, Key=key, Body=content(key, size))
            except Exception as error:  # noqa: BLE001 - told by the test, whatever it was
                self.failed.append(repr(error))
            else:
                self.written[key], before, self._last_at = size, self._last_at, clock.monotonic()
                self.longest_gap_seconds = max(self.longest_gap_seconds, self._last_at - before)
            if self._enough.wait(PAUSE_SECONDS):
                return
