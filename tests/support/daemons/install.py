"""A node installed by hand, as the installation page says: its settings, `dwd init` or `dwd join`, `dwd run`."""

import json
from pathlib import Path
from typing import Any

from dwctl.dev.cluster import has_started
from dwctl.dev.layout import free_ports
from tests.support.daemons.harness import Daemon, Ran, dwd, run, until


class Node:
    """One machine's files. `extra` is appended to its dwd.toml, `source` is the tree that its daemon comes from."""

    def __init__(self, root: Path, name: str = "a", *, extra: str = "", source: Path | None = None) -> None:
        self.root, self.name, self.source = root, name, source
        self.data, self.identity = root / "data", root / "identity"
        self.config = root / "dwd.toml"
        self.operator = root / "operator"
        self.env = {"XDG_CONFIG_HOME": str(root / "home"), "DWCTL_CLUSTER": str(self.operator / "cluster.json")}
        root.mkdir(parents=True, exist_ok=True)
        self.grpc, self.s3, self.admin = (f"127.0.0.1:{port}" for port in free_ports(3))
        self.configure(extra)

    def configure(self, extra: str = "") -> None:
        if "[gateway]" not in extra and self.source is None:
            extra += "\n[gateway]\nworkers = 0\n"  # the same on every machine
        self.config.write_text(
            f'[node]\nname = "{self.name}"\ndata_dir = "{self.data}"\nidentity_dir = "{self.identity}"\n'
            f'zone = "z-{self.name}"\n'
            f'[listen]\ngrpc = "{self.grpc}"\ns3 = "{self.s3}"\nadmin = "{self.admin}"\n'
            f'[telemetry]\nlog_format = "json"\n{extra}'
        )

    def dwd(self, *arguments: str, stdin: str = "") -> Ran:
        verb, *rest = arguments
        return dwd(verb, *rest, "--config", str(self.config), stdin=stdin, source=self.source)

    def init(self) -> dict[str, Any]:
        made: dict[str, Any] = self.dwd("init", "--cluster-name", "hand", "--json").good().json
        return made

    def dwctl(self, *arguments: str) -> Ran:
        return run("dwctl.main", *arguments, "--json", env=self.env)

    def daemon(self, *, descriptors: int | None = None) -> Daemon:
        return Daemon(self.config, self.root / "dwd.log", descriptors=descriptors, source=self.source)

    def ready(self) -> bool:
        return has_started(self.admin)

    def wait_ready(self, daemon: Daemon) -> None:
        def look() -> bool:
            if (code := daemon.process.poll()) is not None:
                raise RuntimeError(f"dwd ended with {code}: {daemon.text()[-2000:]}")
            return self.ready()

        until(f"{self.name} is ready", look)

    def s3_settings(self) -> dict[str, Any]:
        settings: dict[str, Any] = json.loads((self.operator / "cluster.json").read_text())["s3"]
        return settings
