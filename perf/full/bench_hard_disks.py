"""What PUTs and cold GETs cost on six modelled hard disks, beside MinIO.

One node stores 4+2 on the disks, with its metadata on this machine's own disk, and 16 clients use it. Head time is that
of all six disks together. MinIO runs if `minio` is on PATH.
"""

import argparse
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path

from perf.harness.aim_table import show_table
from perf.harness.aims import KIB, MIB, judged
from perf.harness.cluster import WITHOUT_NUMBER, Store
from perf.harness.full_store import BUCKET, open_full_store
from perf.harness.hard_disks import DiskWork, HardDisk, enter_namespace_or_skip, mount_hard_disks, sum_work
from perf.harness.report import size_name
from perf.peers.minio import MinIO, MinIOOnDisks

DISKS, CLIENTS = 6, 16
SIZES = (64 * KIB, 256 * KIB, MIB, 16 * MIB)
SETTLE_SECONDS = 5.0
SEEKS_MAX = {("get", 256 * KIB): 1.5}
HEAD_MS_MAX = {("get", 16 * MIB): 160.0}
OF_MINIO_MIN = {(verb, size): 2.5 for verb in ("put", "get") for size in SIZES[:3]} | {("put", 16 * MIB): 1.1}


@dataclass(frozen=True, slots=True, kw_only=True)
class Cell:
    requests: int
    seconds: float
    work: DiskWork

    @property
    def rate(self) -> float:
        return self.requests / self.seconds


Cells = dict[tuple[str, int], Cell]


def measure(store: Store, disks: Sequence[HardDisk], restart_cold: Callable[[], Store], seconds: float) -> Cells:
    """Writes each size for `seconds`, and then reads each object at most once."""
    cells: Cells = {}
    for verb in ("put", "get"):
        store = restart_cold() if verb == "get" else store
        time.sleep(SETTLE_SECONDS)
        for size in SIZES:
            stored, before = cells["put", size].requests if verb == "get" else 0, sum_work(disks)
            load = {"bucket": BUCKET, "prefix": str(size), "verb": verb, "size": size, "stored": stored}
            result = store.ask(
                **load, concurrency=CLIENTS, seconds=seconds, count=stored or WITHOUT_NUMBER, hashed=True
            )
            if result.errors:
                sys.exit(f"{store.name}: {len(result.errors)} requests failed: {result.errors[0]}")
            for disk in disks:
                disk.sync()
            work = sum_work(disks) - before
            cells[verb, size] = Cell(requests=len(result.latencies), seconds=result.seconds, work=work)
    return cells


def measure_dwd(tree: Path | None, seconds: float) -> Cells:
    with open_full_store(nodes=1, devices=DISKS, hard_disks=True, tree=tree, environment={}) as store:
        store.keep_scrubs_away()

        def restart_cold() -> Store:
            store.stop()
            store.start()
            return store.cluster

        return measure(store.cluster, store.disks, restart_cold, seconds)


def measure_minio(seconds: float) -> Cells:
    with (
        tempfile.TemporaryDirectory() as folder,
        mount_hard_disks([Path(folder, f"disk-{number}") for number in range(DISKS)]) as disks,
    ):
        minio = MinIOOnDisks(Path(folder, "minio"), [disk.path for disk in disks])

        def restart_cold() -> Store:
            minio.down()
            for disk in disks:
                disk.drop_cache()
            minio.up()
            return minio

        try:
            minio.up()
            minio.make_bucket(BUCKET)
            return measure(minio, disks, restart_cold, seconds)
        finally:
            minio.down()


def build_rows(ours: Cells, minio: Cells) -> list[tuple[str, ...]]:
    rows: list[tuple[str, ...]] = []
    for case, cell in ours.items():
        other = minio.get(case)
        rows.append(
            (
                f"{case[0].upper()} {size_name(case[1])}",
                f"{cell.rate:.0f}",
                judged(cell.work.seeks / cell.requests, most=SEEKS_MAX.get(case), digits=1),
                judged(cell.work.head_ms / cell.requests, most=HEAD_MS_MAX.get(case), digits=0),
                f"{other.work.head_ms / other.requests:.0f}" if other else "",
                judged(cell.rate / other.rate, least=OF_MINIO_MIN.get(case)) if other else "",
            )
        )
    return rows


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=6.0, help="the time for each kind of request")
    parser.add_argument("--tree", type=Path, help="measure the code of this checkout")
    options = parser.parse_args()
    enter_namespace_or_skip()
    ours = measure_dwd(options.tree, options.seconds)
    rows = build_rows(ours, measure_minio(options.seconds) if MinIO.installed() else {})
    heads = ("", "requests/s", "seeks", "head ms", "MinIO's head ms", "rate over MinIO")
    sys.exit(show_table("Six modelled hard disks", heads, rows))


if __name__ == "__main__":
    main()
