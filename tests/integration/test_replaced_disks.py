"""`dwd server` loses its disks in turn. An empty one is mounted each time, and the same command is run again."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from dwctl.dev.layout import free_ports
from tests.support.daemons.clients import client_at, content
from tests.support.daemons.harness import run, until

pytestmark = [
    pytest.mark.integration,
    pytest.mark.campaign,
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount the disks"),
]
SIZES = {"inline": 100, "bundled": 20_000, "large": 1_500_000}


class Server:
    def __init__(self, root: Path, count: int) -> None:
        self.disks = [root / f"d{number}" for number in range(1, count + 1)]
        s3, console, grpc = (f"127.0.0.1:{port}" for port in free_ports(3))
        self.env = {"MINIO_ROOT_USER": "root", "MINIO_ROOT_PASSWORD": "root-secret", "DWD_LISTEN_GRPC": grpc}
        self.env |= {"HOME": str(root), "DWD_BLOCKS_DEVICE_PROCESSES": "true" if count == 2 else "false"}
        self.command = [sys.executable, "-m", "dwd.node.cli", "server", *map(str, self.disks), "--quiet"]
        self.command += ["--address", s3, "--console-address", console]
        self.s3 = client_at({"access_key": "root", "secret_key": "root-secret", "region": "us-east-1"}, f"http://{s3}")
        self.objects: dict[str, int] = {}

    def dwctl(self, *arguments: str):
        return run("dwctl.main", *arguments, "--json", env={"DWCTL_CLUSTER": f"{self.disks[0]}/.dwd/store/operator"})

    @contextmanager
    def serve(self) -> Iterator[None]:
        """Runs the server. It is entered once the store is fully redundant on all disks, and has all objects."""
        with subprocess.Popen(self.command, env=self.env) as process:
            try:
                until("it serves", lambda: process.poll() is not None or self._is_serving(), seconds=180)
                assert process.poll() is None
                until("every disk is in service", self._has_all_devices, seconds=120)
                self.dwctl("wait", "cluster=healthy", "layout=ready", "heal=done", "--timeout", "150s").good()
                for key, size in self.objects.items():
                    assert self.s3.get_object(Bucket="photos", Key=key)["Body"].read() == content(key, size)
                yield
            finally:
                process.terminate()
        assert process.returncode == 0

    def store_objects(self, prefix: str) -> None:
        for name, size in SIZES.items():
            key = f"{prefix}/{name}"
            self.s3.put_object(Bucket="photos", Key=key, Body=content(key, size), ServerSideEncryption="AES256")
            self.objects[key] = size

    def _is_serving(self) -> bool:
        with suppress(BotoCoreError, ClientError):
            return bool(self.s3.list_buckets())
        return False

    def _has_all_devices(self) -> bool:
        states = [device["state"] for device in self.dwctl("device", "list").good().json["devices"]]
        return states.count("active") == len(self.disks)


def mount_empty_disk(path: Path) -> None:
    path.mkdir(exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=2g", "tmpfs", path], check=True)


@pytest.mark.parametrize(
    ("count", "losses"), [(4, 1), (2, 2), (4, 4), (12, 12)], ids=["first_of_4", "each_of_2", "each_of_4", "each_of_12"]
)
def test_same_command_brings_the_store_back_when_a_disk_is_replaced(tmp_path: Path, count: int, losses: int) -> None:
    server = Server(tmp_path, count)
    try:
        for disk in server.disks:
            mount_empty_disk(disk)
        for disk in server.disks[:losses]:
            with server.serve():
                if not server.objects:
                    server.s3.create_bucket(Bucket="photos")
                server.store_objects(disk.name)
                if disk == server.disks[0]:
                    verdict = server.dwctl("what-if", "--metadata-disk", "n1").json["verdict"]
                    assert verdict["outcome"] == "recoverable", verdict
                    assert ("its whole key" in str(verdict["notes"])) == (count == 2)
            subprocess.run(["umount", disk], check=True)
            if disk == server.disks[0]:
                refused = subprocess.run(server.command, env=server.env, capture_output=True, check=False, timeout=120)
                assert b"mount the disk" in refused.stderr
                assert not list(disk.iterdir())
            mount_empty_disk(disk)
        with server.serve():
            server.dwctl("cluster", "verify").good()
    finally:
        subprocess.run(["umount", "--lazy", "--quiet", *server.disks], check=False)
