"""Real daemons whose `data_dir` is on a small disk with 4 KiB sectors, which fills up or becomes read-only."""

import os
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any
from urllib.request import urlopen

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from dwd.base.units import KIB, MIB
from dwd.node.metadata_copy.manifest import read_manifest, write_manifest
from dwd.node.metadata_copy.writer import OVERDUE_AGE_MS
from dwd.runtime.os_files import OsFiles
from tests.support.daemons.clients import client_at, content
from tests.support.daemons.harness import Daemon, until
from tests.support.daemons.install import Node

pytestmark = [pytest.mark.campaign, pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount disks")]

BODY_BYTES = 200 * KIB
SETTINGS = '[s3]\ninline_bytes_max = "256KiB"\n[gateway]\nworkers = 1\n[blocks]\ndevice_processes = true\n'


def run(*words: object) -> str:
    return subprocess.run(list(map(str, words)), check=True, capture_output=True, text=True).stdout.strip()


class Site:
    """A cluster with one bucket, in which every request is audited before it is answered."""

    def __init__(self, root: Path, stack: ExitStack, count: int) -> None:
        self.stack = stack
        self.nodes = [self._install(root / f"n{number}") for number in range(count)]
        self.daemons: dict[Node, Daemon] = {}
        self.first = first = self.nodes[0]
        first.init()
        self.start(first)
        for node in self.nodes[1:]:
            node.dwd("join", "-", stdin=first.dwctl("node", "join-token").good().json["token"]).good()
            self.start(node)
        until("all nodes vote", lambda: all(_count_voters(group) == count for group in self.status()["groups"]))
        first.dwctl("bucket", "create", "files").good()
        first.dwctl("bucket", "set", "files", "--audit", "strict").good()
        self.s3 = client_at(first.s3_settings(), f"http://{first.s3}")

    def _install(self, root: Path) -> Node:
        node, image, disk = Node(root, root.name), root / "image", root / "disk"
        disk.mkdir()
        (root / "device").mkdir()
        run("truncate", "-s", "256M", image)
        loop = run("losetup", "--find", "--show", "--sector-size", 4096, image)
        self.stack.callback(run, "losetup", "--detach", loop)
        run("mkfs.ext4", "-q", "-m0", loop)
        run("mount", loop, disk)
        self.stack.callback(run, "umount", "--lazy", disk)
        node.data = disk / "data"
        node.configure(f'{SETTINGS}[[device]]\npath = "{root / "device"}"\n')
        return node

    def start(self, node: Node) -> None:
        self.daemons[node] = self.stack.enter_context(node.daemon())
        node.wait_ready(self.daemons[node])

    def status(self) -> Any:
        return self.first.dwctl("cluster", "status").json

    def count_full_nodes(self) -> int:
        return sum(bool(node["full"]) for node in self.status()["nodes"])

    def put(self, key: str) -> None:
        until("a write", partial(self.s3.put_object, Bucket="files", Key=key, Body=content(key, BODY_BYTES)))

    def check(self, key: str) -> None:
        assert until("a read", partial(self.s3.get_object, Bucket="files", Key=key))["Body"].read() == content(
            key, BODY_BYTES
        )

    def is_reported_full(self) -> bool:
        """Also takes away most of what the nodes have freed by shrinking their logs."""
        for node in self.nodes:
            fill_disk(node, leaving=20 * MIB)
        is_alerted = "NodeFull" in self.first.dwctl("alert", "list").out
        return is_alerted and self.count_full_nodes() == len(self.nodes) and self.refuses_writes()

    def refuses_writes(self) -> bool:
        try:
            self.s3.put_object(Bucket="files", Key="probe", Body=b"x")
        except ClientError as error:
            return "The storage is full" in str(error)
        return False


def _count_voters(group: Any) -> int:
    return sum(member["role"] == "voter" for member in group["members"])


def take_space(node: Node, size: int) -> None:
    with (node.data.parent / "filler").open("ab") as filler, suppress(OSError):
        os.posix_fallocate(filler.fileno(), filler.tell(), size)


def fill_disk(node: Node, leaving: int = 0) -> None:
    take_space(node, shutil.disk_usage(node.data).free - leaving)


def fill_until_ballast_is_released(node: Node) -> None:
    """Fills the disk repeatedly, because a node that has just emptied a WAL does not need its ballast."""
    ballast = node.data / "ballast"
    full_size = ballast.stat().st_size

    def is_released() -> bool:
        free = shutil.disk_usage(node.data).free  # measured first, so that it never includes the released space
        if ballast.stat().st_size < full_size:
            return True
        take_space(node, free)
        return False

    until("the ballast is released", is_released)


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as opened:
        yield opened


@pytest.mark.parametrize("count", [1, 3])
def test_deletes_free_the_disks_when_another_program_has_filled_them(
    tmp_path: Path, stack: ExitStack, count: int
) -> None:
    site, keys = Site(tmp_path, stack, count), [f"k{number}" for number in range(400)]
    for key in keys:
        site.put(key)
    upload = site.s3.create_multipart_upload(Bucket="files", Key="upload")["UploadId"]
    if count > 1:
        fill_until_ballast_is_released(site.nodes[-1])
        until("one node is full", lambda: "released the space" in site.daemons[site.nodes[-1]].text())
        site.put("while a minority is full")
    for node in site.nodes[:2]:
        fill_disk(node)
    until("the full disks are reported", site.is_reported_full)
    site.check(keys[0])
    site.s3.abort_multipart_upload(Bucket="files", Key="upload", UploadId=upload)
    site.first.dwctl("user", "create", "ann").good()

    assert site.daemons[site.first].end() == 0
    fill_disk(site.first)
    site.start(site.first)
    until("the node is ready", lambda: urlopen(f"http://{site.first.admin}/health/ready").close() is None)
    for key in keys[1:200]:
        until("a delete", partial(site.s3.delete_object, Bucket="files", Key=key))
    deleted = site.s3.delete_objects(Bucket="files", Delete={"Objects": [{"Key": key} for key in keys[200:]]})
    assert len(deleted["Deleted"]) == 200
    until("no node is full", lambda: site.count_full_nodes() == 0)
    site.put("after")
    site.check(keys[0])
    site.first.dwctl("trash", "purge", "files", "--yes").good()  # the trash has kept what there was room for
    until("space is returned", lambda: all(shutil.disk_usage(node.data).free > 50 * MIB for node in site.nodes))


def make_snapshots_overdue(device: Path) -> int:
    """Backdates the snapshots of a stopped node's metadata copy. Returns the time of the copy's last update."""
    manifest = read_manifest(OsFiles(), device)
    taken_ms = manifest.unix_ms - OVERDUE_AGE_MS
    groups = tuple(replace(copy, snapshot=replace(copy.snapshot, unix_ms=taken_ms)) for copy in manifest.groups)
    write_manifest(OsFiles(), device, replace(manifest, groups=groups))
    return manifest.unix_ms


def test_overdue_snapshots_are_renewed_and_restore_when_the_disk_stays_full(tmp_path: Path, stack: ExitStack) -> None:
    site, keys = Site(tmp_path, stack, 1), [f"k{number:03}" for number in range(400)]
    node, device = site.first, site.first.root / "device"
    for key in keys:
        site.put(key)
    fill_until_ballast_is_released(node)
    assert site.daemons[node].end() == 0
    stopped_ms = make_snapshots_overdue(device)
    fill_disk(node, leaving=4 * MIB)
    site.start(node)

    def has_renewed_all() -> bool:
        fill_disk(node, leaving=4 * MIB)
        if len(keys) > 300:
            site.s3.delete_object(Bucket="files", Key=keys[-1])
            keys.pop()
        return all(copy.snapshot.unix_ms > stopped_ms for copy in read_manifest(OsFiles(), device).groups)

    until("the snapshots are renewed", has_renewed_all)
    until("a delete", partial(site.s3.delete_object, Bucket="files", Key=keys.pop()))

    assert site.daemons[node].end() == 0
    shutil.rmtree(node.data)
    (node.data.parent / "filler").unlink()
    node.dwd("restore-metadata", "--force").good()
    site.start(node)
    listing = until("a listing", partial(site.s3.list_objects_v2, Bucket="files"))
    assert [entry["Key"] for entry in listing["Contents"]] == keys
    for key in keys:
        site.check(key)


def test_start_is_refused_and_nothing_is_lost_when_the_disk_is_read_only(tmp_path: Path, stack: ExitStack) -> None:
    site = Site(tmp_path, stack, 1)
    node, disk = site.first, site.first.data.parent
    site.put("kept")
    loop = run("findmnt", "-no", "SOURCE", "-M", disk)
    run("mount", "-o", "remount,abort", disk)  # as ext4 does after an error
    with suppress(ClientError, BotoCoreError):
        site.s3.put_object(Bucket="files", Key="refused", Body=b"x")
        pytest.fail("a read-only disk took a write")
    assert until("the node stops", site.daemons[node].process.poll) == 1
    refusal = node.dwd("run")
    assert "node.data_dir" in refusal.err, refusal
    until("the disk is free", lambda: subprocess.run(["umount", disk], check=False).returncode == 0)
    run("mount", loop, disk)
    site.start(node)
    site.check("kept")
