"""A real daemon on small disks: the trash takes no space that a writer needs, and its alerts say what happened."""

import os
import shlex
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import pytest
from botocore.exceptions import ClientError

from dwd.base.units import KIB, MIB
from tests.support.daemons.clients import client_at
from tests.support.daemons.harness import until
from tests.support.daemons.install import Node
from tests.support.sampling import by_form

pytestmark = [pytest.mark.campaign, pytest.mark.skipif(os.geteuid() != 0, reason="only root can mount disks")]

DISK_BYTES = 256 * MIB
SETTINGS = '[s3]\ninline_bytes_max = "256KiB"\n[gateway]\nworkers = 1\n[blocks]\ndevice_processes = true\n'


class Store:
    """One node with the bucket `files`. `small` says what is on the small disk: "device", "metadata" or "both"."""

    def __init__(self, root: Path, stack: ExitStack, small: str) -> None:
        self.node = node = Node(root)
        disk = root / "disk"
        disk.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES}", "tmpfs", disk], check=True)
        stack.callback(subprocess.run, ["umount", "--lazy", disk], check=True)
        device = (root if small == "metadata" else disk) / "device"
        device.mkdir()
        node.data = (root if small == "device" else disk) / "data"
        node.configure(f'{SETTINGS}[[device]]\npath = "{device}"\n')
        node.init()
        node.wait_ready(stack.enter_context(node.daemon()))
        until("the store has a trash", lambda: self.status()["trash"] and self.status()["usable_capacity"])
        self.s3 = client_at(node.s3_settings(), f"http://{node.s3}", read_seconds=60)
        self.s3.create_bucket(Bucket="files")

    def status(self) -> Any:
        return self.node.dwctl("status").json

    def fill(self, prefix: str, size: int, most: int) -> int:
        """Writes without retries until the first refusal. Returns the number of objects accepted."""
        body = os.urandom(size)
        for number in range(most):
            try:
                self.s3.put_object(Bucket="files", Key=f"{prefix}/{number}", Body=body)
            except ClientError as error:
                if "is full" not in str(error):
                    raise
                return number
        return most

    def list_keys(self) -> list[str]:
        return [row["Key"] for row in self.s3.list_objects_v2(Bucket="files").get("Contents", ())]

    def empty(self) -> None:
        reply = self.s3.delete_objects(Bucket="files", Delete={"Objects": [{"Key": key} for key in self.list_keys()]})
        assert not reply.get("Errors")

    def find_alert(self, rule: str) -> Any:
        return next((alert for alert in self.node.dwctl("alert", "list").json["alerts"] if alert["rule"] == rule), None)


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as opened:
        yield opened


def test_store_that_is_filled_and_emptied_accepts_as_much_as_without_a_trash(tmp_path: Path, stack: ExitStack) -> None:
    """The first fill meets no trash. Compaction may leave 2 % of a full device dead, with or without one."""
    store = Store(tmp_path, stack, "device")
    accepted = [store.fill("first", MIB, DISK_BYTES // MIB)]
    assert accepted[0] * MIB <= DISK_BYTES - store.status()["devices"][0]["reserve_bytes"] + MIB
    for cycle in range(by_form(short=2, long=10)):
        store.empty()
        until("the space counts as free", lambda: store.status()["usable_capacity"]["free_bytes"] > 0.75 * DISK_BYTES)
        kept = store.status()["trash"]["bytes"] // MIB
        assert kept > accepted[-1] / 2
        accepted.append(store.fill(str(cycle), MIB, DISK_BYTES // MIB))
        print(f"MiB accepted: {accepted}; kept: {kept}")  # noqa: T201 - the figures of a run
        assert accepted[-1] >= 0.95 * accepted[0]
    until("the lost reach is reported", lambda: store.find_alert("TrashShrinking"))


@pytest.mark.parametrize(("small", "size", "count"), [("metadata", 200 * KIB, 250), ("both", MIB, 80)])
def test_no_write_is_refused_when_deleted_objects_would_fill_the_metadata_disk(
    tmp_path: Path, stack: ExitStack, small: str, size: int, count: int
) -> None:
    store = Store(tmp_path, stack, small)
    for cycle in range(6):
        assert store.fill(str(cycle), size, count) == count
        store.empty()
    assert 0 < store.status()["trash"]["entries"] < 6 * count


def test_command_of_the_alert_brings_back_an_emptied_bucket(tmp_path: Path, stack: ExitStack) -> None:
    store = Store(tmp_path, stack, "device")
    store.fill("photos", KIB, 60)
    keys = store.list_keys()

    def count_samples() -> int:
        workers = store.node.dwctl("worker", "list").json["workers"]
        return next(int(row["runs"]) for row in workers if row["name"] == "trash.emptied")

    samples = count_samples()
    until("the objects are counted", lambda: count_samples() > samples + 1)
    store.empty()
    alert = until("the alert fires", lambda: store.find_alert("BucketEmptied"))
    store.node.dwctl(*shlex.split(alert["command"])[1:], "--yes").good()
    assert store.list_keys() == keys
