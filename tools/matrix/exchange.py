"""What an emulated processor runs: it takes turns with this machine's own on the same data.

Only one daemon is emulated at a time, because emulation is slow.
"""

import json
import random
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import boto3
from botocore.config import Config
from rich.console import Console

from dwctl.dev.layout import free_ports
from dwd.base.units import KIB, MIB
from perf.demos.node_loss import dwctl
from tools.matrix.outcomes import Failed
from tools.matrix.scenario import BUCKET, Scenario

WAIT_SECONDS = 300
SIZES = (KIB, 64 * KIB + 1, 300 * KIB + 7, 2 * MIB + 13)
"""The odd sizes leave a remainder for vector instructions."""
OPTIONS = ({}, {"ChecksumAlgorithm": "SHA256"}, {"ServerSideEncryption": "AES256"})


class Exchange(Scenario):
    """`python` is emulated, and `native` is not."""

    def __init__(self, python: Path, folder: Path, console: Console, *, native: Path) -> None:
        super().__init__(python, folder, console)
        self._native = self._demo.python = str(native)
        self._store = folder / "quickstart" / "n1"
        listeners = zip(("s3", "admin", "grpc"), free_ports(3), strict=True)
        self._addresses = {name: f"127.0.0.1:{port}" for name, port in listeners}
        self._written: dict[str, bytes] = {}

    def quickstart(self) -> None:
        """Creates a store under emulation. Each processor then reads what the other wrote."""
        with self._serving(self._python) as client:
            client.create_bucket(Bucket=BUCKET)
            self._write(client, "emulated")
        with self._serving(self._native) as client:
            self._write(client, "native")
            self._read(client)
        with self._serving(self._python) as client:
            self._read(client)

    def encode(self) -> None:
        """Writes with rs-4-2 through one node of six, first natively and then under emulation."""
        self._written.clear()
        self._dwctl("dev", "up", "--nodes", "6", "--profile", "rs-4-2", "--dir", str(self._demo.folder))
        client = _connect(self._demo.folder)
        client.create_bucket(Bucket=BUCKET)
        self._write(client, "native")
        self._restart_first_node(self._python)
        self._dwctl("wait", "cluster=healthy")
        self._write(client, "emulated")
        self._read(client)

    def decode(self) -> None:
        """Reads on each processor with two nodes down, which needs the parity and the first node's own fragments."""
        client = _connect(self._demo.folder)
        for name in ("n5", "n6"):
            self._dwctl("dev", "kill", name)
        self._read(client)
        self._restart_first_node(self._native)
        self._read(client)

    def _restart_first_node(self, python: str) -> None:
        self._dwctl("dev", "kill", "n1")
        deadline = time.monotonic() + WAIT_SECONDS
        # On a busy machine, an emulated daemon takes longer to start than dwctl waits.
        while "exit" in (answer := dwctl("dev", "start", "n1", cluster=self._demo.folder, python=python, check=False)):
            if "dev.not_ready" not in answer["stderr"] or time.monotonic() > deadline:
                raise Failed(answer["stderr"])

    @contextmanager
    def _serving(self, python: str) -> Iterator[Any]:
        """Runs `dwd quickstart`, and yields a client."""
        self._store.mkdir(parents=True, exist_ok=True)
        data, output = self._store / "store", self._store / "output"
        flags = (f"--{name}={address}" for name, address in self._addresses.items())
        command = (python, "-m", "dwd.node.cli", "quickstart", f"--dir={data}", *flags)
        with (
            output.open("w") as stdout,
            (self._store / "dwd.log").open("a") as stderr,
            subprocess.Popen(command, stdout=stdout, stderr=stderr) as daemon,
        ):
            try:
                deadline = time.monotonic() + WAIT_SECONDS
                while "is serving S3" not in output.read_text():
                    if daemon.poll() is not None or time.monotonic() > deadline:
                        raise Failed(f"quickstart did not start (exit code {daemon.returncode})")
                    time.sleep(0.2)
                yield _connect(data / "operator", f"http://{self._addresses['s3']}")
                daemon.terminate()
                if daemon.wait(WAIT_SECONDS):
                    raise Failed(f"quickstart exited with {daemon.returncode}")
            finally:
                daemon.kill()

    def _write(self, client: Any, prefix: str) -> None:
        for size in SIZES:
            for number, options in enumerate(OPTIONS):
                key = f"{prefix}/{size}/{number}"
                self._written[key] = random.Random(key).randbytes(size)
                client.put_object(Bucket=BUCKET, Key=key, Body=self._written[key], **options)

    def _read(self, client: Any) -> None:
        for key, body in self._written.items():
            if client.get_object(Bucket=BUCKET, Key=key)["Body"].read() != body:
                raise Failed(f"{key} came back with other bytes")


def _connect(context: Path, url: str = "") -> Any:
    """Returns a client that waits long enough for an emulated node. `url` defaults to that of the first node."""
    s3 = json.loads((context / "cluster.json").read_text())["s3"]
    return boto3.client(
        "s3",
        endpoint_url=url or s3["endpoints"][0],
        aws_access_key_id=s3["access_key"],
        aws_secret_access_key=s3["secret_key"],
        region_name=s3["region"],
        config=Config(retries={"mode": "standard", "total_max_attempts": 8}, read_timeout=WAIT_SECONDS),
    )
