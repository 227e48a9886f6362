"""`dwd server` is killed under writes, and loses disks. Empty ones are mounted, and the same command is run again."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import count
from pathlib import Path

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from dwctl.dev.layout import free_ports
from dwd.node.metadata_copy.manifest import read_manifest
from dwd.runtime.os_files import OsFiles
from tests.support.daemons.clients import client_at, content
from tests.support.daemons.harness import run, until

pytestmark = [
    pytest.mark.integration,
    pytest.mark.campaign,
    pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount the disks"),
]
SIZES = {"inline": 100, "bundled": 20_000, "large": 1_500_000}


class Server:
    def __init__(self, root: Path, disks: int) -> None:
        self.disks = [root / f"d{number}" for number in range(1, disks + 1)]
        s3, console, grpc = (f"127.0.0.1:{port}" for port in free_ports(3))
        self.env = {"MINIO_ROOT_USER": "root", "MINIO_ROOT_PASSWORD": "root-secret", "DWD_LISTEN_GRPC": grpc}
        self.env |= {"HOME": str(root), "DWD_BLOCKS_DEVICE_PROCESSES": "true" if disks == 2 else "false"}
        self.command = [sys.executable, "-m", "dwd.node.cli", "server", *map(str, self.disks), "--quiet"]
        self.command += ["--address", s3, "--console-address", console]
        self.s3 = client_at({"access_key": "root", "secret_key": "root-secret", "region": "us-east-1"}, f"http://{s3}")
        self.objects: dict[str, int] = {}
        """The size of each object that was acknowledged, or 0 if its deletion was."""

    def dwctl(self, *arguments: str):
        return run("dwctl.main", *arguments, "--json", env={"DWCTL_CLUSTER": f"{self.disks[0]}/.dwd/store/operator"})

    @contextmanager
    def serve(self) -> Iterator[subprocess.Popen]:
        """Runs the server. It is entered once the store is fully redundant on all disks, and has all objects."""
        with subprocess.Popen(self.command, env=self.env, start_new_session=True) as process:
            try:
                until("it serves", lambda: process.poll() is not None or self._is_serving(), seconds=180)
                assert process.poll() is None
                until("every disk is in service", self._has_all_devices, seconds=120)
                self.dwctl("wait", "cluster=healthy", "layout=ready", "heal=done", "--timeout", "150s").good()
                self._require_objects()
                yield process
            finally:
                process.terminate()

    def kill_under_writes(self, process: subprocess.Popen, prefix: str) -> None:
        keys = [f"{prefix}/{name}" for name in SIZES]
        with ThreadPoolExecutor() as pool:
            writers = list(map(pool.submit, [self._write_until_killed] * len(keys), keys, SIZES.values(), strict=True))
            try:
                until("all sizes are written", lambda: all(f"{key}/4" in self.objects for key in keys), seconds=120)
            finally:
                os.killpg(process.pid, signal.SIGKILL)
        for writer in writers:
            writer.result()

    def _write_until_killed(self, prefix: str, size: int) -> None:
        with suppress(BotoCoreError):
            for number in count():
                key = f"{prefix}/{number}"
                self.s3.put_object(Bucket="photos", Key=key, Body=content(key, size), ServerSideEncryption="AES256")
                if number % 2:
                    self.s3.delete_object(Bucket="photos", Key=key)
                self.objects[key] = 0 if number % 2 else size

    def _require_objects(self) -> None:
        for key, size in self.objects.items():
            if size:
                assert self.s3.get_object(Bucket="photos", Key=key)["Body"].read() == content(key, size)
            else:
                with pytest.raises(self.s3.exceptions.NoSuchKey):
                    self.s3.get_object(Bucket="photos", Key=key)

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


def unmount(path: Path) -> None:
    until("no process uses the disk", lambda: not subprocess.run(["umount", "--quiet", path], check=False).returncode)


@contextmanager
def mount_server(root: Path, disks: int) -> Iterator[Server]:
    """Yields a server on empty disks. After the test, it must start once more and have all objects."""
    server = Server(root, disks)
    try:
        for disk in server.disks:
            mount_empty_disk(disk)
        yield server
        with server.serve() as process:
            server.dwctl("cluster", "verify").good()
        assert process.returncode == 0
    finally:
        subprocess.run(["umount", "--lazy", "--quiet", *server.disks], check=False)


@pytest.mark.parametrize(
    ("disks", "lost"),
    [(4, slice(1)), (2, slice(2)), (4, slice(4)), (12, slice(4)), (12, slice(4, 8)), (12, slice(8, 12))],
    ids=["first_of_4", "each_of_2", "each_of_4", "1_to_4_of_12", "5_to_8_of_12", "9_to_12_of_12"],
)
def test_same_command_brings_the_store_back_when_a_disk_is_replaced(tmp_path: Path, disks: int, lost: slice) -> None:
    with mount_server(tmp_path, disks) as server:
        for disk in server.disks[lost]:
            with server.serve() as process:
                if not server.objects:
                    server.s3.create_bucket(Bucket="photos")
                    verdict = server.dwctl("what-if", "--metadata-disk", "n1").json["verdict"]
                    assert verdict["outcome"] == "recoverable", verdict
                    assert ("its whole key" in str(verdict["notes"])) == (disks == 2)
                server.kill_under_writes(process, disk.name)
            unmount(disk)
            if disk == server.disks[0]:
                refused = subprocess.run(server.command, env=server.env, capture_output=True, check=False, timeout=120)
                assert b"mount the disk" in refused.stderr
                assert not list(disk.iterdir())
            mount_empty_disk(disk)


@pytest.mark.parametrize(("disks", "profile", "losses"), [(4, "rs-2-2", 2), (5, "rs-2-3", 3)])
def test_first_disk_may_die_with_copy_disks_up_to_the_profile(tmp_path: Path, disks: int, profile: str, losses: int):
    def list_copy_disks() -> list[Path]:
        manifests = {disk: read_manifest(OsFiles(), disk / ".dwd/device") for disk in server.disks[1:]}
        return [disk for disk, manifest in manifests.items() if manifest and manifest.groups]

    with mount_server(tmp_path, disks) as server:
        with server.serve() as process:
            server.dwctl("bucket", "create", "photos", "--profile", profile).good()
            until("there are enough copies", lambda: len(list_copy_disks()) == losses)
            server.kill_under_writes(process, "all")
        for disk in (server.disks[0], *list_copy_disks()[1:]):
            unmount(disk)
            mount_empty_disk(disk)
