"""Ceph as a yardstick: one monitor, six OSDs on sparse files, erasure code 4+2, and the RADOS gateway.

It is the peer that promises what dwd does: objects are erasure coded and synced before they are acknowledged. On Debian
`apt-get install --no-install-recommends ceph-mon ceph-osd radosgw` brings its programs. No system service is needed:
all daemons are children of this process, listen on the loopback address, and keep everything in one folder.

Hazard: the daemons do not authenticate each other, so any user of this machine can command them while they run.
"""

import shutil
import subprocess
import sys
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from perf.harness.consensus_system import free_ports
from perf.peers.s3_server import ACCESS_KEY, SECRET_KEY, START_SECONDS, Peer

PROGRAMS = ("ceph", "ceph-mon", "ceph-osd", "monmaptool", "radosgw", "radosgw-admin")
DATA, PARITY = 4, 2
DATA_POOL, DATA_GROUPS = "default.rgw.buckets.data", "32"
CONFIGURATION = """\
[global]
fsid = {fsid}
mon_host = {monitor}
public_addr = 127.0.0.1
cluster_addr = 127.0.0.1
auth_cluster_required = none
auth_service_required = none
auth_client_required = none
ms_mon_client_mode = crc
run_dir = {folder}
crash_dir = {folder}/crash
admin_socket = ""
log_file = {folder}/$name.log
mon_cluster_log_file = {folder}/cluster.log
mon_data = {folder}/mon
mon_data_avail_crit = 1
paxos_propose_interval = 0.1
osd_data = {folder}/osd-$id
osd_crush_chooseleaf_type = 0
osd_pool_default_pg_num = 8
osd_pool_default_pg_autoscale_mode = off
bluestore_block_create = true
bluestore_block_size = 10G
rgw_data = {folder}/rgw
rgw_frontends = beast endpoint=127.0.0.1:{port} tcp_nodelay=1
debug_rgw = 0
"""
ONE_COPY = "osd_pool_default_size = 1\n"


class Ceph(Peer):
    name = "Ceph"
    note = "Ceph: erasure code 4+2 on six OSDs, synced, no TLS or authentication between daemons, one S3 gateway"

    def __init__(self, folder: Path, *, coded: bool = True) -> None:
        """Without `coded`, one OSD holds one copy, which is enough for tests of the gateway."""
        super().__init__(folder)
        self._coded = coded
        self._configuration = folder / "ceph.conf"

    @staticmethod
    def installed() -> bool:
        return all(map(shutil.which, PROGRAMS))

    def up(self) -> None:
        self.folder.mkdir(parents=True)
        monitor_port, port = free_ports(2)
        fsid, monitor, monitors = str(uuid.uuid4()), f"[v2:127.0.0.1:{monitor_port}]", str(self.folder / "monmap")
        settings = CONFIGURATION.format(fsid=fsid, monitor=monitor, folder=self.folder, port=port)
        self._configuration.write_text(settings if self._coded else settings + ONE_COPY)
        self._run("monmaptool", "--create", "--fsid", fsid, "--addv", "a", monitor, monitors)
        self._run("ceph-mon", "--id", "a", "--mkfs", "--monmap", monitors)
        self._daemon("ceph-mon", "a")
        with ThreadPoolExecutor(DATA + PARITY) as pool:
            for number in pool.map(self._make_osd, range(DATA + PARITY if self._coded else 1)):
                self._daemon("ceph-osd", number)
        if self._coded:
            code = (f"k={DATA}", f"m={PARITY}", "crush-failure-domain=osd")
            self._run("ceph", "osd", "erasure-code-profile", "set", "coded", *code)
            self._run("ceph", "osd", "pool", "create", DATA_POOL, DATA_GROUPS, DATA_GROUPS, "erasure", "coded")
        keys = (f"--access-key={ACCESS_KEY}", f"--secret-key={SECRET_KEY}")
        self._run("radosgw-admin", "user", "create", "--uid=yardstick", "--display-name=yardstick", *keys)
        self._daemon("radosgw", "gateway")
        self._serving(f"http://127.0.0.1:{port}")
        if any(member.poll() is not None for member in self._members):
            sys.exit(f"a daemon of Ceph has ended:\n{self._last_words()}")

    def _make_osd(self, number: int) -> str:
        """Register and format an OSD, and return its id."""
        identity = str(uuid.uuid4())
        self._place(f"osd-{number}")
        self._run("ceph", "osd", "new", identity, str(number))
        self._run("ceph-osd", "--id", str(number), "--mkfs", "--osd-uuid", identity, "--no-mon-config")
        return str(number)

    def _daemon(self, program: str, name: str) -> None:
        self._spawn(f"{program}-{name}", [program, "--conf", str(self._configuration), "--id", name, "--foreground"])

    def _run(self, program: str, *arguments: str) -> None:
        command = [program, "--conf", str(self._configuration), *arguments]
        try:
            done = subprocess.run(command, capture_output=True, text=True, check=False, timeout=START_SECONDS)
        except subprocess.TimeoutExpired:
            sys.exit(f"{program} did not end in {START_SECONDS:.0f} s:\n{self._last_words()}")
        if done.returncode:
            sys.exit(f"{program} failed ({done.returncode}):\n{done.stderr}")
