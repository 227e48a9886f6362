"""A development cluster that is seeded with many objects, optionally on modelled hard disks."""

import os
import re
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any
from urllib.request import urlopen

from dwctl.dev.layout import DevFolder, load_plan
from perf.harness import s3_load
from perf.harness.cluster import WITHOUT_NUMBER, Cluster, dwctl
from perf.harness.hard_disks import DiskWork, HardDisk, mount_hard_disks, sum_work

ROOT = Path(__file__).resolve().parents[2]
BUCKET = "full"
CHILD_PROCESSES = {"DWD_GATEWAY_WORKERS": "1", "DWD_BLOCKS_DEVICE_PROCESSES": "true"}
"""The environment in which daemons start gateway, shard and device processes, as they do on real servers."""
_SEED_WITH_TREE = (
    "import runpy, sys; sys.path.insert(0, sys.argv.pop(1)); import dwd, dwctl; del sys.path[0]; "
    "runpy.run_module('perf.harness.seeding', run_name='__main__')"
)


class FullStore:
    """`tree` is the checkout whose code runs, and `environment` is added to that of the daemons."""

    cluster: Cluster

    def __init__(
        self, folder: Path, *, disks: Sequence[HardDisk], tree: Path | None, environment: Mapping[str, str]
    ) -> None:
        self.folder, self.disks, self._tree, self.environment = folder, disks, tree, dict(environment)
        self.counts: dict[int, int] = {}
        """How many objects of each size have been seeded."""

    def dwctl(self, *arguments: str, check: bool = True) -> dict[str, Any]:
        return dwctl(self.folder, *arguments, check=check, root=self._tree, environment=self.environment)

    def dev(self, *arguments: str, check: bool = True) -> dict[str, Any]:
        return self.dwctl("dev", *arguments, "--dir", str(self.folder), check=check)

    def start(self, *options: str) -> None:
        self.cluster = Cluster(self.folder, self.dev("up", *options), self._tree)

    def stop(self) -> None:
        """Stops the daemons, and empties the page cache of the hard disks."""
        self.dev("down")
        for disk in self.disks:
            disk.drop_cache()

    def seed(self, counts: Mapping[int, int]) -> None:
        """Adds so many objects of each size to BUCKET. The cluster must be running, and is left stopped."""
        for size in counts:
            self.cluster.client().put_object(Bucket=BUCKET, Key=f"model/{size}", Body=os.urandom(size))
        self.dev("down")
        objects = []
        for size, count in counts.items():
            first = self.counts.get(size, 0)
            self.counts[size] = first + count
            objects.append(f"{size}={first}..{first + count}")
        options = ("--dir", str(self.folder), "--bucket", BUCKET, *objects)
        subprocess.run([sys.executable, "-c", _SEED_WITH_TREE, str(self._tree or ROOT), *options], cwd=ROOT, check=True)
        self.stop()

    def load(self, verb: str, size: int, *, seconds: float, concurrency: int = 16, **more: Any) -> s3_load.Result:
        """Reads or deletes seeded objects, or writes new ones. `more` holds other fields of `s3_load.Load`."""
        prefix = f"new-{size}" if verb == "put" else str(size)
        fields = {"count": WITHOUT_NUMBER, "stored": self.counts.get(size, 0), "prefix": prefix, **more}
        return self.cluster.ask(
            bucket=BUCKET, verb=verb, size=size, seconds=seconds, concurrency=concurrency, hashed=True, **fields
        )

    def keep_scrubs_away(self) -> None:
        """Closes the window for scrubs. Release 1.3 has none, but spreads a scrub of so little data over a week."""
        hour = (time.gmtime().tm_hour + 23) % 24
        self.dwctl("settings", "set", "scrub.window", f"{hour:02}:00-{hour:02}:01", "--yes", check=False)

    def read_disk_work(self) -> DiskWork:
        return sum_work(self.disks)

    def sum_metric(self, name: str) -> float:
        """Sums the Prometheus series whose names start with `name`, over all nodes that answer."""
        total = 0.0
        for node in load_plan(DevFolder(root=self.folder)).nodes:
            try:
                with urlopen(f"http://{node.admin}/metrics", timeout=30) as answer:
                    total += sum(map(float, re.findall(rf"^{name}\S* (\S+)$", answer.read().decode(), re.MULTILINE)))
            except OSError:
                continue
        return total


@contextmanager
def open_full_store(
    *,
    nodes: int,
    devices: int = 1,
    shards: int = 1,
    profile: str = "rs-4-2",
    hard_disks: bool = False,
    tree: Path | None = None,
    environment: Mapping[str, str] = CHILD_PROCESSES,
) -> Iterator[FullStore]:
    """Starts a cluster with the empty bucket BUCKET, and removes it afterwards. Metadata is on this machine's disk.

    For `hard_disks`, call `perf.harness.hard_disks.enter_namespace_or_skip` first. The disks are ordered by node.
    """
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="dwd-full-")))
        paths = [folder / f"n{node + 1}/data/devices/d{device}" for node in range(nodes) for device in range(devices)]
        disks = stack.enter_context(mount_hard_disks(paths)) if hard_disks else []
        store = FullStore(folder, disks=disks, tree=tree, environment=environment)
        stack.callback(store.dev, "down", check=False)
        store.start("--nodes", str(nodes), "--devices", str(devices), "--shards", str(shards), "--profile", profile)
        store.dwctl("wait", "cluster=healthy", "layout=ready", "--timeout", "300s")
        store.cluster.make_bucket(BUCKET)
        yield store
