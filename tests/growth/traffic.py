"""Clients that write while a store grows: restic, and an application with the default retries of its SDK."""

import itertools
import os
import subprocess
import threading
from pathlib import Path

import boto3
from botocore.exceptions import BotoCoreError, ClientError

from tests.support.daemons.clients import SIZES, content

HOST = "s3.example.org"
KEY, SECRET = "admin", "choose-your-own"
PAUSE_SECONDS, RESTIC_PAUSE_SECONDS = 0.25, 5.0


class Traffic:
    """`failures` has every request or run that failed. The others are remembered, to be checked later."""

    def __init__(self, root: Path, authority: Path) -> None:
        self._root, self._authority = root, authority
        self.failures: list[str] = []
        self.objects: dict[str, int] = {}
        self.files: dict[str, bytes] = {}
        self._stopping = threading.Event()
        self._threads = [threading.Thread(target=work, daemon=True) for work in (self._write, self._back_up)]
        self.connect("http")

    def connect(self, scheme: str) -> None:
        """Opens new connections from now on, as clients do after a change of their endpoint or of its address."""
        self._url = f"{scheme}://{HOST}:9000"
        credentials = {"aws_access_key_id": KEY, "aws_secret_access_key": SECRET}
        self._s3 = boto3.client("s3", "us-east-1", endpoint_url=self._url, verify=str(self._authority), **credentials)

    def start(self) -> None:
        (self._root / "files").mkdir()
        for bucket in ("app", "restic"):
            self._s3.create_bucket(Bucket=bucket)
        self._restic("init")
        for thread in self._threads:
            thread.start()

    def stop(self) -> None:
        self._stopping.set()
        for thread in self._threads:
            thread.join()

    def check_every_byte(self) -> None:
        for key, size in self.objects.items():
            assert self._s3.get_object(Bucket="app", Key=key)["Body"].read() == content(key, size), key
        self._restic("check", "--read-data")
        self._restic("restore", "latest", "--target", "restored")
        assert {path.name: path.read_bytes() for path in (self._root / "restored/files").iterdir()} == self.files

    def _write(self) -> None:
        for number, size in enumerate(itertools.cycle(SIZES)):
            if self._stopping.wait(PAUSE_SECONDS):
                return
            key, s3 = f"object-{number}", self._s3  # the other region may not have it yet
            try:
                s3.put_object(Bucket="app", Key=key, Body=content(key, size))
                self.objects[key] = size
                if s3.get_object(Bucket="app", Key=key)["Body"].read() != content(key, size):
                    self.failures.append(f"{key} came back with other bytes")
            except (BotoCoreError, ClientError) as error:
                self.failures.append(f"{key}: {error}")

    def _back_up(self) -> None:
        while not self._stopping.wait(RESTIC_PAUSE_SECONDS):
            name = f"file-{len(self.files)}"
            self.files[name] = content(name, 500_000)
            (self._root / "files" / name).write_bytes(self.files[name])
            try:
                self._restic("backup", "files")
            except AssertionError as error:
                self.failures.append(f"restic: {error}")

    def _restic(self, *words: str) -> None:
        variables = {"AWS_ACCESS_KEY_ID": KEY, "AWS_SECRET_ACCESS_KEY": SECRET, "RESTIC_PASSWORD": "secret"}
        command = ["restic", "--no-cache", "--cacert", self._authority, "--repo", f"s3:{self._url}/restic", *words]
        ran = subprocess.run(
            command, cwd=self._root, env=os.environ | variables, capture_output=True, text=True, check=False
        )
        assert ran.returncode == 0, ran.stdout + ran.stderr
