"""A development federation to measure and to show: eu and us store objects, and ap is a witness."""

import signal
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from obstore.store import S3Store

from dwctl.context import read_cluster
from dwctl.dev import links
from dwctl.dev.layout import DevFolder
from dwctl.session import connected
from perf.harness.cluster import Cluster, dwctl

PATIENCE_SECONDS = 120.0
DELIVERY_SECONDS = 3_600.0
POLL_SECONDS = 0.25


class Federation:
    """The regions in one `dwctl dev` directory. All use the first region's access key."""

    def __init__(self, folder: Path, document: dict[str, Any], root: Path | None = None) -> None:
        self.folder, self._root = folder, root
        self.regions = {name: Cluster.existing(folder / name) for name in document["regions"]}
        for name, cluster in self.regions.items():
            cluster.s3 = document["regions"][name]["s3"]

    def dwctl(self, region: str, *arguments: str, check: bool = True) -> dict[str, Any]:
        return dwctl(self.folder / region, *arguments, check=check, root=self._root)

    def dev(self, *arguments: str) -> None:
        dwctl(self.folder, "dev", *arguments, "--dir", str(self.folder), root=self._root)

    def store(self, region: str, bucket: str) -> S3Store:
        """Returns a client of the region's first node."""
        return store_of(self.regions[region].s3, bucket)

    def bucket(self, name: str) -> str:
        """Creates a bucket in eu, and waits until an object of it has reached us."""
        self.dwctl("eu", "bucket", "create", name)
        self.store("eu", name).put("first", b"")
        self.delivered("eu")
        return name

    def delivered(self, region: str) -> None:
        """Waits until the region proves that all its writes have arrived."""
        with connected(read_cluster(self.folder / region / "cluster.json")) as client:
            request = client.geo_pb.GeoLagRequest()
            until("lag is zero", lambda: not client.ask(client.geo.GeoLag, request).backlogs, DELIVERY_SECONDS)

    def carried_bytes(self) -> int:
        """Returns what has passed between eu and us, both ways together."""
        carried = links.fetch_byte_counts(DevFolder(root=self.folder))
        return carried["eu", "us"] + carried["us", "eu"]


def store_of(s3: Mapping[str, Any], bucket: str, *, retries: int = 0) -> S3Store:
    """Returns a client that repeats a failed request so many times."""
    return S3Store(
        bucket,
        endpoint=s3["endpoint"],
        access_key_id=s3["access_key"],
        secret_access_key=s3["secret_key"],
        region=s3["region"],
        client_options={"allow_http": True, "timeout": "60s"},
        retry_config={"max_retries": retries},
    )


@contextmanager
def federation(folder: Path, *, nodes: int, root: Path | None = None) -> Iterator[Federation]:
    """Runs a federation for the time of the block, and leaves no process behind, not even after SIGTERM.

    With `root`, it runs the code of that tree.
    """
    size = ("--regions", "eu,us,ap", "--witness", "ap", "--nodes", str(nodes))
    before = signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    try:
        yield Federation(folder, dwctl(folder, "dev", "up", *size, "--dir", str(folder), root=root), root)
    finally:
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        dwctl(folder, "dev", "down", "--dir", str(folder), check=False, root=root)
        signal.signal(signal.SIGTERM, before)


def until(what: str, holds: Callable[[], object], seconds: float = PATIENCE_SECONDS) -> None:
    """Waits for a condition, and ends the program when it does not come."""
    deadline = time.monotonic() + seconds
    while not holds():
        if time.monotonic() > deadline:
            sys.exit(f"not within {seconds:.0f} s: {what}")
        time.sleep(POLL_SECONDS)
