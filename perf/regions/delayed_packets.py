"""Measures the replication of dwd and MinIO between two network namespaces, whose packets VDE's wirefilter delays.

Each side is one node with one drive, and the link uses TLS. Both systems replicate while the client uploads, and are
timed from its start until the last object has arrived. Packets pass through wirefilter also without delay.
"""

import os
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from functools import partial
from pathlib import Path

from dwctl.context import read_cluster
from dwctl.session import connected
from perf.harness.cluster import Store
from perf.harness.federation import DELIVERY_SECONDS, until
from perf.peers import minio
from perf.peers.s3_server import ACCESS_KEY, SECRET_KEY, Peer
from perf.regions.backlogs import BACKLOGS, BUCKET, TRIP_MS, Backlog, await_delivery
from tests.partitions.hosts import BRIDGE, Host, ip, make_bridge

PROGRAMS = ("vde_switch", "wirefilter", "minio", "mc")
MINIO_PORT = 9000
QUEUED_PACKETS = 20_000


class ReplicatedMinIO(Peer):
    """Two servers. The first replicates the bucket to the second."""

    name = "MinIO"

    def __init__(self, folder: Path, near: Host, far: Host) -> None:
        super().__init__(folder)
        self._hosts, self._uploaded = (near, far), 0

    def up(self) -> None:
        folders = [self.folder / f"certs-{host.name}" for host in self._hosts]
        certificates = map(minio.write_certificates, folders, (host.address for host in self._hosts), strict=True)
        trusted = "".join(certificate.read_text() for certificate in certificates)
        (bundle := self.folder / "trusted.crt").write_text(trusted)
        environment = {**minio.ENVIRONMENT, "SSL_CERT_FILE": str(bundle), "MC_UPDATE": "off"}
        for host, certs in zip(self._hosts, folders, strict=True):
            address, drive = f"{host.address}:{MINIO_PORT}", str(self._place(host.name))
            command = host.inside("minio", "server", f"--address={address}", f"--certs-dir={certs}", drive)
            self._spawn(host.name, command, environment=environment)
            self.authority = certs / "public.crt"  # OpenSSL would try only one of two with the same subject
            self._answering(f"https://{address}/minio/health/cluster", until_ok=True)
            environment[f"MC_HOST_{host.name}"] = f"https://{ACCESS_KEY}:{SECRET_KEY}@{address}"
        for line in (
            f"mb --with-versioning near/{BUCKET} far/{BUCKET}",
            f"replicate add near/{BUCKET} --priority 1 --remote-bucket {environment['MC_HOST_far']}/{BUCKET}",
        ):
            variables = {**os.environ, **environment, "HOME": str(self.folder)}
            subprocess.run(["mc", *line.split()], env=variables, stdout=subprocess.DEVNULL, check=True)
        self.authority = folders[0] / "public.crt"
        self._serving(f"https://{self._hosts[0].address}:{MINIO_PORT}")

    def replicate(self, backlog: Backlog) -> None:
        """Counts on the far drive, since a listing would cross the link."""
        backlog.upload(self)
        self._uploaded += backlog.objects
        list_arrived = partial((self.folder / "far" / BUCKET).glob, "*/*")
        until("MinIO has replicated", lambda: len(list(list_arrived())) >= self._uploaded, DELIVERY_SECONDS)


def prepare() -> None:
    """Runs this program again in a network namespace of its own."""
    if missing := [program for program in PROGRAMS if shutil.which(program) is None]:
        sys.exit(f"--packets needs these programs on PATH: {', '.join(missing)}")
    minio.enter_namespace()


def measure(folder: Path, backlogs: Sequence[Backlog]) -> None:
    make_bridge()
    with ExitStack() as stack:
        near, far = Host(folder, "near", "10.77.0.1", stack), Host(folder, "far", "10.77.0.2", stack)
        set_delay = _insert_wirefilter(folder, far, stack)

        def measure_system(name: str, replicate: Callable[[Backlog], None]) -> None:
            replicate(BACKLOGS[1].divide(12))
            seconds = {}
            for trip_ms in (0, TRIP_MS):
                set_delay(trip_ms)
                for backlog in backlogs:
                    began = time.monotonic()
                    replicate(backlog)
                    seconds[backlog, trip_ms] = time.monotonic() - began
            for backlog in backlogs:
                backlog.print_rates(name, seconds[backlog, 0], seconds[backlog, TRIP_MS])
            set_delay(0)

        with _run_regions(near, far) as replicate:
            measure_system("dwd", replicate)
        peer = ReplicatedMinIO(folder / "minio", near, far)
        stack.callback(peer.down)
        peer.up()
        measure_system(peer.name, peer.replicate)


@contextmanager
def _run_regions(near: Host, far: Host) -> Iterator[Callable[[Backlog], None]]:
    for host in (near, far):
        host.init()
        host.start()
    until("both nodes serve", lambda: near.passes("ready") and far.passes("ready"))
    near.dwctl("region", "init", "eu", "--endpoint", near.regions, "--yes").good()
    (token := far.root / "token").write_text(near.dwctl("region", "invite", "us").good().json["token"])
    far.dwctl("region", "join", "--token-file", str(token), "--endpoint", far.regions, "--yes").good()
    store = Store()
    store.s3 = {**near.s3_settings(), "endpoint": f"http://{near.s3}"}
    store.make_bucket(BUCKET)
    near.await_dwctl("geo", "sync", "--wait")
    with connected(read_cluster(near.operator / "cluster.json")) as client:

        def replicate(backlog: Backlog) -> None:
            backlog.upload(store)
            await_delivery(client)

        yield replicate
    near.kill()
    far.kill()


def _insert_wirefilter(folder: Path, host: Host, stack: ExitStack) -> Callable[[int], None]:
    """Moves the host behind wirefilter. Returns a function that sets the round trip, and waits until it shows."""
    ip("link add behind up type bridge")
    ip(f"link set v-{host.name} master behind")
    for tap, bridge in (("inner", "behind"), ("outer", BRIDGE)):
        ip(f"tuntap add {tap} mode tap")
        ip(f"link set {tap} master {bridge} txqueuelen {QUEUED_PACKETS} up")
    log, hub = stack.enter_context((folder / "vde.log").open("wb")), folder / "hub"
    running_filter = stack.enter_context(ExitStack())

    def start(owner: ExitStack, *command: str) -> None:
        """Both programs end when their input does."""
        process = owner.enter_context(subprocess.Popen(command, stdin=subprocess.PIPE, stdout=log, stderr=log))
        owner.callback(process.kill)

    def set_delay(trip_ms: int) -> None:
        running_filter.close()
        start(running_filter, "wirefilter", "-v", f"{hub}:tap://outer", "-d", str(trip_ms / 2))
        until(f"the round trip is {trip_ms} ms", lambda: abs(_measure_round_trip_ms(host) - trip_ms) < TRIP_MS / 10)

    start(stack, "vde_switch", "--hub", "--tap", "inner", "--sock", str(hub))
    until("the hub runs", (hub / "ctl").exists)
    set_delay(0)
    return set_delay


def _measure_round_trip_ms(host: Host) -> float:
    """A connection is accepted or refused after one round trip."""
    with socket.socket() as probe:
        probe.settimeout(1)
        began = time.monotonic()
        probe.connect_ex((host.address, MINIO_PORT))
        return 1000 * (time.monotonic() - began)
