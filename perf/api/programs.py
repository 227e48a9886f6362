"""Real programs as kinds of call for `bench_calls`. Those that are not installed are left out."""

import os
import shutil
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from random import Random

from perf.api.calls import PLAIN, Call, Client
from perf.harness.aims import KIB, MIB

FILES, FILE_BYTES_MIN, FILE_BYTES_MAX, LARGE_MIB = 1_000, 200, 210 * KIB, 256


class Programs:
    """Runs programs on files in `folder`, whose sizes are drawn from a seed."""

    def __init__(self, folder: Path, seed: int) -> None:
        self._folder, self._seed = folder, seed

    def list_calls(self) -> list[Call]:
        return [
            Call(
                name, lambda c, n, line=line: self._run(c, line, n), lambda c, n, line=before: self._prepare(c, line, n)
            )
            for name, line, before in _list_commands()
            if shutil.which(line.split()[0])
        ]

    def _prepare(self, client: Client, line: str, number: int) -> None:
        if not (files := self._folder / "files").exists():
            rng = Random(self._seed)
            files.mkdir(parents=True)
            for each in range(FILES):
                size = FILE_BYTES_MIN * (FILE_BYTES_MAX / FILE_BYTES_MIN) ** rng.random()
                (files / str(each)).write_bytes(rng.randbytes(int(size)))
            (self._folder / "large").write_bytes(b"".join(rng.randbytes(MIB) for _ in range(LARGE_MIB)))
        shutil.rmtree(self._folder / "down", ignore_errors=True)
        if line:
            self._run(client, line, number)

    def _run(self, client: Client, line: str, number: int) -> None:
        endpoint, key, secret = (client.store.s3[name] for name in ("endpoint", "access_key", "secret_key"))
        environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(self._folder),
            "AWS_EC2_METADATA_DISABLED": "true",
            "AWS_ENDPOINT_URL": endpoint,
            "AWS_ACCESS_KEY_ID": key,
            "AWS_SECRET_ACCESS_KEY": secret,
            "AWS_DEFAULT_REGION": client.store.s3["region"],
            "MC_HOST_store": endpoint.replace("://", f"://{key}:{secret}@"),
            "RCLONE_S3_PROVIDER": "Other",
            "RCLONE_S3_ENV_AUTH": "true",
            "RCLONE_S3_ENDPOINT": endpoint,
            "RESTIC_PASSWORD": "benchmark",
            "RESTIC_REPOSITORY": f"s3:{endpoint}{PLAIN}/r{number}",
        }
        if client.store.authority:
            environment |= dict.fromkeys(("SSL_CERT_FILE", "AWS_CA_BUNDLE"), str(client.store.authority))
        command = line.format(n=number, place=f"{PLAIN[1:]}/p{number}").split()
        began = time.perf_counter()
        done = subprocess.run(command, cwd=self._folder, env=environment, capture_output=True, text=True, check=False)
        client.seconds += time.perf_counter() - began
        if done.returncode:
            sys.exit(f"`{' '.join(command)}` fails with {client.store.name}: {done.stderr[-300:]}")


def _list_commands() -> Iterator[tuple[str, str, str]]:
    """Yields each call's name, its command, and a command that prepares it."""
    mirror = "mc mirror --quiet files store/{place}"
    yield "mc: mirror 1,000 files up", mirror, ""
    yield "mc: mirror 1,000 files down", "mc mirror --quiet store/{place} down", mirror
    yield "mc: copy 256 MiB up", "mc cp --quiet large store/{place}", ""
    yield "mc: admin info", "mc admin info store", ""
    yield "mc: admin user add", "mc admin user add store user{n} password{n}", ""
    yield "aws: sync 1,000 files up", "aws s3 sync --quiet files s3://{place}", ""
    yield "rclone: copy 1,000 files up", "rclone copy --s3-no-check-bucket files :s3:{place}", ""
    yield "restic: back up 1,000 files and 256 MiB", "restic backup --no-cache files large", "restic init"
