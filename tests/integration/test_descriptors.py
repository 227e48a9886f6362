"""A daemon with few file descriptors: flooded by connections, and with none left at all."""

import resource
import socket
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from tests.support.daemons.clients import client_at, content
from tests.support.daemons.harness import Daemon, until
from tests.support.daemons.install import Node

BUCKET = "few"
LIMIT = 300
FLOOD = 500
SIZE = 1_000_000
SMALL_VOLUMES = '[blocks]\nvolume_bytes = "64MiB"\n'


@pytest.mark.slow
def test_everything_acknowledged_is_there_and_no_device_failed_when_descriptors_ran_out(tmp_path: Path) -> None:
    node = Node(tmp_path / "a", extra=SMALL_VOLUMES)
    node.init()
    with node.daemon(descriptors=LIMIT) as daemon:
        node.wait_ready(daemon)
        assert "too few file descriptors" in daemon.text()
        s3 = client_at(node.s3_settings(), f"http://{node.s3}")
        until("the device takes data", lambda: node.dwctl("bucket", "create", BUCKET).code in {0, 8})
        with flood(node.s3):
            stored = puts(s3, "flooded", 20)
            assert len(stored) == 20, "a client must find its place beside half-sent heads"
            assert read(s3, stored) == stored
        assert "dwd_connections_cut_total" in metrics(node)
        with none_left(daemon):
            stored += puts(s3, "none-left", 90)
            some = read(s3, stored[:20])
        assert daemon.process.poll() is None
        until("the node is ready again", node.ready)
        stored += until("it takes writes again", lambda: puts(s3, "again", 1))
        after = puts(s3, "after", 5)
        assert len(after) == 5
        assert read(s3, stored + after) == stored + after
        assert set(some) <= set(stored)
        for said in ("taken out of service", "fatal error, stopping this node", "stops serving"):
            assert said not in daemon.text()
        assert daemon.end() == 0
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        assert read(s3, stored + after) == stored + after
        assert daemon.end() == 0


@contextmanager
def flood(address: str) -> Iterator[None]:
    """Connections with half-sent heads, more than the daemon has descriptors."""
    host, _, port = address.rpartition(":")
    held = []
    for _ in range(FLOOD):
        held.append(socket.create_connection((host, int(port)), timeout=10))
        held[-1].send(b"GET / HTTP/1.1\r\nHost: x\r\nX-")
    try:
        yield
    finally:
        for one in held:
            one.close()


@contextmanager
def none_left(daemon: Daemon) -> Iterator[None]:
    """The daemon can open nothing more than it has open now."""
    pid = daemon.process.pid
    numbers = {int(entry.name) for entry in Path(f"/proc/{pid}/fd").iterdir()}
    lowest_free = next(number for number in range(LIMIT) if number not in numbers)
    before = resource.prlimit(pid, resource.RLIMIT_NOFILE)
    resource.prlimit(pid, resource.RLIMIT_NOFILE, (lowest_free, before[1]))
    try:
        yield
    finally:
        resource.prlimit(pid, resource.RLIMIT_NOFILE, before)


def puts(s3: Any, name: str, count: int) -> list[str]:
    """The keys that were acknowledged."""
    stored = []
    for number in range(count):
        key = f"{name}-{number:03d}"
        try:
            s3.put_object(Bucket=BUCKET, Key=key, Body=content(key, SIZE))
            stored.append(key)
        except ClientError, BotoCoreError:
            pass  # refused, or turned away
    return stored


def read(s3: Any, keys: list[str]) -> list[str]:
    """Those of the keys whose objects could be read, all as they were stored."""
    found = []
    for key in keys:
        try:
            assert s3.get_object(Bucket=BUCKET, Key=key)["Body"].read() == content(key, SIZE)
            found.append(key)
        except ClientError, BotoCoreError:
            pass
    return found


def metrics(node: Node) -> str:
    with urllib.request.urlopen(f"http://{node.admin}/metrics", timeout=10) as answer:
        return str(answer.read().decode())
