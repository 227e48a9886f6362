"""Adds and replaces disks, restarts nodes and renames a cluster, with dwctl alone."""

import json
import os
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest

from dwctl.dev.cluster import has_started
from dwctl.dev.layout import free_ports
from dwd.blocks.devices.marker import MARKER
from tests.support.daemons.clients import Load, client_at, content
from tests.support.daemons.disk_store import QUICK_LAYOUTS
from tests.support.daemons.harness import Cluster, Ran, dwd, empty, run, until
from tests.support.daemons.install import Node

BODY = content("body", 300_000)
KEY = {"access_key": "root", "secret_key": "root-password", "region": "us-east-1"}
needs_root = pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount disks")


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


def mount(stack: ExitStack, path: Path) -> Path:
    path.mkdir(exist_ok=True)
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=4g", "tmpfs", path], check=True)
    stack.callback(subprocess.run, ["umount", "--lazy", "--quiet", path], check=False)
    return path


def list_devices(store: Node | Server, state: str = "active") -> dict[str, str]:
    devices = store.dwctl("device", "list").good().json["devices"]
    return {device["path"] or device["id"]: device["id"] for device in devices if device["state"] == state}


def read(s3: Any) -> bytes:
    return bytes(s3.get_object(Bucket="bucket", Key="key")["Body"].read())


class Server:
    """`dwd server` on the first of its directories."""

    def __init__(self, root: Path, first: Path) -> None:
        self._root, self._operator = root, first / ".dwd/store/operator/cluster.json"
        self._grpc, self._s3, self._admin = (f"127.0.0.1:{port}" for port in free_ports(3))
        self.s3 = client_at(KEY, f"http://{self._s3}")

    def dwctl(self, *arguments: str) -> Ran:
        env = {"XDG_CONFIG_HOME": str(self._root / "home"), "DWCTL_CLUSTER": str(self._operator)}
        return run("dwctl.main", *arguments, "--json", env=env)

    @contextmanager
    def run(self, *directories: Path) -> Iterator[subprocess.Popen[bytes]]:
        env = os.environ | {"MINIO_ROOT_USER": KEY["access_key"], "MINIO_ROOT_PASSWORD": KEY["secret_key"]}
        env |= {"DWD_LISTEN_GRPC": self._grpc, "DWD_BLOCKS_LAYOUT_SETTLE_SECONDS": "0.2"}
        options = ("--address", self._s3, "--console-address", self._admin)
        command = [sys.executable, "-m", "dwd.node.cli", "server", *map(str, directories), *options]
        with subprocess.Popen(command, env=env) as process:
            try:
                until("the server has started", lambda: has_started(self._admin))
                yield process
            finally:
                process.terminate()


@needs_root
@pytest.mark.campaign
def test_a_server_keeps_added_disks_through_a_restart_and_the_loss_of_its_first(
    tmp_path: Path, stack: ExitStack
) -> None:
    first, second, third = (mount(stack, tmp_path / name) for name in ("first", "second", "third"))
    server = Server(tmp_path, first)
    with server.run(first) as process:
        for disk in (second, third):
            server.dwctl("device", "add", "n1", str(disk), "--yes").good()
        server.dwctl("settings", "set", "rest.burst", "777", "--yes").good()
        assert server.dwctl("node", "restart", "--pending", "--yes").good().json["result"] == "restarted n1"
        assert server.dwctl("node", "restart", "--pending", "--yes").good().json["result"] == "no node needs a restart"
        assert process.poll() is None
        assert list_devices(server).keys() == {f"{disk}/.dwd/device" for disk in (first, second, third)}
        server.dwctl("wait", "layout=ready").good()
        server.s3.create_bucket(Bucket="bucket")
        server.s3.put_object(Bucket="bucket", Key="key", Body=BODY)
    empty(first)
    with server.run(first, second):
        assert read(server.s3) == BODY
        assert f"{third}/.dwd/device" in list_devices(server)


@needs_root
@pytest.mark.campaign
def test_disks_are_replaced_without_a_restart_and_found_after_the_loss_of_the_identity(
    tmp_path: Path, stack: ExitStack
) -> None:
    node = Node(tmp_path, extra=QUICK_LAYOUTS)
    second, third, fourth = (mount(stack, tmp_path / name) for name in ("second", "third", "fourth"))
    node.init()
    s3 = client_at(node.s3_settings(), f"http://{node.s3}")
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        for disk in (second, third):
            node.dwctl("device", "add", "a", str(disk), "--yes").good()
        node.dwctl("wait", "layout=ready").good()
        s3.create_bucket(Bucket="bucket")
        s3.put_object(Bucket="bucket", Key="key", Body=BODY)
        before = list_devices(node)
        node.dwctl("device", "replace", before[str(second)], str(fourth), "--yes").good()
        subprocess.run(["umount", "--lazy", second], check=True)
        subprocess.run(["umount", "--lazy", third], check=True)
        until("the disk is missed", lambda: list_devices(node, "failed"))
        assert "no longer on the file system" in node.dwctl("device", "replace", before[str(third)], "--yes").err
        node.dwctl("device", "replace", before[str(mount(stack, third))], "--yes").good()
        assert set(list_devices(node, "retired").values()) == {before[str(second)], before[str(third)]}
        until(
            "the old disk is forgotten", lambda: str(second) not in (node.identity / "added-devices.json").read_text()
        )
        node.dwctl("node", "restart", "a", "--yes").good()
        assert list_devices(node).keys() == {f"{node.data}/devices/d0", str(third), str(fourth)}
        node.dwctl("cluster", "verify").good()
    empty(node.identity)
    empty(node.data)
    node.dwd("restore-metadata", str(fourth)).good()
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        assert read(s3) == BODY


@pytest.mark.slow
def test_an_unusable_directory_or_broken_settings_are_refused_and_change_nothing(tmp_path: Path) -> None:
    node = Node(tmp_path / "node")
    node.init()
    foreign, used = tmp_path / "foreign", tmp_path / "used"
    for directory in (foreign, used):
        directory.mkdir()
    marker = {"format": 1, "cluster": "another", "device": "1" * 16, "journal": "00"}
    (foreign / MARKER).write_text(json.dumps(marker))
    (used / "letter.txt").touch()
    causes = {
        foreign: "belongs to cluster another",
        used: "is not empty",
        tmp_path / "absent": "is not a directory",
        Path("disk"): "absolute path",
        node.data / "devices/d0": "already",
        node.data / "devices/d0/volumes": "overlaps",
        node.identity: "dedicated directory",
    }
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        node.dwctl("wait", "layout=ready").good()
        for path, cause in causes.items():
            assert cause in node.dwctl("device", "add", "a", str(path), "--yes").err
        node.configure("[s3]\ndomian = 'x'\n")
        assert "s3.domian" in node.dwctl("node", "restart", "a", "--yes").err
        assert len(list_devices(node)) == 1
    assert not (node.identity / "added-devices.json").exists()
    assert [path.name for directory in (foreign, used) for path in directory.iterdir()] == [MARKER, "letter.txt"]


@pytest.mark.campaign
def test_three_nodes_get_a_disk_and_restart_in_turn_under_traffic(tmp_path: Path, stack: ExitStack) -> None:
    cluster = Cluster(tmp_path / "cluster", 3)
    stack.callback(cluster.down)
    cluster.up().wait_healthy()
    cluster.dwctl("bucket", "create", "busy").good()
    (disk := tmp_path / "disk").mkdir()
    with Load(cluster, "busy", threads=1) as load:
        until("clients write", load.more(5))
        cluster.dwctl("device", "add", "n2", str(disk), "--yes").good()
        cluster.dwctl("node", "restart", *cluster.names, "--yes").good()
        until("clients write", load.more(5))
    load.check()
    assert [cluster.log(name).count("starting again, as ordered") for name in cluster.names] == [1, 1, 1]
    assert [device["state"] for device in cluster.status()["devices"] if device["path"] == str(disk)] == ["active"]


@pytest.mark.campaign
def test_the_only_node_gets_a_disk_and_restarts_under_its_supervisor_with_child_processes(
    tmp_path: Path, stack: ExitStack, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DWD_GATEWAY_WORKERS", "1")
    monkeypatch.setenv("DWD_BLOCKS_DEVICE_PROCESSES", "true")
    cluster = Cluster(tmp_path / "cluster", 1)
    cluster.options = ("--slots", str(tmp_path / "slots"))
    dwd("slot", "adopt", sys.prefix, *cluster.options).good()
    stack.callback(cluster.down)
    cluster.up().dwctl("bucket", "create", "busy").good()
    (disk := tmp_path / "disk").mkdir()
    with Load(cluster, "busy", threads=1) as load:
        cluster.dwctl("device", "add", "n1", str(disk), "--yes").good()
        cluster.dwctl("wait", "layout=ready").good()
        until("clients write", load.more(10))
        cluster.dwctl("node", "restart", "n1", "--yes").good()
        until("clients write", load.more(5))
    load.check()
    assert cluster.log("n1").count("starting again, as ordered") == 1
    assert dwd("slot", "list", "--config", str(cluster.config("n1")), *cluster.options, "--json").json["crashes"] == 0
    assert [device["state"] for device in cluster.status()["devices"]] == ["active", "active"]


@pytest.mark.slow
def test_a_new_name_and_the_region_reach_status_contexts_and_prompts(tmp_path: Path) -> None:
    node = Node(tmp_path)
    node.config.write_text(node.config.read_text().replace("[node]\n", '[node]\nregion = "eu"\n'))
    node.init()
    with node.daemon() as daemon:
        node.wait_ready(daemon)
        assert "letters" in node.dwctl("cluster", "rename", "two words").exits(2).err
        node.dwctl("cluster", "rename", "prod").good()
        assert run("dwctl.main", "status", env=node.env).good().out.startswith("cluster prod in eu is")
        assert "cluster.name" not in run("dwctl.main", "export", env=node.env).good().out
    assert node.dwctl("context", "use", str(node.operator)).good().json["context"] == "prod-eu"
    assert [context["store"] for context in node.dwctl("context", "list").good().json["contexts"]] == ["prod in eu"]
    keyboard, terminal = os.openpty()
    with os.fdopen(keyboard, "wb", buffering=0) as keys, os.fdopen(terminal) as stdin:
        keys.write(b"n\n")
        command = [sys.executable, "-m", "dwctl.main", "user", "disable", "admin"]
        subprocess.run(command, stdin=stdin, stdout=stdin, stderr=stdin, env=os.environ | node.env, check=False)
        assert b"[prod in eu] Disable all access" in os.read(keyboard, 4096)
