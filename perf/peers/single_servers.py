"""One process of dwd, of MinIO, of SeaweedFS or of the floor, each at its defaults, on loopback and without TLS."""

import os
import sys
import time
import urllib.request
from abc import abstractmethod
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from perf.harness.aims import MINIO, SEAWEEDFS
from perf.harness.consensus_system import free_ports
from perf.peers.minio import ENVIRONMENT
from perf.peers.s3_server import ACCESS_KEY, SECRET_KEY, START_SECONDS, Peer

POLL_SECONDS = 0.01
THIS_TREE = Path(__file__).parents[2]


class SingleServer(Peer):
    """A server that keeps its data when it is stopped, and can be started again."""

    health_path: str
    start_seconds: float
    """How long the last start took until the server was ready."""

    def __init__(self, folder: Path, environment: Mapping[str, str] | None = None) -> None:
        super().__init__(folder)
        self._environment = environment or {}
        self._addresses = [f"127.0.0.1:{port}" for port in free_ports(3)]

    def up(self) -> None:
        self.folder.mkdir(parents=True, exist_ok=True)
        endpoint, began = f"http://{self._addresses[0]}", time.perf_counter()
        self._launch()
        while not _is_answering(endpoint + self.health_path):
            if time.perf_counter() - began > START_SECONDS:
                sys.exit(f"{self.name} does not become ready:\n{self._last_words()}")
            time.sleep(POLL_SECONDS)
        self.start_seconds = time.perf_counter() - began
        self._serving(endpoint)

    def stop(self) -> None:
        self.pids.clear()
        process = self._members.pop()
        process.terminate()
        _ = process.wait()

    @abstractmethod
    def _launch(self) -> None: ...


class Quickstart(SingleServer):
    note = "dwd quickstart"
    health_path = "/minio/health/cluster"

    def __init__(self, folder: Path, tree: Path = THIS_TREE, environment: Mapping[str, str] | None = None) -> None:
        super().__init__(folder, environment)
        self.name, self._tree = "dwd" if tree == THIS_TREE else f"dwd of {tree.name}", tree

    def _launch(self) -> None:
        listeners = (f"--{name}={at}" for name, at in zip(("s3", "admin", "grpc"), self._addresses, strict=True))
        command = [sys.executable, "-m", "dwd.node.cli", "quickstart", f"--dir={self.folder / 'store'}", *listeners]
        path = os.pathsep.join(filter(None, (str(self._tree), self._environment.get("PYTHONPATH"))))
        keys = {"DWD_QUICKSTART_ACCESS_KEY": ACCESS_KEY, "DWD_QUICKSTART_SECRET_KEY": SECRET_KEY}
        self._spawn("dwd", command, self._tree, {**self._environment, **keys, "PYTHONPATH": path})


class StandIn(Quickstart):
    note = "dwd server, with one directory"

    def _launch(self) -> None:
        command = [sys.executable, "-m", "dwd.node.cli", "server", f"--address={self._addresses[0]}"]
        listeners = {"DWD_LISTEN_ADMIN": self._addresses[1], "DWD_LISTEN_GRPC": self._addresses[2]}
        environment = {**ENVIRONMENT, **listeners, "PYTHONPATH": str(self._tree)}
        self._spawn("dwd", [*command, str(self.folder / "drive")], self._tree, environment)


class WeedMini(SingleServer):
    name = SEAWEEDFS
    note = "weed mini, which syncs nothing"
    health_path = "/status"

    def __init__(self, weed: Path, folder: Path) -> None:
        super().__init__(folder)
        self._weed = weed

    def _launch(self) -> None:
        listeners = [f"-{part}.port{kind}" for part in ("master", "volume", "filer", "admin") for kind in ("", ".grpc")]
        ports = dict(zip([*listeners, "-s3.port.grpc"], free_ports(len(listeners) + 1), strict=True))
        ports |= {"-s3.port": int(self._addresses[0].partition(":")[2]), "-s3.port.iceberg": 0}
        options = ["-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false", "-webdav=false", "-admin.ui=false"]
        options += (f"{flag}={port}" for flag, port in ports.items())
        keys = {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY}
        self._spawn("weed", [str(self._weed), "mini", f"-dir={self.folder}", *options], environment=keys)


class PlainMinIO(SingleServer):
    name = MINIO
    note = "minio server, with one drive"
    health_path = "/minio/health/cluster"

    def _launch(self) -> None:
        command = ["minio", "server", f"--address={self._addresses[0]}", str(self.folder / "drive")]
        self._spawn("minio", command, environment=ENVIRONMENT)


class Floor(SingleServer):
    name = "floor"
    note = "a server that only checks signatures, syncs a log and keeps rows"
    health_path = "/"

    def _launch(self) -> None:
        script, port = Path(__file__).with_name("floor_server.py"), self._addresses[0].partition(":")[2]
        self._spawn("floor", [sys.executable, "-P", str(script), str(self.folder), port, SECRET_KEY])


def _is_answering(url: str) -> bool:
    with suppress(OSError), urllib.request.urlopen(url, timeout=2.0):
        return True
    return False
