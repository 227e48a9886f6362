"""Runs a Prometheus and a Grafana on loopback, for the cluster that dwctl talks to. They keep nothing."""

import os
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

import yaml

from dwctl.session import admin, cluster_status
from dwd.base.errors import Unavailable

SAMPLE = Path(__file__).resolve().parents[2] / "deploy" / "prometheus" / "prometheus.yml"
GRAFANA_HOMES = ("/usr/share/grafana", "/opt/homebrew/share/grafana", "/usr/local/share/grafana")

Target = tuple[str, dict[str, str]]
"""A node's admin address, and its labels."""


def show(folder: Path) -> None:
    """Returns when Grafana ends, or at Ctrl-C. Raises DwError when no cluster answers."""
    grafana = shutil.which("grafana")
    if grafana is None or shutil.which("prometheus") is None:
        print("The dashboards are in deploy/grafana. To preview them, put grafana and prometheus on the PATH.")
        return
    targets, port = targets_of(None), _free_port()
    homes = (os.environ.get("GF_PATHS_HOME"), Path(grafana).resolve().parents[1], *GRAFANA_HOMES)
    home = next((home for home in homes if home and Path(home, "conf", "defaults.ini").is_file()), GRAFANA_HOMES[0])
    with tempfile.TemporaryDirectory() as scratch, prometheus(Path(scratch), targets, seconds=15) as url:
        settings = {
            "DWD_DASHBOARDS": str(folder),
            "DWD_PROMETHEUS": url,
            "GF_PATHS_PROVISIONING": str(folder / "provisioning"),
            **{f"GF_PATHS_{name}": f"{scratch}/{name.lower()}" for name in ("DATA", "LOGS", "PLUGINS")},
            "GF_SERVER_HTTP_ADDR": "127.0.0.1",
            "GF_SERVER_HTTP_PORT": str(port),
            "GF_AUTH_ANONYMOUS_ENABLED": "true",
            "GF_AUTH_BASIC_ENABLED": "false",
            "GF_AUTH_DISABLE_LOGIN_FORM": "true",
            "GF_ANALYTICS_REPORTING_ENABLED": "false",
            "GF_LOG_LEVEL": "error",
        }
        print(f"Open http://127.0.0.1:{port}/d/dwd-overview in a moment. Press Ctrl-C to stop.", flush=True)
        with suppress(KeyboardInterrupt):
            ended = subprocess.run([grafana, "server", "--homepath", home], env=os.environ | settings, check=False)
            if ended.returncode:
                hint = (
                    "if Grafana did not find its files, set GF_PATHS_HOME to the directory that contains "
                    "conf/defaults.ini"
                )
                raise Unavailable("dashboards.grafana", f"Grafana exited with code {ended.returncode}", hint=hint)


def targets_of(context: str | None) -> list[Target]:
    """Asks a cluster for its nodes. Raises DwError."""
    with admin(context) as client:
        status = cluster_status(client)
    cluster = status.cluster_name or status.cluster_id
    return [(n.admin, {"cluster": cluster, "dwd_region": n.region or "default", "node": n.name}) for n in status.nodes]


@contextmanager
def prometheus(folder: Path, targets: Sequence[Target], *, seconds: int) -> Iterator[str]:
    """Runs Prometheus with the sample configuration, other targets and another interval. Yields its URL."""
    settings = yaml.safe_load(SAMPLE.read_text())
    settings["global"]["scrape_interval"] = f"{seconds}s"
    settings["rule_files"] = [str(SAMPLE.parent / name) for name in settings["rule_files"]]
    settings["scrape_configs"][0]["static_configs"] = [{"targets": [at], "labels": labels} for at, labels in targets]
    (file := folder / "prometheus.yml").write_text(yaml.safe_dump(settings))
    address = f"127.0.0.1:{_free_port()}"
    options = (f"--config.file={file}", f"--storage.tsdb.path={folder / 'tsdb'}", f"--web.listen-address={address}")
    with subprocess.Popen(["prometheus", *options, "--enable-feature=exemplar-storage", "--log.level=warn"]) as process:
        try:
            yield f"http://{address}"
        finally:
            process.terminate()


def _free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])
