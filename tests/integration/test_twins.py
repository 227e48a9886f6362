"""Of two daemons with one node's identity, one serves and the other stays out."""

import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from dwctl.dev.layout import free_ports
from tests.partitions.twins import SCENARIOS
from tests.s3.clients import program
from tests.support.daemons.clients import client_at
from tests.support.daemons.forked import ENV_FORKED
from tests.support.daemons.harness import Cluster, Daemon, until


def copy_node(cluster: Cluster, name: str, target: Path) -> tuple[Path, str]:
    """Copies a stopped node. Returns the copy's settings file and gRPC address."""
    source = cluster.root / name
    shutil.copytree(source, target, ignore=shutil.ignore_patterns("*.sock", "*.pid", "dwd.log"))
    grpc, s3, admin = free_ports(3)
    listen = f'[listen]\ngrpc = "127.0.0.1:{grpc}"\ns3 = "127.0.0.1:{s3}"\nadmin = "127.0.0.1:{admin}"\n'
    config = target / "dwd.toml"
    config.write_text(re.sub(r"\[listen\]\n(\w+ = .*\n)+", listen, config.read_text()))
    for file in (config, *target.rglob("starts.json"), *target.rglob("devices.json")):
        file.write_text(file.read_text().replace(str(source), str(target)))
    return config, f"127.0.0.1:{grpc}"


def read_address(cluster: Cluster, name: str) -> str:
    return next(node["grpc"] for node in cluster.status()["nodes"] if node["name"] == name)


def run_until_refused(config: Path, log: Path) -> str:
    with Daemon(config, log) as daemon:
        until("the twin stops", lambda: daemon.process.poll() is not None, seconds=120)
        assert daemon.process.returncode != 0
        return daemon.text()


@pytest.mark.campaign
def test_old_machine_of_a_moved_node_stays_out(make_cluster: Callable[..., Cluster], tmp_path: Path) -> None:
    cluster = make_cluster(3)
    s3 = client_at(cluster.document["s3"], f"http://{cluster.node('n1')['s3']}")
    s3.create_bucket(Bucket="twins")
    cluster.act("stop", "n3")
    config, address = copy_node(cluster, "n3", tmp_path / "moved")
    with Daemon(config, tmp_path / "moved.log"):
        until("the node has moved", lambda: read_address(cluster, "n3") == address, seconds=120)
        assert f"running at {address}" in run_until_refused(cluster.config("n3"), tmp_path / "old.log")
        assert any("a copy of node n3" in reason for reason in cluster.status()["reasons"])
        until("the alert fires", lambda: "NodeRunsTwice" in cluster.dwctl("alert", "list").good().out, seconds=120)
        s3.put_object(Bucket="twins", Key="new", Body=bytes(200_000))
    # Its supervisor tries again while the moved node restarts.
    assert "superseded" in run_until_refused(cluster.config("n3"), tmp_path / "again.log")
    assert read_address(cluster, "n3") == address
    next((cluster.root / "n3").rglob("superseded")).unlink()
    cluster.act("start", "n3")
    until("the node has moved back", lambda: read_address(cluster, "n3") == cluster.node("n3")["grpc"], seconds=120)
    cluster.wait_whole()


@pytest.mark.campaign
def test_refused_copy_does_not_take_over_when_the_original_restarts(
    make_cluster: Callable[..., Cluster], tmp_path: Path
) -> None:
    cluster = make_cluster(3)
    cluster.act("stop", "n3")
    config, _ = copy_node(cluster, "n3", tmp_path / "copy")
    cluster.act("start", "n3")
    assert "already running" in run_until_refused(config, tmp_path / "copy.log")
    cluster.act("stop", "n3")
    assert "superseded" in run_until_refused(config, tmp_path / "again.log")
    cluster.act("start", "n3")
    cluster.wait_healthy()


@pytest.mark.campaign
def test_one_twin_stays_out_when_both_start_before_their_peers(
    make_cluster: Callable[..., Cluster], tmp_path: Path
) -> None:
    cluster = make_cluster(3)
    cluster.act("stop", "n1", "n2", "n3")
    config, address = copy_node(cluster, "n3", tmp_path / "copy")
    with Daemon(config, tmp_path / "copy.log") as copy:
        until("the copy runs", lambda: "serving" in copy.text(), seconds=120)
        with Daemon(cluster.config("n3"), tmp_path / "original.log") as original:
            until("the original runs", lambda: "serving" in original.text(), seconds=120)
            cluster.start_all(["n1", "n2"])
            until("the copy stops", lambda: copy.process.poll() is not None, seconds=120)
            assert "another daemon runs as this node" in copy.text()
            cluster.wait_healthy()
            assert original.process.poll() is None
            assert read_address(cluster, "n3") != address


@pytest.mark.campaign
@pytest.mark.parametrize("scenario", SCENARIOS)
def test_no_write_is_lost_when_a_copy_cannot_reach_its_original(tmp_path, monkeypatch, scenario) -> None:
    monkeypatch.setenv("PATH", f"{os.environ['PATH']}:/usr/sbin:/sbin")
    monkeypatch.delenv(ENV_FORKED, raising=False)  # forked commands would run outside the namespace
    for name in ("ip", "nft", "nsenter"):
        program(name)
    unshare = [program("unshare"), "--net", *(["--map-root-user"] if os.geteuid() else [])]
    subprocess.run(
        [*unshare, sys.executable, "-m", "tests.partitions.twins", tmp_path, scenario],
        cwd=Path(__file__).parents[2],
        env={name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")},
        check=True,
    )
