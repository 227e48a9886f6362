"""The nodes of the kept data. Each has three devices, and most are a region of their own."""

from __future__ import annotations

import json
import re
import tarfile
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path
from typing import Any

from typer.testing import CliRunner

from dwctl.dev.layout import free_ports
from dwd.node.cli import app
from tests.compat.releases import DATA, KEPT
from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import Ran, run
from tests.support.daemons.install import Node

FACTS, REPOSITORY, REPOSITORY_KEY = "facts.json", "backups", "backups.key"
DEVICES = 3


class Region(Node):
    """A node in `root`, which listens on ports that are free now."""

    def __init__(self, root: Path, *, source: Path | None = None) -> None:
        self.regions = f"127.0.0.1:{free_ports(1)[0]}"
        super().__init__(root, root.name, source=source)

    def configure(self, extra: str = "") -> None:
        """Leaves a settings file that is there as it is."""
        if not self.config.exists():
            devices = "".join(f'[[device]]\npath = "{self.data}/devices/d{number}"\n' for number in range(DEVICES))
            super().configure(
                f"[s3]\ncustomer_keys_over_http = true\n[blocks]\nlayout_settle_seconds = 0.5\n{devices}{extra}"
            )

    def edit(self, old: str, new: str) -> None:
        self.config.write_text(self.config.read_text().replace(old, new))

    def serve_websites(self, domain: str) -> None:
        self.edit("[s3]\n", f'[s3]\nwebsite_domain = "{domain}"\n')

    def places(self) -> dict[str, str]:
        """Returns what the settings file says about this machine."""
        return {"root": str(self.root), "grpc": self.grpc, "s3": self.s3, "admin": self.admin, "regions": self.regions}

    def dwd(self, *arguments: str, stdin: str = "") -> Ran:
        """Runs the short commands of this tree in this process, which saves a second of imports for each."""
        if self.source is not None or arguments[0] == "run":
            return super().dwd(*arguments, stdin=stdin)
        done = CliRunner().invoke(app, [*arguments, "--config", str(self.config)], input=stdin)
        return Ran(code=done.exit_code, out=done.stdout, err=f"{done.stderr}{done.exception or ''}")

    def dwctl(self, *arguments: str) -> Ran:
        """Runs the dwctl that belongs to the daemon."""
        return run("dwctl.main", *arguments, "--json", env=self.env, source=self.source)

    def client(self, key: dict[str, str]) -> Any:
        return client_at(key, f"http://{self.s3}", read_seconds=60)

    def metrics(self) -> str:
        with closing(HTTPConnection(self.admin, timeout=60)) as connection:
            connection.request("GET", "/metrics")
            return connection.getresponse().read().decode()

    def errors(self) -> list[str]:
        """Returns the errors and the failed jobs in the log."""
        lines = (self.root / "dwd.log").read_text().splitlines()
        return [line for line in lines if '"level":"error"' in line or '"state":"failed"' in line]


def unpack(release: str, root: Path, archive_name: str = DATA) -> dict[str, Any]:
    """Writes the kept files of a release below `root`. Returns what that release said about their contents."""
    with tarfile.open(KEPT / release / archive_name) as archive:
        archive.extraction_filter = tarfile.tar_filter
        archive.extractall(root)
    facts: dict[str, Any] = json.loads((root / FACTS).read_text())
    return facts


def relocated(root: Path, facts: dict[str, Any], *, source: Path | None = None) -> list[Region]:
    """Returns the unpacked nodes. Their settings files are those of the release, with new paths and ports."""
    regions = [Region(root / name, source=source) for name in facts["places"]]
    for region in regions:
        text = re.sub(r"\[cluster\]\n.*\n", "", region.config.read_text())
        for name, place in facts["places"][region.name].items():  # in two passes, as a new port may be an old one
            text = text.replace(place, f"<{name}>")
        for name, place in region.places().items():
            text = text.replace(f"<{name}>", place)
        others = [other for other in regions if other is not region]
        if facts.get("is_one_cluster"):
            text += f"[cluster]\nseeds = {json.dumps([other.grpc for other in others])}\n"
        elif others:
            text += f"[cluster]\nregion_proxies = {json.dumps([f'{one.name}={one.regions}' for one in others])}\n"
        region.config.write_text(text)
    return regions
