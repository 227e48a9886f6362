"""A cluster of real daemons on loop devices, its objects, and the ways to destroy parts of it."""

import hashlib
import shutil
import signal
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from itertools import count
from pathlib import Path

from botocore.exceptions import BotoCoreError, ClientError

from dwd.base.units import KIB, MIB
from tests.ageing.disks import Disk
from tests.support import child_processes
from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import clock, run, until
from tests.support.daemons.install import Node

METADATA_DISK = 0
METADATA_DISK_MIB = 640
SIZES = (2 * KIB, 40 * KIB, 600 * KIB)
"""An object in the metadata, one that is replicated, and one that is erasure-coded."""
DEAD_AFTER_SECONDS = 15
START_SECONDS = 240.0
STOP_SECONDS = 90.0
"""The TimeoutStopSec of the systemd unit."""
SERVE_SECONDS = 90.0


class FalseClaim(Exception):
    """What happened contradicts what dwd said would happen."""


@dataclass
class Shape:
    """A machine. `disks` are sizes in MiB, and `devices` names each device's disk: from 1, or METADATA_DISK.

    Without `devices`, a node that is no arbiter has the default one inside data_dir. The disk with identity_dir is the
    system disk, which also has root's home directory.
    """

    zone: str
    disks: tuple = (256,)
    devices: tuple = (1,)
    identity_on_metadata_disk: bool = True
    is_arbiter: bool = False

    def list_device_disks(self):
        return self.devices or (() if self.is_arbiter else (METADATA_DISK,))


class Host(Node):
    """A machine. `is_on` is false while it is switched off, and once it is destroyed."""

    def __init__(self, site, name, shape):
        super().__init__(site.root / name, name, source=site.source)
        self.shape, self.daemon_now, self.s3_client = shape, None, None
        self.is_on = True
        sizes = (METADATA_DISK_MIB, *shape.disks)
        self.disks = [site.create_disk(size).mount(self.root / f"disk{number}") for number, size in enumerate(sizes)]
        self.data = self.disks[METADATA_DISK].path / "data"
        if shape.identity_on_metadata_disk:
            self.identity = self.disks[METADATA_DISK].path / "identity"
        self.home = self.identity.parent / "root"
        self.device_paths = [self.disks[disk].path / f"d{number}" for number, disk in enumerate(shape.devices)]
        for path in self.device_paths:
            path.mkdir()
        devices = "".join(f'[[device]]\npath = "{path}"\n' for path in self.device_paths)
        blocks = "" if site.has_default_timers else f"[blocks]\ndead_after_seconds = {DEAD_AFTER_SECONDS}\n"
        arbiter = "[arbiter]\nenabled = true\n" if shape.is_arbiter else ""
        self.configure(f"[gateway]\n{blocks}{arbiter}{devices}")
        if not shape.devices and not shape.is_arbiter:
            self.device_paths = [self.data / "devices/d0"]
        self.config.write_text(self.config.read_text().replace(f'"z-{name}"', f'"{shape.zone}"'))

    def is_running(self):
        return self.daemon_now is not None and self.daemon_now.process.poll() is None

    def run_dwctl(self, *arguments):
        """Runs dwctl as root of this machine, with only the contexts that this machine has."""
        return run("dwctl.main", *arguments, env={"XDG_CONFIG_HOME": str(self.home / ".config")}, source=self.source)

    def launch(self):
        self.daemon_now, self.is_on = self.daemon(), True

    def start(self):
        self.launch()
        until(f"{self.name} starts", lambda: not self.is_running() or self.ready(), seconds=START_SECONDS)
        assert self.is_running(), f"{self.name} did not start: {self.daemon_now.text()[-1500:]}"

    def switch_off(self):
        """Stops the daemon as systemd does at a shutdown. Raises FalseClaim unless it exits cleanly and in time."""
        self.daemon_now.process.send_signal(signal.SIGTERM)
        until(f"{self.name} stops", lambda: not self.is_running(), seconds=STOP_SECONDS)
        self.is_on = False
        if code := self.daemon_now.end():
            raise FalseClaim(f"{self.name} exits with {code} at a clean stop")

    def kill(self):
        if self.daemon_now is not None:
            self.daemon_now.end(signal.SIGKILL)


@dataclass
class Site:
    """`source` is the tree that dwd and dwctl come from, or None for this one.

    The operator's directory is on `operator_host`, and is lost with it. The test has its own copy, with which it builds
    the cluster and observes it, but runs no printed command.
    """

    root: Path
    source: Path | None
    has_default_timers: bool = False
    heeds_conditions: bool = True
    """Whether the operator skips the commands whose comment says that they are not needed. A shell runs them all."""
    operator_host: Host | None = None
    is_repair_paused: bool = False
    hosts: dict = field(default_factory=dict)
    buckets: list = field(default_factory=list)
    objects: dict = field(default_factory=dict)
    """The size of each acknowledged object, and the time of its acknowledgment, by bucket and key."""
    _disks: list = field(default_factory=list)
    _numbers: count = field(default_factory=count)
    _began: float = field(default_factory=clock.monotonic)

    def report(self, text):
        print(f"{clock.monotonic() - self._began:4.0f} s  {text}", flush=True)

    def close(self):
        for host in self.hosts.values():
            host.kill()
        for disk in self._disks:
            disk.destroy()

    # -- hardware ------------------------------------------------------------------------------------------------

    def create_disk(self, mib):
        self._disks.append(Disk(self.root / "pools" / str(next(self._numbers)), size_bytes=mib * MIB))
        return self._disks[-1]

    def add_hosts(self, shapes, create_token=None):
        """Starts new hosts. The first of all creates the cluster."""
        joining = []
        for shape in shapes:
            name = f"n{len(self.hosts) + 1}"
            host = self.hosts[name] = Host(self, name, shape)
            if len(self.hosts) == 1:
                host.dwd("init", "--operator-dir", str(host.home / "operator")).good()
                shutil.copytree(host.home / "operator", host.operator)
                host.start()
                host.run_dwctl("context", "use", str(host.home / "operator")).good()
                self.operator_host = host
                child_processes.require_running(host.daemon_now.process.pid)
            else:
                token = (create_token or self._create_token)()
                host.dwd("join", "-", stdin=f"{token}\n").good()
                joining.append(host)
            host.s3_client = client_at(self.hosts["n1"].s3_settings(), f"http://{host.s3}", read_seconds=30)
        with ThreadPoolExecutor() as pool:
            list(pool.map(Host.start, joining))
        self.dwctl("status")  # dwctl learns the new addresses
        if self.can_operate():
            self.operator_host.run_dwctl("status")

    def _create_token(self):
        return until("a join token is issued", lambda: self.dwctl("node", "join-token").good().json["token"])

    def list_running(self):
        return [host for host in self.hosts.values() if host.is_running()]

    def destroy(self, names, disks):
        """Ends these nodes with all their disks, and the single `disks`, each given as (node name, disk number)."""
        stopped = {*names, *(name for name, number in disks if number == METADATA_DISK)}
        for name in stopped:
            self.hosts[name].daemon_now.process.send_signal(signal.SIGKILL)
        for name in stopped:
            self.hosts[name].kill()
        for name, number in {*disks, *((n, number) for n in names for number in range(len(self.hosts[n].disks)))}:
            self.hosts[name].disks[number].cut_power()
        for host in (self.hosts[name] for name in stopped):
            host.is_on = host.name not in names
            if host is self.operator_host and (host.name in names or host.shape.identity_on_metadata_disk):
                self.operator_host = None
        for name in names:
            if not self.hosts[name].shape.identity_on_metadata_disk:
                shutil.rmtree(self.hosts[name].identity)

    def replace_metadata_disk(self, host):
        dead = host.disks[METADATA_DISK]
        dead.destroy()
        self._disks.remove(dead)
        host.disks[METADATA_DISK] = self.create_disk(METADATA_DISK_MIB).mount(dead.path)

    # -- the operator --------------------------------------------------------------------------------------------

    def dwctl(self, *arguments):
        return run("dwctl.main", *arguments, "--json", env=self.hosts["n1"].env, source=self.source)

    def can_operate(self):
        return self.operator_host is not None and self.operator_host.is_on

    def keep_operator_elsewhere(self):
        """Moves the operator's directory to a machine outside the cluster."""
        if not (self.root / "desk").exists():
            self.operator_host = Host(self, "desk", Shape("", (), (), identity_on_metadata_disk=False))
            self.operator_host.run_dwctl("context", "use", str(self.hosts["n1"].operator)).good()

    def resume_repair(self):
        """Ends the pause with which a history keeps a repair unfinished."""
        if self.is_repair_paused:
            ran = self.dwctl("worker", "set", "blocks.repair", "--resume")
            assert ran.code == 0 or "worker.not_everywhere" in ran.err, ran.err  # dead nodes do not respond
            self.is_repair_paused = False

    def read_status(self):
        return until("the status is read", lambda: (status := self.dwctl("status").json)["devices"] and status)

    def map_devices(self):
        """Returns the node name and disk number of each device that works, by device ID."""
        places = {
            str(path): (host.name, disk)
            for host in self.list_running()
            for path, disk in zip(host.device_paths, host.shape.list_device_disks(), strict=True)
        }
        working = (device for device in self.read_status()["devices"] if device["state"] in {"active", "full"})
        return {device["id"]: places[device["path"]] for device in working if device["path"] in places}

    # -- the client ----------------------------------------------------------------------------------------------

    def write(self, sizes=SIZES, buckets=None, seconds=SERVE_SECONDS):
        """Writes an object of each size to each bucket. Raises FalseClaim if one is not acknowledged in time."""
        targets = [(bucket, f"{next(self._numbers):04}", size) for bucket in buckets or self.buckets for size in sizes]

        def put(target):
            bucket, key, size = target
            body = make_content(bucket, key, size)
            self._retry(f"PUT {bucket}/{key}", lambda s3: s3.put_object(Bucket=bucket, Key=key, Body=body), seconds)
            self.objects[bucket, key] = size, clock.monotonic()

        with ThreadPoolExecutor(4) as pool:
            list(pool.map(put, targets))

    def find_refusal(self, bucket):
        """Writes one object that needs a block. Returns the message that refuses it, or "" if it is stored."""
        key, size = f"{next(self._numbers):04}", SIZES[-1]

        def put(s3):
            try:
                s3.put_object(Bucket=bucket, Key=key, Body=make_content(bucket, key, size))
            except ClientError as error:
                if "block written now" not in (message := error.response["Error"]["Message"]):
                    raise
                return message
            self.objects[bucket, key] = size, clock.monotonic()
            return ""

        return self._retry(f"PUT {bucket}/{key}", put)

    def read_all(self):
        """Reads every acknowledged object. Raises FalseClaim if one is unreadable for long, or wrong."""

        def check(target):
            bucket, key = target
            body = self._retry(f"GET {bucket}/{key}", lambda s3: s3.get_object(Bucket=bucket, Key=key)["Body"].read())
            if body != make_content(bucket, key, self.objects[target][0]):
                raise FalseClaim(f"{bucket}/{key} has wrong content")

        with ThreadPoolExecutor(4) as pool:
            try:
                list(pool.map(check, self.objects))
            finally:
                pool.shutdown(cancel_futures=True)

    def _retry(self, what, request, seconds=SERVE_SECONDS):
        """Tries the running nodes in turn, as a client behind a load balancer does."""

        def attempt():
            hosts = self.list_running()
            assert hosts, "no node runs"
            try:
                return [request(hosts[next(self._numbers) % len(hosts)].s3_client)]
            except (BotoCoreError, ClientError) as error:
                raise AssertionError(error) from error

        try:
            return until(what, attempt, seconds=seconds)[0]
        except AssertionError as error:
            raise FalseClaim(str(error)) from error


def make_content(bucket, key, size):
    return hashlib.shake_128(f"{bucket}/{key}".encode()).digest(size)
