"""S3 servers of others, as real processes on loopback, with telemetry and update checks off.

A program is taken from PATH, or else from the environment that `make s3` makes.
"""

import json
import os
import shutil
import signal
import subprocess
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import boto3
import pytest
from botocore.config import Config

from dwctl.dev.layout import free_ports
from perf.peers.ceph import Ceph
from tests.support.daemons.harness import until

PROGRAMS = Path(os.environ.get("S3_VENV", ".venv-s3")) / "bin"
ACCESS_KEY, SECRET_KEY = "GK" + "5e" * 12, "c0" * 32
"""They have the form that Garage requires."""
GARAGE = """\
metadata_dir = "{root}/meta"
data_dir = "{root}/data"
db_engine = "sqlite"
replication_factor = 1
rpc_bind_addr = "127.0.0.1:{rpc}"
rpc_public_addr = "127.0.0.1:{rpc}"
rpc_secret = "{secret}"
[s3_api]
s3_region = "us-east-1"
api_bind_addr = "127.0.0.1:{port}"
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class SecondServer:
    """A running one."""

    name: str
    endpoint: str
    access_key: str = ACCESS_KEY
    secret_key: str = SECRET_KEY
    pid: int | None = None

    def client(self) -> Any:
        return boto3.client(
            "s3",
            endpoint_url=self.endpoint,
            region_name="us-east-1",
            aws_access_key_id=self.access_key,
            aws_secret_access_key=self.secret_key,
            config=Config(retries={"max_attempts": 0}, request_checksum_calculation="when_required"),
        )


def program(name: str) -> str:
    """Its path; skips the test where it is not installed."""
    path = PROGRAMS / name if (PROGRAMS / name).exists() else Path(shutil.which(name) or PROGRAMS / name)
    if not path.exists() or path.parent.name == "shims":  # pyenv has a shim for the programs of every Python
        pytest.skip(f"{name} is not on PATH: see docs/development.md#testing")
    return str(path.absolute())


@contextmanager
def seaweedfs(root: Path) -> Iterator[SecondServer]:
    """All of it in one process: master, volumes, filer, S3."""
    keys = [{"accessKey": ACCESS_KEY, "secretKey": SECRET_KEY}]
    actions = ["Admin", "Read", "Write", "List", "Tagging"]
    configuration = root / "s3.json"
    configuration.write_text(json.dumps({"identities": [{"name": "admin", "credentials": keys, "actions": actions}]}))
    # Each port has a second one for gRPC, which weed would place beyond the range of ports otherwise.
    ports = free_ports(8)
    named = zip(("master", "volume", "filer", "s3"), ports[:4], ports[4:], strict=True)
    listens = [flag for name, port, grpc in named for flag in (f"-{name}.port={port}", f"-{name}.port.grpc={grpc}")]
    command = [program("weed"), "server", "-s3", f"-s3.config={configuration}", f"-dir={root}", "-ip=127.0.0.1"]
    limits = ["-ip.bind=127.0.0.1", "-master.volumeSizeLimitMB=64", "-volume.max=300"]
    limits += ["-master.telemetry=false", "-s3.port.iceberg=0"]
    if b"-s3.port.lance" in subprocess.run([*command[:2], "-h"], capture_output=True, check=False, timeout=60).stderr:
        limits.append("-s3.port.lance=0")
    with running([*command, *limits, *listens], root / "log"):
        yield _answering(SecondServer(name="seaweedfs", endpoint=f"http://127.0.0.1:{ports[3]}"))


@contextmanager
def moto(root: Path) -> Iterator[SecondServer]:
    """The server that stands in for AWS in others' tests."""
    (port,) = free_ports(1)
    with running([program("moto_server"), "-H", "127.0.0.1", "-p", str(port)], root / "log"):
        yield _answering(SecondServer(name="moto", endpoint=f"http://127.0.0.1:{port}"))


@contextmanager
def minio(root: Path, tls: tuple[Path, Path] | None = None) -> Iterator[SecondServer]:
    """Runs MinIO on one drive. `tls` is a certificate, which AWS_CA_BUNDLE must trust, and its key."""
    if tls:
        (root / "certs").mkdir()
        for name, source in zip(("public.crt", "private.key"), tls, strict=True):
            (root / "certs" / name).write_bytes(source.read_bytes())
    (port,) = free_ports(1)
    command = [program("minio"), "server", f"--address=127.0.0.1:{port}", f"--certs-dir={root}/certs", f"{root}/data"]
    off = dict.fromkeys(("MINIO_UPDATE", "MINIO_BROWSER", "MINIO_CALLHOME_ENABLE"), "off")
    with running(command, root / "log", MINIO_ROOT_USER=ACCESS_KEY, MINIO_ROOT_PASSWORD=SECRET_KEY, **off) as pid:
        endpoint = f"{'https' if tls else 'http'}://127.0.0.1:{port}"
        yield _answering(SecondServer(name="minio", endpoint=endpoint, pid=pid))


@contextmanager
def garage(root: Path) -> Iterator[SecondServer]:
    """Runs one node of Garage."""
    port, rpc = free_ports(2)
    (root / "garage.toml").write_text(GARAGE.format(root=root, port=port, rpc=rpc, secret=os.urandom(32).hex()))
    command = [program("garage"), "-c", str(root / "garage.toml")]

    def run(*arguments: str, check: bool = True) -> str:
        return subprocess.run([*command, *arguments], capture_output=True, text=True, check=check, timeout=60).stdout

    with running([*command, "server"], root / "log"):
        until("garage has started", lambda: "HEALTHY" in run("status", check=False))
        run("layout", "assign", "-z", "here", "-c", "1G", run("node", "id", "-q").partition("@")[0])
        run("layout", "apply", "--version", "1")
        run("key", "import", "--yes", ACCESS_KEY, SECRET_KEY)
        run("key", "allow", "--create-bucket", ACCESS_KEY)
        yield _answering(SecondServer(name="garage", endpoint=f"http://127.0.0.1:{port}"))


@contextmanager
def ceph(root: Path) -> Iterator[SecondServer]:
    """Runs a monitor, an OSD and the RADOS gateway. The manager, which holds Ceph's telemetry, is not started."""
    if not Ceph.installed():
        pytest.skip("Ceph is not on PATH: see docs/development.md#testing")
    peer = Ceph(root / "ceph", coded=False)
    try:
        peer.up()
        reached = {name: peer.s3[name] for name in ("endpoint", "access_key", "secret_key")}
        yield _answering(SecondServer(name="ceph", **reached))
    finally:
        peer.down()


SERVERS: dict[str, Callable[[Path], Any]] = {one.__name__: one for one in (minio, garage, seaweedfs, ceph, moto)}


def _answering(server: SecondServer) -> SecondServer:
    def look() -> bool:
        with suppress(Exception):
            name = "is-it-there"
            server.client().create_bucket(Bucket=name)
            server.client().put_object(Bucket=name, Key="k", Body=b"x")
            return True
        return False

    until(f"{server.name} answers", look)
    return server


@contextmanager
def running(command: Sequence[str], log: Path, **variables: str) -> Iterator[int]:
    """Runs the command for the time of the block, and gives its process ID."""
    with log.open("ab") as stream:
        process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=stream, stderr=stream, env=os.environ | variables
        )
        try:
            yield process.pid
        finally:
            process.send_signal(signal.SIGTERM)
            try:
                process.wait(timeout=5)
            except subprocess.TimeoutExpired:
                process.kill()
                process.wait()
