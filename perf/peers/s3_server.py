"""Another S3 store that serves as a yardstick: its daemons are children of this process and share one folder."""

import os
import shutil
import ssl
import subprocess
import sys
import time
import urllib.error
import urllib.request
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from pathlib import Path

from perf.harness.cluster import Store

START_SECONDS = 120.0
ACCESS_KEY, SECRET_KEY = "yardstick", "yardstick-secret"


class Peer(Store, ABC):
    note: str
    """Says how it is set up, for whoever compares its figures."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.s3, self.pids = {}, []
        self._members: list[subprocess.Popen[bytes]] = []

    @abstractmethod
    def up(self) -> None:
        """Return once S3 answers. Call `down` also when this fails."""

    def down(self) -> None:
        """End the daemons and remove what they stored."""
        for member in reversed(self._members):
            member.kill()
            _ = member.wait()
        shutil.rmtree(self.folder, ignore_errors=True)

    def _spawn(
        self, name: str, command: Sequence[str], cwd: Path | None = None, environment: Mapping[str, str] | None = None
    ) -> None:
        environment = {**os.environ, **(environment or {}), "HOME": str(self.folder)}
        with (self.folder / f"{name}.log").open("ab") as log:
            member = subprocess.Popen(command, stdout=log, stderr=log, cwd=cwd or self.folder, env=environment)
        self._members.append(member)
        self.pids.append(member.pid)

    def _place(self, name: str) -> Path:
        folder = self.folder / name
        folder.mkdir()
        return folder

    def _serving(self, endpoint: str) -> None:
        """Wait for the S3 gateway, and note how to reach it."""
        self._answering(f"{endpoint}/status")
        self.s3 = {
            "endpoint": endpoint,
            "endpoints": [endpoint],
            "access_key": ACCESS_KEY,
            "secret_key": SECRET_KEY,
            "region": "us-east-1",
        }

    def _answering(self, url: str, *, until_ok: bool = False) -> None:
        until = time.monotonic() + START_SECONDS
        context = ssl.create_default_context(cafile=self.authority) if self.authority else None
        while time.monotonic() < until:
            try:
                with urllib.request.urlopen(url, timeout=2.0, context=context):
                    return
            except OSError as error:
                if isinstance(error, urllib.error.HTTPError) and not until_ok:
                    return
                time.sleep(0.2)
        sys.exit(f"{self.name} does not answer at {url}:\n{self._last_words()}")

    def _last_words(self) -> str:
        """Return the end of each log, since `down` removes them."""
        logs = sorted(self.folder.glob("*.log"))
        return "\n".join(
            f"{log.name}: {line}" for log in logs for line in log.read_text(errors="replace").splitlines()[-2:]
        )
