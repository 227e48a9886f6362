"""Runs the hosts of a store and its client, and lets days pass."""

import os
import signal
import time
from collections.abc import Callable, Sequence
from itertools import count
from pathlib import Path
from typing import Any

from dwctl.context import read_cluster
from dwctl.session import as_document, cluster_status, connected
from dwd.base.errors import DwError
from tests.ageing.client import Client
from tests.ageing.clock import step_day, today
from tests.ageing.disks import Disk, execute
from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import Daemon, clock, until
from tests.support.daemons.install import Node
from tests.support.raft.seeded import SeededRng

START_SECONDS = 180.0
HEAL_SECONDS = 120.0
NIGHT_SECONDS = 0.1
"""Workers have this much real time after a step, before the client continues."""
SETTINGS = "[gateway]\nworkers = 1\n[blocks]\ndevice_processes = true\n"


class Host(Node):
    """A machine with a metadata disk and data disks. Each device is the root of its disk, as in a container."""

    def __init__(self, root: Path, metadata_disk: Disk, disks: Sequence[Disk]) -> None:
        super().__init__(root, root.name)
        self.metadata_disk = metadata_disk.mount(root / "metadata")
        self.data = metadata_disk.path / "data"
        self.disks = [disk.mount(root / f"disk{number}") for number, disk in enumerate(disks)]
        self.running: Daemon | None = None
        self.s3_client: Any = None
        self.list_devices(self.disks)

    def list_devices(self, disks: Sequence[Disk]) -> None:
        self.configure(SETTINGS + "".join(f'[[device]]\npath = "{disk.path}"\n' for disk in disks))

    def is_running(self) -> bool:
        return self.running is not None and self.running.process.poll() is None

    def try_start(self) -> bool:
        """Returns False if the daemon refuses to start."""
        self.running = self.daemon()
        until(f"{self.name} starts or exits", lambda: not self.is_running() or self.ready(), seconds=START_SECONDS)
        return self.is_running()

    def start(self) -> None:
        assert self.try_start(), f"{self.name} did not start: {self.running.text()[-1500:]}"

    def stop(self) -> None:
        assert (code := self.running.end()) == 0, f"{self.name} stopped with exit code {code}"

    def kill(self) -> None:
        if self.running:
            self.running.end(signal.SIGKILL)

    def list_processes(self) -> list[int]:
        """Returns the daemon's process ID, and those of its gateway worker and device processes."""
        pid = self.running.process.pid
        return [pid, *map(int, execute("ps", "-o", "pid=", "--ppid", pid).split())]


class Store:
    """A cluster below `root`, and what its operator does."""

    def __init__(self, root: Path, seed: int) -> None:
        self.root, self.rng = root, SeededRng(seed)
        self.hosts: list[Host] = []
        self.client = Client(lambda: [host.s3_client for host in self.hosts if host.is_running()], seed)
        self._disk_numbers, self._host_numbers = count(), count(1)
        self._began = clock.monotonic()

    def report(self, text: str) -> None:
        print(f"{clock.monotonic() - self._began:4.0f} s  day {today():3}  {text}", flush=True)

    def draw[T](self, choices: Sequence[T]) -> T:
        return choices[self.rng.below(len(choices))]

    def create_disk(self, *, copy_of: Disk | None = None) -> Disk:
        return Disk(self.root / "pools" / str(next(self._disk_numbers)), copy_of=copy_of)

    def add_host(self, disks: Sequence[Disk]) -> Host:
        """Starts a new host with these unmounted disks. The first one creates the cluster."""
        host = Host(self.root / f"n{next(self._host_numbers)}", self.create_disk(), disks)
        if self.hosts:
            host.dwd("join", "-", stdin=self.dwctl("node", "join-token")["token"] + "\n").good()
        else:
            host.init()
            self._founder = host
            os.environ.update(host.env)
        host.s3_client = client_at(self._founder.s3_settings(), f"http://{host.s3}", read_seconds=60)
        self.hosts.append(host)
        host.start()
        return host

    def dwctl(self, *arguments: str) -> Any:
        return self._founder.dwctl(*arguments).good().json

    def ask(self, call: Callable[[Any], Any]) -> dict[str, Any]:
        """Calls the admin API from this process. Like dwctl, it renews the operator's certificate when that is due."""
        try:
            with connected(read_cluster(self._founder.operator / "cluster.json")) as client:
                return as_document(call(client))
        except DwError as error:
            raise AssertionError(error) from error

    def read_status(self) -> dict[str, Any]:
        return until("the status is read", lambda: self.ask(cluster_status))

    def pass_night(self) -> None:
        step_day()
        time.sleep(NIGHT_SECONDS)

    def pass_days(self, days: int) -> None:
        """Requires that the store serves."""
        for _ in range(days):
            self.pass_night()
            self.client.work_for_a_day()
            if today() % 3 == 0:
                self.read_status()

    def pass_day_without(self, host: Host) -> None:
        """Allows the host to fail requests. Other hosts must serve."""
        self.pass_night()
        self.client.work_during_outage()
        if self.hosts != [host]:
            self.client.work_for_a_day()

    def wait_healed(self) -> None:
        """Waits until every disk is in use and every fragment is found, then reads all objects."""
        next_night = clock.monotonic() + 5

        def is_healed() -> bool:
            nonlocal next_night
            time.sleep(0.3)
            if clock.monotonic() > next_night:
                self.pass_night()
                next_night = clock.monotonic() + 10
            status = self.ask(cluster_status)
            assert status["health"] == "healthy", status["reasons"]
            active = sorted(device["path"] for device in status["devices"] if device["state"] == "active")
            assert active == sorted(str(disk.path) for host in self.hosts for disk in host.disks), status["devices"]
            assert status["redundancy"]["blocks_degraded"] == 0, status["redundancy"]
            return bool(self.dwctl("cluster", "verify"))

        until("the store is healed", is_healed, seconds=HEAL_SECONDS)
        self.client.check_all()
