"""MinIO as a yardstick: six processes with one drive each, erasure code 4+2, synced, and TLS to clients and peers.

The program is conda-forge's `minio-server`. It is never a dependency of this project.
"""

from __future__ import annotations

import os
import shutil
import sys
import time

from dwctl.dev.tls import self_signed
from perf.harness.aims import MINIO
from perf.harness.consensus_system import free_ports
from perf.peers.s3_server import ACCESS_KEY, SECRET_KEY, Peer

NODES = 6
ADDRESS = "10.0.0.1"
IN_NAMESPACE = "PERF_NAMESPACE"
ENVIRONMENT = {
    "MINIO_ROOT_USER": ACCESS_KEY,
    "MINIO_ROOT_PASSWORD": SECRET_KEY,
    "MINIO_STORAGE_CLASS_STANDARD": "EC:2",
    "MINIO_CI_CD": "1",  # accepts drives on the root file system
    "MINIO_UPDATE": "off",
    "MINIO_CALLHOME_ENABLE": "off",
    "MINIO_BROWSER": "off",
}


def enter_namespace() -> None:
    """Runs this program again in a network namespace that has `ADDRESS`: in a container, MinIO refuses loopback."""
    if IN_NAMESPACE not in os.environ:
        setup = f'ip link set lo up && ip address add {ADDRESS} dev lo && exec "$@"'
        command = ["unshare", "--map-root-user", "--net", "sh", "-c", setup, "sh", *sys.orig_argv]
        os.execvpe(command[0], command, {**os.environ, IN_NAMESPACE: "1"})


class MinIO(Peer):
    name = MINIO
    note = "MinIO: six processes, 4+2, synced, TLS everywhere"

    @staticmethod
    def installed() -> bool:
        return shutil.which("minio") is not None

    def up(self) -> None:
        """Needs `enter_namespace`."""
        certificates = self.folder / "certs"
        (certificates / "CAs").mkdir(parents=True)
        key, certificate = self_signed(ADDRESS)
        for name, text in (("CAs/own.crt", certificate), ("public.crt", certificate), ("private.key", key)):
            (certificates / name).write_text(text)
        self.authority = certificates / "public.crt"
        addresses = [f"{ADDRESS}:{port}" for port in free_ports(NODES)]
        drives = [f"https://{address}{self._place(f'drive-{at}')}" for at, address in enumerate(addresses)]
        for at, address in enumerate(addresses):
            self._last = ["minio", "server", f"--address={address}", f"--certs-dir={certificates}", *drives]
            self._spawn(f"minio-{at}", self._last, environment=ENVIRONMENT)
        endpoints = [f"https://{address}" for address in addresses]
        for endpoint in endpoints:
            self._answering(f"{endpoint}/minio/health/cluster", until_ok=True)
        self._serving(endpoints[0])
        self.s3["endpoints"] = endpoints

    def heal_last_drive(self, bucket: str, seconds: float) -> float:
        """Empties the drive of the last node. Returns the bytes a second from its first healed part to its last."""
        drive = self.folder / f"drive-{NODES - 1}"
        parts = list((drive / bucket).rglob("part.*"))
        self._members[-1].kill()
        _ = self._members[-1].wait()
        shutil.rmtree(drive)
        drive.mkdir()
        self._spawn("minio-again", self._last, environment=ENVIRONMENT)
        until = time.monotonic() + seconds
        while not all(one.exists() for one in parts):
            if time.monotonic() > until:
                sys.exit(f"MinIO has not healed after {seconds:.0f} s:\n{self._last_words()}")
            time.sleep(0.5)
        healed = [one.stat() for one in parts]
        times = [one.st_mtime for one in healed]
        return sum(one.st_size for one in healed) / (max(times) - min(times))
