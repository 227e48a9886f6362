"""MinIO as a yardstick: six processes with one drive each, erasure code 4+2, synced, and TLS to clients and peers.

The program is conda-forge's `minio-server`. It is never a dependency of this project.
"""

import base64
import os
import shutil
import subprocess
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

from dwctl.dev.tls import create_self_signed_certificate
from perf.harness.aims import MINIO
from perf.harness.consensus_system import free_ports
from perf.peers.s3_server import ACCESS_KEY, SECRET_KEY, Peer

NODES = 6
ADDRESS = "10.0.0.1"
IN_NAMESPACE = "PERF_NAMESPACE"
ENVIRONMENT = {
    "MINIO_ROOT_USER": ACCESS_KEY,
    "MINIO_ROOT_PASSWORD": SECRET_KEY,
    "MINIO_CI_CD": "1",  # accepts drives on the root file system
    "MINIO_UPDATE": "off",
    "MINIO_CALLHOME_ENABLE": "off",
    "MINIO_BROWSER": "off",
}
WITH_PARITY = {**ENVIRONMENT, "MINIO_STORAGE_CLASS_STANDARD": "EC:2"}


def enter_namespace() -> None:
    """Runs this program again in a network namespace that has `ADDRESS`: in a container, MinIO refuses loopback."""
    if IN_NAMESPACE not in os.environ:
        setup = f'ip link set lo up && ip address add {ADDRESS} dev lo && exec "$@"'
        command = ["unshare", "--map-root-user", "--net", "sh", "-c", setup, "sh", *sys.orig_argv]
        os.execvpe(command[0], command, {**os.environ, IN_NAMESPACE: "1"})


def write_certificates(folder: Path, address: str) -> Path:
    """Fills a folder for `--certs-dir`, and returns the certificate that clients must trust."""
    (folder / "CAs").mkdir(parents=True)
    key, certificate = create_self_signed_certificate(address)
    for name, text in (("CAs/own.crt", certificate), ("public.crt", certificate), ("private.key", key)):
        (folder / name).write_text(text)
    return folder / "public.crt"


class MinIO(Peer):
    name = MINIO
    note = "MinIO: six processes, 4+2, synced, TLS everywhere"

    @staticmethod
    def installed() -> bool:
        return shutil.which("minio") is not None

    def up(self) -> None:
        """Needs `enter_namespace`."""
        certificates = self.folder / "certs"
        self.authority = write_certificates(certificates, ADDRESS)
        addresses = [f"{ADDRESS}:{port}" for port in free_ports(NODES)]
        drives = [f"https://{address}{self._place(f'drive-{at}')}" for at, address in enumerate(addresses)]
        for at, address in enumerate(addresses):
            self._last = ["minio", "server", f"--address={address}", f"--certs-dir={certificates}", *drives]
            self._spawn(f"minio-{at}", self._last, environment=WITH_PARITY)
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
        self._spawn("minio-again", self._last, environment=WITH_PARITY)
        until = time.monotonic() + seconds
        while not all(one.exists() for one in parts):
            if time.monotonic() > until:
                sys.exit(f"MinIO has not healed after {seconds:.0f} s:\n{self._last_words()}")
            time.sleep(0.5)
        healed = [one.stat() for one in parts]
        times = [one.st_mtime for one in healed]
        return sum(one.st_size for one in healed) / (max(times) - min(times))


class MinIOOnDisks(Peer):
    """One process on loopback that stores 4+2 on the given drives. They keep their data when it is down."""

    name = MINIO
    note = "MinIO: one process, six drives, 4+2"

    def __init__(self, folder: Path, drives: Sequence[Path]) -> None:
        super().__init__(folder)
        self._drives = drives

    def up(self) -> None:
        self.folder.mkdir(parents=True, exist_ok=True)
        address = f"127.0.0.1:{free_ports(1)[0]}"
        command = ["minio", "server", f"--address={address}", *map(str, self._drives)]
        self._spawn("minio", command, environment=WITH_PARITY)
        self._answering(f"http://{address}/minio/health/cluster", until_ok=True)
        self._serving(f"http://{address}")


class SingleMinIO(Peer):
    """One process with one drive on loopback, as the source of a migration. `mc` knows it as "old"."""

    name = MINIO
    note = "MinIO: one process, one drive"

    @staticmethod
    def installed() -> bool:
        return all(map(shutil.which, ("minio", "mc")))

    def up(self, *, tls: bool = False) -> None:
        self.folder.mkdir(parents=True, exist_ok=True)
        address = f"127.0.0.1:{free_ports(1)[0]}"
        key = f"key:{base64.b64encode(os.urandom(32)).decode()}"
        command = ["minio", "server", f"--address={address}", str(self._place("drive"))]
        if tls:
            self.authority = write_certificates(self.folder / "certs", "127.0.0.1")
            command.insert(2, f"--certs-dir={self.authority.parent}")
        endpoint = f"{'https' if tls else 'http'}://{address}"
        self._spawn("minio", command, environment={**ENVIRONMENT, "MINIO_KMS_SECRET_KEY": key})
        self._answering(f"{endpoint}/minio/health/cluster", until_ok=True)
        self._serving(endpoint)

    def mc(self, *arguments: str, **aliases: Mapping[str, str]) -> str:
        """Runs `mc` in the folder, and returns its output. `aliases` are the S3 settings of further servers."""
        hosts = {
            f"MC_HOST_{alias}": s3["endpoint"].replace("//", f"//{s3['access_key']}:{s3['secret_key']}@")
            for alias, s3 in {"old": self.s3, **aliases}.items()
        }
        environment = {**os.environ, **hosts, "HOME": str(self.folder), "MC_UPDATE": "off"}
        done = subprocess.run(
            ["mc", *arguments],
            cwd=self.folder,
            env=environment,
            capture_output=True,
            text=True,
            check=False,
            timeout=900,
        )
        if done.returncode:
            sys.exit(f"mc {arguments[0]} failed: {done.stderr}{done.stdout}")
        return done.stdout

    def add_policy(self, name: str, document: str) -> None:
        _ = (self.folder / "policy.json").write_text(document)
        _ = self.mc("admin", "policy", "create", "old", name, "policy.json")

    def export(self) -> tuple[str, str]:
        """Returns the paths of the exports of IAM and of the buckets."""
        for old in self.folder.glob("old-*.zip"):
            old.unlink()
        for what in ("iam", "bucket"):
            _ = self.mc("admin", "cluster", what, "export", "old")
        return str(self.folder / "old-iam-info.zip"), str(next(self.folder.glob("old-*bucket-metadata.zip")))

    def as_remote(self) -> tuple[list[str], dict[str, str]]:
        """Returns the arguments and the environment with which dwctl adds it as the remote "minio"."""
        keys = {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY}
        return ["remote", "add", "minio", "--endpoint", self.s3["endpoint"]], keys
