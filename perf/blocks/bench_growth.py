"""Start time and idle CPU of a node at ten times the fragments and volumes.

The node has a gateway worker, and two devices in processes of their own. Each object leaves one fragment on each
device, which is then moved into a small volume of its own: 16,000 volumes are what a disk of 16 TB has.
The node's clock is then set 25 hours ahead, and its daily passes run. The measured starts come after that, and the two
sizes take turns. A start lasts until the node is ready and its devices are open. Exits with 1 if an aim is missed.
"""

import argparse
import asyncio
import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from unittest.mock import patch

from dwctl.dev import cluster as dev
from dwctl.dev.layout import DevFolder
from dwd.base.ids import BlockId
from dwd.base.units import KIB
from dwd.blocks.devices.volumes.fragment import FragmentKey
from dwd.blocks.devices.volumes.index import FragmentIndex
from dwd.blocks.devices.volumes.volumes import Volumes
from dwd.runtime.journal.segments import HEADER_BYTES, decode_header
from dwd.runtime.os_files import OsFiles
from perf.harness.aims import judged
from perf.harness.cluster import Cluster, cpu_seconds, dwctl, families

RATIO_MAX = 1.5
DEVICES = 2
OBJECT_BYTES = 17 * KIB
"""Just too large to be stored in the metadata."""
VOLUME_BYTES = 36 * KIB
SETTLE_SECONDS = 3.0
TIMEOUT_SECONDS = 600.0
SETTINGS = {"DWD_GATEWAY_WORKERS": "1", "DWD_BLOCKS_DEVICE_PROCESSES": "true", "DWD_S3_BUNDLED_BYTES_MAX": "0"}
NEXT_DAY = "import time\nreal_ns = time.time_ns\ntime.time_ns = lambda: real_ns() + 25 * 3600 * 10**9\n"
DAILY_WORKERS = ("blocks.orphans", "meta.scan")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--volumes", type=int, default=16_000, help="on each device of the larger node")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=10.0, help="of one idle measurement")
    options = parser.parse_args()
    os.environ.update(SETTINGS)
    with tempfile.TemporaryDirectory(prefix="dwd-growth-") as root:
        nodes = [Node(Path(root) / str(count), count) for count in (options.volumes // 10, options.volumes)]
        for node in nodes:
            node.fill()
            node.run_daily_passes()
        for node in nodes * options.rounds:
            node.measure(options.seconds)
    ratios = []
    for title, unit, samples in (
        ("start time", "s", [node.start_seconds for node in nodes]),
        ("idle CPU", "% of a core", [node.idle_percent for node in nodes]),
    ):
        small, large = map(statistics.median, samples)
        ratios.append(large / small)
        verdict = judged(ratios[-1], most=RATIO_MAX)
        print(f"{title} at ten times the fragments and volumes: {large:.2f} over {small:.2f} {unit}: {verdict}")
    sys.exit(max(ratios) > RATIO_MAX)


class Node:
    """A one-node cluster with `count` fragments and volumes on each device."""

    def __init__(self, root: Path, count: int) -> None:
        self._folder, self._count = DevFolder(root=root), count
        self._devices = [self._folder.data("n1") / "devices" / f"d{number}" for number in range(DEVICES)]
        self.start_seconds: list[float] = []
        self.idle_percent: list[float] = []

    def fill(self) -> None:
        root = self._folder.root
        try:
            document = dev.start_cluster(
                self._folder, nodes=1, devices=DEVICES, profile="replica-2", report=lambda _: None
            )
            cluster = Cluster(root, document)
            cluster.make_bucket("growth")
            cluster.load("growth", "put", OBJECT_BYTES, concurrency=48, seconds=TIMEOUT_SECONDS, count=self._count)
        finally:
            dwctl(root, "dev", "down", "--dir", str(root), check=False)
        self._admin = document["nodes"][0]["admin"]
        for device in self._devices:
            with patch("os.fsync"), patch("os.fdatasync"):
                asyncio.run(spread_fragments(device))
        (root / "sitecustomize.py").write_text(NEXT_DAY)

    def run_daily_passes(self) -> None:
        began_ms = time.time() * 1000

        def are_finished() -> bool:
            directory = self._folder.data("n1") / "passes"
            sweeps = [json.loads(path.read_text()) for path in directory.glob("orphans-*.json")]
            scans = [json.loads(path.read_text()) for path in directory.glob("scan-*.json")]
            is_done = all(saved["is_finished"] and saved["began_ms"] > began_ms for saved in (*sweeps, *scans))
            return is_done and len(sweeps) == DEVICES

        with self._run() as daemon:
            for worker in DAILY_WORKERS:
                dwctl(self._folder.root, "worker", "set", worker, "--pace", "0")
            self._wait(daemon, are_finished)

    def measure(self, seconds: float) -> None:
        began = time.perf_counter()
        with self._run() as daemon:
            self.start_seconds.append(time.perf_counter() - began)
            time.sleep(SETTLE_SECONDS)
            (processes,) = families([daemon.pid])
            before = sum(map(cpu_seconds, processes))
            time.sleep(seconds)
            self.idle_percent.append(100 * (sum(map(cpu_seconds, processes)) - before) / seconds)
        volumes = min(len(OsFiles().list(device / "volumes")) for device in self._devices)
        figures = f"start {self.start_seconds[-1]:.2f} s, idle {self.idle_percent[-1]:.1f}% of a core"
        print(f"  {volumes:,} volumes a device, {len(processes)} processes: {figures}", flush=True)
        if volumes < self._count or len(processes) < 2 + DEVICES:
            sys.exit("the node lacks volumes or processes, so the figures would mislead")

    @contextmanager
    def _run(self) -> Iterator[subprocess.Popen[bytes]]:
        command = [sys.executable, "-m", "dwd.node.cli", "run", "--config", str(self._folder.config("n1"))]
        log, environment = self._folder.log("n1"), {**os.environ, "PYTHONPATH": str(self._folder.root)}
        with (
            log.open("wb") as output,
            subprocess.Popen(command, stdout=output, stderr=output, env=environment) as daemon,
        ):
            try:
                self._wait(daemon, lambda: log.read_text().count("device opened") >= DEVICES)
                self._wait(daemon, lambda: dev.fetch_http_status(self._admin, "/health/ready") == 200)
                yield daemon
            finally:
                daemon.terminate()

    def _wait(self, daemon: subprocess.Popen[bytes], condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while not condition():
            if daemon.poll() is not None or time.monotonic() > deadline:
                sys.exit(f"the daemon has exited or is stuck:\n{self._folder.log('n1').read_text()[-2_000:]}")
            time.sleep(0.02)


async def spread_fragments(device: Path) -> None:
    """Moves each fragment of a closed device into a volume of its own."""
    with next((device / "volumes").iterdir()).open("rb") as volume:
        journal = decode_header(volume.read(HEADER_BYTES)).journal
    index = FragmentIndex(str(device / "index.sqlite"), journal)
    with ThreadPoolExecutor(1) as pool:
        volumes = Volumes(
            files=OsFiles(),
            directory=device / "volumes",
            journal=journal,
            index=index,
            pool=pool,
            volume_bytes=VOLUME_BYTES,
        )
        await volumes.open("growth", lambda _: None)
        old_segments = volumes.list_segments()
        for key, place in index.page(FragmentKey(BlockId(b""), 0), sys.maxsize, b"\xff"):
            raw = volumes.read_raw(key, place)
            await volumes.put([(key, raw[: place.head], raw[place.head :])])
        await volumes.flush()
        for segment in old_segments:
            volumes.remove(segment)
        await volumes.close()


if __name__ == "__main__":
    main()
