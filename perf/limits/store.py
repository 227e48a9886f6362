"""A store of one node with default settings, with its clients and the means to seed and measure it."""

import itertools
import re
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from dwctl.client import AdminClient
from dwctl.context import read_cluster
from dwctl.dev.layout import DevFolder
from dwctl.session import connected
from dwd.base.ids import GroupId
from dwd.meta.core.apply import Command, RegisterSession
from perf.harness.cluster import Cluster, dwctl
from perf.harness.meter import Meter
from perf.harness.seeding import StoppedCluster
from perf.harness.shard_data import BATCH, apply_commands
from perf.limits.cases import Refused
from tests.support.daemons.clients import client_at

NODE = "n1"
UNRELATED = "unrelated"
"""The bucket whose requests are measured. Cases leave it alone."""
CLIENTS = 4
READ_SECONDS = 300.0
DAILY_PASSES = ("meta.scan", "objects.lifecycle")
_DEVELOPMENT_SETTINGS = re.compile(r"^(workers|layout_settle_seconds|layout_retire_seconds) = .*\n", re.MULTILINE)


class Store:
    """`s3` is a boto3 client without retries, and `admin` is dwctl's gRPC client."""

    s3: Any
    admin: AdminClient
    cluster: Cluster
    meter: Meter

    def __init__(self, folder: Path, *, quick: bool) -> None:
        self.folder, self.quick = folder, quick
        self.config = DevFolder(root=folder).config(NODE)
        self.holds_ms: Counter[str] = Counter()
        """The longest hold of the event loop during `watch_loop`, by the place in the code."""
        self._counts = folder / "counts"
        self.environment = Meter.environment(self._counts)
        """The node gets these variables at its next start."""
        self._connection, self._watch = ExitStack(), ExitStack()
        self._is_watched = False

    def scale(self, full: int, quick: int) -> int:
        return quick if self.quick else full

    def create(self, *options: str) -> None:
        """Creates and starts the store, with these options of `dwctl dev up`."""
        self._run_dev("up", "--nodes", "1", "--profile", "auto", *options)
        self._run_dev("stop", NODE)
        self.config.write_text(_DEVELOPMENT_SETTINGS.sub("", self.config.read_text()))
        self._start()
        self.s3.create_bucket(Bucket=UNRELATED)

    def close(self) -> None:
        self._connection.close()
        dwctl(self.folder, "dev", "down", "--dir", str(self.folder), check=False)

    def dwctl(self, *arguments: str, check: bool = True) -> dict[str, Any]:
        """Runs dwctl with --json, and returns its answer. Raises Refused if it fails."""
        try:
            return dwctl(self.folder, *arguments, check=check)
        except SystemExit as failure:
            raise Refused(str(failure.code)) from None

    def back_up_and_restore(self, bucket: str, to_bucket: str, *options: str) -> None:
        """Backs up the whole store, and restores one bucket into a new one."""
        self.back_up()
        self.dwctl("restore", "vault", "--bucket", bucket, "--to-bucket", to_bucket, "--yes", *options)

    def back_up(self) -> None:
        if not (vault := self.folder / "vault").exists():
            vault.mkdir()
            recipient = self.dwctl("backup", "keygen", f"{vault}.key")["recipient"]
            self.dwctl("backup", "repo", "add", "vault", str(vault), "--recipient", recipient)
            self.dwctl("backup", "policy", "set", "nightly", "--repo", "vault")
        self.dwctl("backup", "run", "nightly")

    @contextmanager
    def stopped(self) -> Iterator[StoppedCluster]:
        """Stops the node, and starts it again afterwards. `s3` and `admin` are then new clients."""
        self._watch.close()
        self._connection.close()
        self._run_dev("stop", NODE)
        try:
            yield StoppedCluster(DevFolder(root=self.folder))
        finally:
            self._start()

    @contextmanager
    def pause_daily_passes(self) -> Iterator[None]:
        """Keeps their processor time from being counted as that of requests."""
        for worker in DAILY_PASSES:
            self.dwctl("worker", "set", worker, "--pause")
        yield
        for worker in DAILY_PASSES:
            self.dwctl("worker", "set", worker, "--resume")

    @contextmanager
    def watch_loop(self) -> Iterator[None]:
        """Records `holds_ms` anew. A start of the node does not count."""
        self.holds_ms, self._is_watched = Counter(), True
        self._begin_watch()
        try:
            yield
        finally:
            self._is_watched = False
            self._watch.close()

    def _begin_watch(self) -> None:
        holds: Counter[str]

        def keep_longest() -> None:
            self.holds_ms |= holds

        self._watch.callback(keep_longest)
        holds = self._watch.enter_context(self.meter.watch_holds())

    def _start(self) -> None:
        self._run_dev("start", NODE)
        self.cluster = Cluster.existing(self.folder)
        self.meter = Meter({NODE: self.cluster.pids[0]}, self._counts)
        self.s3 = client_at(self.cluster.s3, self.cluster.s3["endpoint"], read_seconds=READ_SECONDS, signature="s3v4")
        self.admin = self._connection.enter_context(connected(read_cluster(self.folder / "cluster.json")))
        if self._is_watched:
            self._begin_watch()

    def _run_dev(self, *arguments: str) -> None:
        dwctl(self.folder, "dev", *arguments, "--dir", str(self.folder), environment=self.environment)


def apply_offline(cluster: StoppedCluster, group: GroupId, commands: Iterable[Command]) -> None:
    """Applies the commands to a Raft group of a stopped store. Raises the first error."""
    with cluster.open_replica(group, cluster.list_replicas(group)[0]) as (machine, _):
        session = machine.position().index + 1
        remaining = itertools.chain([RegisterSession()], commands)
        while batch := list(itertools.islice(remaining, BATCH)):
            apply_commands(machine, batch, session, int(1000 * time.time()))
            machine.checkpoint()


def map_parallel[Item, Result](
    send: Callable[[Item], Result], items: Iterable[Item], *, clients: int = CLIENTS
) -> list[Result]:
    """Sends a few requests at a time, so that they share commits."""
    with ThreadPoolExecutor(clients) as pool:
        return list(pool.map(send, items))
