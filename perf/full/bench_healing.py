"""What a rebuild costs on modelled hard disks, and what a small object costs in each job of repair.

The first table empties one of a node's six disks, which hold 4+2 objects of mixed sizes. Head time is that of all disks
together, from the node's start with cold caches until all is redundant again. No scrub runs meanwhile.

The second is for five fast devices and three copies of each object. It gives the processor time of all
processes for each block that the presence check looks at, a drain moves, and a rebuild restores. `--against TREE`
compares that with another checkout, and `--grow 10` with a store that has ten times the objects.
"""

import argparse
import shutil
import sys
import time
from collections.abc import Callable
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import apsw

from dwctl.commands.blocks.heal import fetch_heal_status
from dwctl.context import read_cluster
from dwctl.dev.layout import DevFolder
from dwctl.session import connected
from dwd.base.errors import DwError
from dwd.base.json_form import from_json, to_json
from dwd.base.quantities import parse_bytes
from dwd.runtime.passes import Pass
from perf.harness.aim_table import show_table
from perf.harness.aims import KIB, MIB, judged
from perf.harness.full_store import CHILD_PROCESSES, FullStore, open_full_store
from perf.harness.hard_disks import enter_namespace_or_skip, explain_unsupported

MIX_PER_GIB = {64 * KIB: 1_024, 256 * KIB: 768, MIB: 256, 16 * MIB: 32}
HEAD_MS_MAX, OF_OTHER_TREE_MAX, GROWTH_MAX = 40.0, 0.2, 1.2
NEVER_INLINE = {**CHILD_PROCESSES, "DWD_S3_INLINE_BYTES_MAX": "0"}
SMALL_DEVICES = 5
LOOK_SECONDS = 0.1
QUIET_SECONDS = 2.5
"""How long the repair log must stand still before the cluster is asked whether it is done."""
STALL_SECONDS = 3_600.0

Row = tuple[str, ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class Costs:
    cpu_us: dict[str, float]
    """Microseconds of processor time for a block, by job."""
    peak_mib: float


def wait_for(condition: Callable[[], object], what: str) -> None:
    deadline = time.monotonic() + STALL_SECONDS
    while not condition():
        if time.monotonic() > deadline:
            sys.exit(f"gave up waiting for {what}")
        time.sleep(LOOK_SECONDS)


def list_data_folders(store: FullStore) -> list[Path]:
    return [DevFolder(root=store.folder).data(name) for name in store.cluster.names]


def count_repairs(store: FullStore) -> int:
    """Returns the number of entries that the repair logs have had. Reading the files costs the daemons nothing."""
    total = 0
    for data in list_data_folders(store):
        with closing(apsw.Connection(str(data / "heal.sqlite"), flags=apsw.SQLITE_OPEN_READONLY)) as db:
            db.set_busy_timeout(5_000)
            total += int(db.execute("SELECT coalesce(max(id), 0) FROM repairs").get)
    return total


def is_healed(store: FullStore) -> bool:
    with suppress(DwError), connected(read_cluster(DevFolder(root=store.folder).cluster)) as client:
        status = fetch_heal_status(client)
        return not (status.degraded or status.todo_bytes)
    return False


def wait_until_healed(store: FullStore, repairs_before: int) -> tuple[int, float]:
    """Returns the number of repairs, and the node's processor time when the last one was logged."""
    repairs, cpu, grew_at = repairs_before, 0.0, time.monotonic()
    while (now := time.monotonic()) < grew_at + STALL_SECONDS:
        if (logged := count_repairs(store)) > repairs:
            repairs, cpu, grew_at = logged, store.cluster.cpu_seconds(), now
        elif repairs > repairs_before and now > grew_at + QUIET_SECONDS:
            if is_healed(store):
                return repairs - repairs_before, cpu
            time.sleep(QUIET_SECONDS)
        time.sleep(LOOK_SECONDS)
    sys.exit("the repairs have stalled")


def measure_hard_disks(tree: Path | None, gib: float, shards: int) -> Row:
    with open_full_store(nodes=1, devices=6, shards=shards, hard_disks=True, tree=tree) as store:
        store.keep_scrubs_away()
        store.seed({size: max(1, round(count * gib)) for size, count in MIX_PER_GIB.items()})
        for entry in store.disks[-1].path.iterdir():
            shutil.rmtree(entry) if entry.is_dir() else entry.unlink()
        store.disks[-1].drop_cache()
        before = store.read_disk_work()
        store.start()
        wait_until_healed(store, 0)
        work, mb = store.read_disk_work() - before, store.sum_metric("dwd_blocks_repair_written") / 1e6
        return (
            f"{tree or 'this tree'}, {shards} shard(s)",
            f"{mb:.0f}",
            judged(work.head_ms / mb, most=None if tree else HEAD_MS_MAX, digits=0),
            f"{work.seeks / mb:.2f}",
            f"{work.read_bytes / 1e6 / mb:.2f}",
            f"{work.written_bytes / 1e6 / mb:.2f}",
        )


def list_devices(store: FullStore) -> list[dict[str, str]]:
    devices: list[dict[str, str]] = store.dwctl("device", "list")["devices"]
    return sorted(devices, key=lambda device: device["path"])


def measure_presence(store: FullStore, start_seconds: float) -> float:
    """Starts the stopped node, and returns the processor time of its presence check.

    The shard's saved pass is dated ahead by `start_seconds`, so that the next begins only once the node has settled.
    """
    paths, due = [data / "passes/presence-1.json" for data in list_data_folders(store)], time.time() + start_seconds
    for path in paths:
        path.parent.mkdir(exist_ok=True)
        path.write_bytes(to_json(Pass(began_ms=int(due * 1e3), saved_ms=int(time.time() * 1e3))))
    store.start()
    if time.time() > due:
        sys.exit("the node took too long to start: is the machine busy?")
    wait_for(lambda: time.time() > due - LOOK_SECONDS, "the presence check to begin")
    before = store.cluster.cpu_seconds()

    def has_finished() -> bool:
        passes = (from_json(Pass, path.read_bytes()) for path in paths)
        return any(saved.is_finished and saved.saved_ms > due * 1e3 for saved in passes)

    wait_for(has_finished, "the presence check")
    return store.cluster.cpu_seconds() - before


def measure_repairs(store: FullStore, *command: str) -> float:
    """Runs a command of `dwctl device`, and returns the processor time for each repair that follows."""
    repairs_before, cpu_before = count_repairs(store), store.cluster.cpu_seconds()
    store.dwctl("device", *command, "--yes", "--no-wait")
    repairs, cpu = wait_until_healed(store, repairs_before)
    return (cpu - cpu_before) / repairs


def measure_small(tree: Path | None, objects: int, *, size: int, nodes: int) -> Costs:
    began = time.monotonic()
    with open_full_store(
        nodes=nodes, devices=SMALL_DEVICES // nodes, profile="replica-3", tree=tree, environment=NEVER_INLINE
    ) as store:
        devices = [device["id"] for device in list_devices(store)]
        start_seconds = 1.5 * (time.monotonic() - began)
        store.keep_scrubs_away()
        store.seed({size: objects})
        seconds = {
            "presence check": measure_presence(store, start_seconds) / objects,
            "drain": measure_repairs(store, "drain", devices[-1]),
            "rebuild": measure_repairs(store, "retire", devices[-2], "--force"),
        }
        return Costs(cpu_us={job: cpu * 1e6 for job, cpu in seconds.items()}, peak_mib=store.cluster.memory().peaks_mib)


def build_small_rows(ours: Costs, other: Costs | None, grown: Costs | None) -> list[Row]:
    rows: list[Row] = [
        (
            f"{job}, µs",
            f"{cpu:.0f}",
            f"{other.cpu_us[job]:.0f}" if other else "",
            judged(cpu / other.cpu_us[job], most=OF_OTHER_TREE_MAX) if other else "",
            judged(grown.cpu_us[job] / cpu, most=GROWTH_MAX) if grown else "",
        )
        for job, cpu in ours.cpu_us.items()
    ]
    growth = judged(grown.peak_mib / ours.peak_mib, most=GROWTH_MAX) if grown else ""
    return [*rows, ("peak memory, MiB", f"{ours.peak_mib:.0f}", f"{other.peak_mib:.0f}" if other else "", "", growth)]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--gib", type=float, default=2.0, help="the objects on the hard disks; 0 skips that table")
    parser.add_argument("--shards", type=int, nargs="+", default=[1, 8], help="the shards of the hard disks' node")
    parser.add_argument("--objects", type=int, default=50_000, help="the small objects, over 1,024; 0 skips them")
    parser.add_argument("--size", type=parse_bytes, default=4 * KIB, help="the size of a small object")
    parser.add_argument("--nodes", type=int, choices=(1, SMALL_DEVICES), default=1, help="the nodes of those devices")
    parser.add_argument("--against", type=Path, help="also measure the small objects with the code of this checkout")
    parser.add_argument("--grow", type=int, default=0, help="also measure this many times the small objects")
    parser.add_argument("--tree", type=Path, help="measure the code of this checkout")
    options, is_missed = parser.parse_args(), False
    if options.gib and (reason := explain_unsupported()):
        print(f"skipped: {reason}")
    elif options.gib:
        enter_namespace_or_skip()
        rows = [measure_hard_disks(options.tree, options.gib, shards) for shards in options.shards]
        heads = ("", "MB rebuilt", "head ms/MB", "seeks/MB", "MB read/MB", "MB written/MB")
        is_missed = show_table("A rebuild on six idle, modelled hard disks", heads, rows)
    if options.objects:
        measure = partial(measure_small, size=options.size, nodes=options.nodes)
        ours = measure(options.tree, options.objects)
        other = measure(options.against, options.objects) if options.against else None
        grown = measure(options.tree, options.grow * options.objects) if options.grow else None
        heads = (
            "",
            "measured",
            "other tree",
            "over other tree",
            "grown store over this",
        )
        is_missed |= show_table(f"{options.objects:,} small objects", heads, build_small_rows(ours, other, grown))
    sys.exit(is_missed)


if __name__ == "__main__":
    main()
