"""What a node finds out about its machine, and that looking at a disk costs a bounded amount."""

import asyncio
import errno
import os
import threading
from dataclasses import replace
from pathlib import Path

import pytest

from dwd.base.errors import DeadlineExceeded, NoSpace, StorageFailed
from dwd.base.ids import CONTROL_GROUP
from dwd.base.machine import Listener
from dwd.base.units import MIB
from dwd.features.diagnosis import benchmarks, installation
from dwd.features.diagnosis.api.bundle_files import format_stacks
from dwd.features.diagnosis.core import normal
from dwd.features.diagnosis.installation import Examiner
from dwd.meta.store.databases import get_group_directory
from dwd.net.pki.authority import create_authority
from dwd.runtime.clock import SystemClock
from dwd.runtime.config.installation import Installation
from dwd.runtime.disk_probes import Probes
from tests.support.fakes.meta_group import CLUSTER, Group


class SlowClock:
    """Every sample seems to take 0.3 s."""

    def __init__(self) -> None:
        self.looks = 0

    def monotonic(self) -> float:
        self.looks += 1
        return self.looks * 0.3

    def unix_ms(self) -> int:
        return 0


def lay(root: Path, files: dict[str, str]) -> Path:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    return root


@pytest.mark.parametrize(
    "files",
    [
        {
            "proc/self/cgroup": "0::/system.slice/dwd.service\n",
            "sys/fs/cgroup/system.slice/dwd.service/memory.max": "max\n",
            "sys/fs/cgroup/system.slice/memory.max": f"{64 * MIB}\n",
            "sys/fs/cgroup/system.slice/dwd.service/cpu.max": "50000 100000\n",
            "sys/fs/cgroup/cpu.max": "max 100000\n",
        },
        {
            "proc/self/cgroup": "4:memory:/docker/abc\n3:cpu,cpuacct:/docker/abc\n",
            "sys/fs/cgroup/memory/memory.limit_in_bytes": f"{64 * MIB}\n",
            "sys/fs/cgroup/cpu,cpuacct/cpu.cfs_quota_us": "50000\n",
            "sys/fs/cgroup/cpu,cpuacct/cpu.cfs_period_us": "100000\n",
        },
    ],
    ids=["version 2", "version 1"],
)
def test_lowest_limit_counts_when_control_groups_set_some(tmp_path: Path, files: dict[str, str]) -> None:
    found = installation.describe_process(
        lay(tmp_path, files | {"proc/self/status": "VmRSS:\t  2048 kB\nVmSwap:\t 1024 kB\n"})
    )
    assert (found.memory_limit, found.cores, found.resident, found.swapped) == (64 * MIB, 0.5, 2 * MIB, MIB)


def test_memory_of_child_processes_counts_as_the_daemons(tmp_path: Path) -> None:
    files = {f"proc/{name}/status": f"VmRSS:\t {size} kB\n" for name, size in (("self", 1024), (7, 2048), (8, 4096))}
    files[f"proc/self/task/{os.getpid()}/children"] = "7 8 9 "  # the last one has just exited
    assert installation.describe_process(lay(tmp_path, files)).resident == 7 * MIB


def test_child_with_the_most_descriptors_counts(tmp_path: Path) -> None:
    count = installation.describe_process(tmp_path).descriptors_open + 100
    files = {f"proc/7/fd/{number}": "" for number in range(count)} | {f"proc/self/task/{os.getpid()}/children": "7 9 "}
    assert installation.describe_process(lay(tmp_path, files)).descriptors_open == count


def test_machine_counts_when_a_sandbox_hides_everything(tmp_path: Path) -> None:
    found = installation.describe_process(tmp_path)
    assert (found.memory_limit > 64 * MIB, found.cores >= 1, found.boot) == (True, True, "")


def test_whole_disk_and_innermost_mount_are_found_when_a_partition_holds_the_directory(tmp_path: Path) -> None:
    data = tmp_path.resolve() / "my data"
    data.mkdir()
    escaped = str(data).replace(" ", "\\040")
    mounts = f"2 1 8:1 / {escaped} rw shared:1 - xfs /dev/sda1 rw\n1 0 0:1 / / rw - ext4 /dev/root rw\n"
    queue = {"sys/sda/queue/scheduler": "none [bfq] kyber\n", "sys/sda/queue/rotational": "0\n"}
    root = lay(tmp_path / "root", queue | {"proc/self/mountinfo": mounts, "sys/sda/sda1/partition": "1"})
    (root / "sys/dev/block").mkdir(parents=True)
    number = data.stat().st_dev
    (root / f"sys/dev/block/{os.major(number)}:{os.minor(number)}").symlink_to(root / "sys/sda/sda1")
    found = installation.describe_disk(data, root)
    assert (found.name, found.scheduler, found.rotational, found.file_system) == ("sda", "bfq", False, "xfs")


async def test_examination_names_the_directory_that_is_gone_and_reads_the_certificate(tmp_path: Path) -> None:
    (tmp_path / "s3.pem").write_bytes(create_authority(CLUSTER, clock=SystemClock()).certificate)
    s3 = Listener(name="s3", address="a:1", loopback=False, encrypted=True, certificate=str(tmp_path / "s3.pem"))
    listeners = (s3, replace(s3, certificate=str(tmp_path / "none.pem")))
    own = Installation(
        name="n1",
        data=tmp_path,
        devices=(tmp_path / "gone",),
        listeners=listeners,
        loopback=True,
        descriptors_needed=1,
        gateway_workers=0,
    )
    found = await Examiner(own).examine(SlowClock())
    assert [(disk.holds_log, bool(disk.error)) for disk in found.disks] == [(True, False), (False, True)]
    assert found.disks[0].sync_seconds == pytest.approx(0.3)
    assert [one.ends_unix_ms > SystemClock().unix_ms() for one in found.listeners] == [True, False]


async def test_one_thread_serves_all_who_ask_when_a_disk_hangs() -> None:
    probes, answers, begun = Probes(), threading.Event(), []

    def look() -> str:
        begun.append(1)
        answers.wait()
        return "at last"

    for _ in range(3):
        with pytest.raises(DeadlineExceeded):
            await probes.run("disk", look, seconds=0)
    asyncio.get_running_loop().call_soon(answers.set)
    assert (await probes.run("disk", look, seconds=60), begun) == ("at last", [1])
    assert await probes.run("disk", lambda: "anew", seconds=60) == "anew"


async def test_error_of_the_system_is_typed_when_a_probe_fails() -> None:
    def look() -> None:
        raise OSError(errno.EIO, "Input/output error")

    with pytest.raises(StorageFailed):
        await Probes().run("disk", look, seconds=60)


def test_measuring_stops_early_and_leaves_nothing_when_the_disk_is_slow(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(benchmarks, "ROOM_FACTOR", 1)
    clock = SlowClock()
    synced, written, _ = benchmarks.measure_disk(tmp_path, clock)
    assert clock.looks == 3 * 2 * 2
    assert written.value == pytest.approx(benchmarks.PIECE_BYTES / 0.3)
    assert [one.measure.is_normal(one.value) for one in (synced, written)] == [False, False]
    assert (normal.SYNC.is_normal(0.001), normal.WRITE.is_normal(900 * MIB)) == (True, True)
    assert list(tmp_path.iterdir()) == []


def test_measuring_is_refused_when_the_disk_is_nearly_full(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(benchmarks, "ROOM_FACTOR", 1 << 40)
    with pytest.raises(NoSpace):
        benchmarks.measure_disk(tmp_path, SlowClock())


async def test_stacks_reach_the_innermost_await_and_show_no_value() -> None:
    done = asyncio.Event()

    async def outer(_secret: str) -> None:
        await done.wait()

    async with asyncio.TaskGroup() as tasks:
        for _ in range(2):
            _ = tasks.create_task(outer("hunter2"))
        await asyncio.sleep(0)
        text = format_stacks()
        done.set()
    entry = next(one for one in text.split("\n\n") if one.startswith("2 x task"))
    assert entry.endswith("Event.wait")
    assert "hunter2" not in text


async def test_size_of_the_metadata_counts_the_current_database_of_each_shard(tmp_path: Path) -> None:
    groups = [Group(get_group_directory(tmp_path, number), number) for number in (CONTROL_GROUP, 1, 2)]
    for group in groups:
        group.close()
    (groups[1].directory / "CURRENT").write_text("gen-00000009\n")
    size = await Examiner(None).measure_shards(tmp_path)
    assert size == next(groups[2].directory.glob("*/state.db")).stat().st_size > 0
