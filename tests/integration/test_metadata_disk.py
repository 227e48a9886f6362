"""Real daemons lose their metadata disk, which also has one of the three devices."""

import shutil
import signal
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from dwd.node.metadata_copy.manifest import Manifest, read_manifest, write_manifest
from dwd.runtime.clock import SystemClock
from dwd.runtime.os_files import OsFiles
from tests.support.daemons.clients import client_at, content
from tests.support.daemons.federation import federation
from tests.support.daemons.harness import dwd, until
from tests.support.daemons.install import Node

pytestmark = pytest.mark.campaign
SIZES = {"inline": 100, "bundled": 20_000, "large": 2_000_000}


@pytest.fixture
def node(tmp_path: Path) -> Node:
    node = Node(tmp_path / "a")
    devices = [node.root / "disk1", node.root / "disk2", node.data / "devices" / "d0"]
    settings = '[blocks]\nmetadata_copy = "always"\ndevice_processes = true\n[gateway]\nworkers = 1\n'
    node.configure(settings + "".join(f'[[device]]\npath = "{device}"\n' for device in devices))
    node.init()
    return node


def connect(node: Node, through: Node | None = None) -> Any:
    return client_at(node.s3_settings(), f"http://{(through or node).s3}")


def read_manifests(node: Node) -> list[Manifest]:
    return [manifest for disk in node.root.glob("disk*") if (manifest := read_manifest(OsFiles(), disk))]


def join(node: Node, name: str, stack: ExitStack) -> Node:
    other = Node(node.root.parent / name, name)
    other.dwd("join", node.dwctl("node", "join-token").good().json["token"]).good()
    other.wait_ready(stack.enter_context(other.daemon()))
    return other


def store_objects(node: Node) -> None:
    node.dwctl("wait", "cluster=healthy", "layout=ready").good()
    connect(node).create_bucket(Bucket="kept")
    for key, size in SIZES.items():
        connect(node).put_object(Bucket="kept", Key=key, Body=content(key, size), ServerSideEncryption="AES256")
    node.dwctl("keyring", "rotate", "--yes").good()
    now_ms = SystemClock().unix_ms()
    connect(node).put_object(Bucket="kept", Key="last", Body=b"")
    until("the objects are copied", lambda: any(manifest.unix_ms > now_ms for manifest in read_manifests(node)))


def require_objects(node: Node, through: Node | None = None) -> None:
    node.dwctl("wait", "cluster=healthy", "--timeout", "90s").good()
    for key, size in SIZES.items():
        assert connect(node, through).get_object(Bucket="kept", Key=key)["Body"].read() == content(key, size)
    connect(node, through).put_object(Bucket="kept", Key="new", Body=content("new", SIZES["large"]))


@pytest.mark.parametrize("nodes", [1, 2])
def test_store_returns_when_the_only_voter_is_restored(node: Node, nodes: int) -> None:
    with ExitStack() as stack:
        node.wait_ready(daemon := stack.enter_context(node.daemon()))
        gateway = join(node, "b", stack) if nodes == 2 else node
        store_objects(node)
        node.dwctl("worker", "set", "metadata.copy", "--pause").good()
        connect(node, gateway).create_bucket(Bucket="uncopied")  # the mirror gets ahead of the copy
        connect(node, gateway).put_object(Bucket="kept", Key="uncopied", Body=content("uncopied", SIZES["large"]))
        daemon.end(signal.SIGKILL)
        shutil.rmtree(node.data)
        shutil.rmtree(node.identity)
        node.wait_ready(stack.enter_context(node.daemon()))
        require_objects(node, gateway)
        assert connect(node, gateway).list_buckets()["Buckets"] == connect(node).list_buckets()["Buckets"]
        if nodes == 2:
            connect(node).head_bucket(Bucket="uncopied")
            body = connect(node).get_object(Bucket="kept", Key="uncopied")["Body"].read()
            assert body == content("uncopied", SIZES["large"])
        until("the restore is audited", lambda: "node:RestoreMetadata" in node.dwctl("audit", "query").out)
        node.dwctl("audit", "verify").good()


def test_restored_voter_serves_when_its_mirror_is_gone(node: Node) -> None:
    with ExitStack() as stack:
        node.wait_ready(daemon := stack.enter_context(node.daemon()))
        with ExitStack() as mirror:
            join(node, "b", mirror)
            store_objects(node)
            daemon.end(signal.SIGKILL)
        shutil.rmtree(node.data)
        assert "start the other node" in node.dwd("restore-metadata", "--force").good().out
        node.wait_ready(stack.enter_context(node.daemon()))
        assert connect(node).get_object(Bucket="kept", Key="inline")["Body"].read() == content("inline", 100)


def test_metadata_comes_from_the_other_nodes_when_the_cluster_has_grown(node: Node) -> None:
    with ExitStack() as stack:
        with node.daemon() as daemon:
            node.wait_ready(daemon)
            store_objects(node)
            for name in "bc":
                join(node, name, stack)
            until("the copies are removed", lambda: not list(node.root.glob("disk*/metadata/[0-9]*")))
        shutil.rmtree(node.data)
        assert "metadata_copy.superseded" in node.dwd("restore-metadata").err
        node.wait_ready(stack.enter_context(node.daemon()))
        require_objects(node)


def test_restored_region_fetches_what_its_copy_lacked(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DWD_BLOCKS_METADATA_COPY", "always")
    with federation(tmp_path / "world") as world:
        eu, bucket = world.clusters["eu"], world.bucket("shared")
        until("the copy exists", (eu.device("n1") / "metadata" / "manifest").exists)
        eu.dwctl("worker", "set", "metadata.copy", "--pause").good()
        world.s3["eu"].put_object(Bucket=bucket, Key="uncopied", Body=b"before")
        world.arrives("us", bucket, "uncopied", b"before")
        eu.act("kill", "n1")
        manifest = read_manifest(OsFiles(), eu.device("n1"))
        write_manifest(OsFiles(), eu.device("n1"), replace(manifest, journal=None))  # as if the copy was late
        lost = eu.data("n1").rename(tmp_path / "lost")
        eu.data("n1").mkdir()
        (lost / "devices").rename(eu.data("n1") / "devices")
        dwd("restore-metadata", "--config", str(eu.config("n1"))).good()
        eu.act("start", "n1")
        world.arrives("eu", bucket, "uncopied", b"before")
        world.s3["eu"].put_object(Bucket=bucket, Key="new", Body=b"after")
        world.arrives("us", bucket, "new", b"after")
