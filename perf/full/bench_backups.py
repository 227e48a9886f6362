"""What a full backup and a verified restore cost for each small object, and how their memory grows with the store.

One node has six devices and a repository in a directory. Keys are hashes. Objects of 4 KiB lie in their metadata rows,
and those of 20 KiB in blocks. The processor time is that of the daemon and all its child processes, less what a job of
two objects takes.

`--grow 10` measures peak memory instead, first with `--objects` and then with ten times as many. Half of those objects
lie in their rows. The memory is the sum over the daemon's processes, or that of dwctl for `backup open`.
"""

import argparse
import os
import signal
import subprocess
import sys
import time
from pathlib import Path

from dwd.base.units import KIB
from perf.full.bench_small_objects import DEVICES, OTHER_WORKERS
from perf.harness.aim_table import show_table
from perf.harness.aims import judged
from perf.harness.full_store import BUCKET, CHILD_PROCESSES, ROOT, FullStore, open_full_store
from perf.harness.report import size_name

RATIO_MAX, GROWTH_MAX = 0.25, 1.5
SIZES = (4 * KIB, 20 * KIB)
GROWN_SIZES = (256, 1_024)
GROWN_ENVIRONMENT = {**CHILD_PROCESSES, "DWD_S3_INLINE_BYTES_MAX": "512"}
SETTLE_SECONDS = 1.0
"""Work that follows within this time of a job's end counts as the job's."""
_DWCTL_WITH_PEAK = (
    "import atexit, runpy, sys; from pathlib import Path; path = Path(sys.argv.pop(1)); "
    "atexit.register(lambda: path.write_text(Path('/proc/self/status').read_text())); "
    "runpy.run_module('dwctl.main', run_name='__main__')"
)


def add_repository(store: FullStore) -> None:
    recipient = store.dwctl("backup", "keygen", str(store.folder / "key"))["recipient"]
    store.dwctl("backup", "repo", "add", "vault", str(store.folder / "vault"), "--recipient", recipient)


def start_quietly(store: FullStore) -> None:
    """Starts the seeded store, without the workers that would also be busy with its objects."""
    store.start()
    for worker in OTHER_WORKERS:
        store.dwctl("worker", "set", worker, "--pause")


def measure_cpu_ms(store: FullStore, *command: str) -> float:
    before = store.cluster.cpu_seconds()
    store.dwctl(*command)
    time.sleep(SETTLE_SECONDS)
    return 1000 * (store.cluster.cpu_seconds() - before)


def measure_prefix(store: FullStore, name: str, objects: int, bucket: str) -> list[float]:
    """Backs up the keys under `name`, and restores them into the new `bucket`. Returns the milliseconds of each."""
    scope = ("--bucket", BUCKET, "--prefix", f"{name}/")
    store.dwctl("backup", "policy", "set", f"of-{name}", "--repo", "vault", *scope)
    backup = measure_cpu_ms(store, "backup", "run", f"of-{name}", "--full")
    restore = measure_cpu_ms(store, "restore", "vault", *scope, "--to-bucket", bucket, "--yes")
    listed = store.cluster.client().list_objects_v2(Bucket=bucket, MaxKeys=1_000)["KeyCount"]
    if listed != min(objects, 1_000):
        sys.exit(f"the restored bucket lists {listed} of {objects} objects")
    return [backup, restore]


def measure_tree(tree: Path | None, objects: int) -> dict[str, float]:
    """Returns the milliseconds of processor time for an object, by job."""
    costs = {}
    with open_full_store(nodes=1, devices=DEVICES, tree=tree) as store:
        store.keep_scrubs_away()
        store.seed(dict.fromkeys(SIZES, objects))
        start_quietly(store)
        add_repository(store)
        measure_prefix(store, "model", len(SIZES), "first")  # the first jobs load the code
        fixed = measure_prefix(store, "model", len(SIZES), "second")
        for size in SIZES:
            spent = measure_prefix(store, str(size), objects, f"back-{size}")
            for job, ms, fixed_ms in zip(("full backup", "verified restore"), spent, fixed, strict=True):
                if ms <= fixed_ms:
                    sys.exit(f"{objects} objects are too few to measure a {job}")
                costs[f"{job}, {size_name(size)}"] = (ms - fixed_ms) / objects
    print(f"{tree or 'this tree'}:", "; ".join(f"{job}: {ms:.3f} ms" for job, ms in costs.items()), flush=True)
    return costs


def measure_open_mib(store: FullStore, tree: Path | None) -> float:
    """Returns the peak memory of verifying the repository without a cluster."""
    status, repository = store.folder / "status", (str(store.folder / "vault"), "--identity", str(store.folder / "key"))
    command = [sys.executable, "-c", _DWCTL_WITH_PEAK, str(status), "backup", "open", *repository, "--verify"]
    subprocess.run(command, cwd=tree or ROOT, check=True, stdout=subprocess.DEVNULL)
    return int(status.read_text().partition("VmHWM:")[2].split()[0]) / KIB


def measure_memory(store: FullStore, tree: Path | None, name: str) -> dict[str, float]:
    """Returns the peak MiB of each operation. Each has a newly started daemon, which is left running at the end."""
    commands: dict[str, list[tuple[str, ...]]] = {
        "backup": [("backup", "run", "all", "--full"), ("backup", "run", "all")],
        "verify": [("backup", "verify", "vault", "--depth", "content")],
        "prune": [("backup", "prune", "vault", "--yes")],
        "restore": [("restore", "vault", "--bucket", BUCKET, "--to-bucket", name, "--yes")],
    }
    peaks = {}
    for operation, steps in commands.items():
        store.stop()
        start_quietly(store)
        store.cluster.forget_peak()
        for step in steps:
            store.cluster.client().put_object(Bucket=BUCKET, Key="changing", Body=os.urandom(max(GROWN_SIZES)))
            store.dwctl(*step)
        peaks[operation] = store.cluster.memory().peaks_mib
    peaks["backup open"] = measure_open_mib(store, tree)
    print(", ".join(f"{operation} {mib:.0f} MiB" for operation, mib in peaks.items()), flush=True)
    return peaks


def show_growth(tree: Path | None, objects: int, factor: int) -> bool:
    """Prints the peak memory before and after the store has grown, and returns whether that misses the aim."""
    totals, measured = (objects, factor * objects), []
    with open_full_store(nodes=1, devices=2, profile="replica-2", tree=tree, environment=GROWN_ENVIRONMENT) as store:
        store.keep_scrubs_away()
        store.dwctl("settings", "set", "shards.paused", "true", "--yes")
        add_repository(store)
        store.dwctl("backup", "policy", "set", "all", "--repo", "vault", "--bucket", BUCKET, "--keep-last", "1")
        for total in totals:
            store.seed({size: total // len(GROWN_SIZES) - store.counts.get(size, 0) for size in GROWN_SIZES})
            measured.append(measure_memory(store, tree, f"back-{total}"))
    small, grown = measured
    rows = [
        (name, f"{small[name]:.0f}", f"{grown[name]:.0f}", judged(grown[name] / small[name], most=GROWTH_MAX))
        for name in small
    ]
    return show_table("Peak memory, MiB", ("", *(f"{total:,} objects" for total in totals), "ratio"), rows)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--objects", type=int, default=20_000, help="how many objects of each size; with --grow, in all"
    )
    parser.add_argument("--tree", type=Path, help="measure the code of this checkout")
    parser.add_argument("--against", type=Path, help="a checkout of release 1.3.0, to compare the processor time with")
    parser.add_argument("--grow", type=int, default=0, help="compare `--objects` with this many times as many")
    options = parser.parse_args()
    if options.objects < len(GROWN_SIZES):
        parser.error(f"--objects must be at least {len(GROWN_SIZES)}")
    if options.grow and (options.grow < 2 or options.against):
        parser.error("--grow takes a factor of at least 2, and not --against")
    os.environ["AWS_EC2_METADATA_DISABLED"] = "true"
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))  # so that the daemons are stopped
    if options.grow:
        sys.exit(show_growth(options.tree, options.objects, options.grow))
    ours = measure_tree(options.tree, options.objects)
    other = measure_tree(options.against, options.objects) if options.against else {}
    rows = [
        (job, f"{ms:.3f}", *((f"{other[job]:.3f}", judged(ms / other[job], most=RATIO_MAX)) if other else ()))
        for job, ms in ours.items()
    ]
    heads = ("", "this tree", *(("other tree", "ratio") if other else ()))
    sys.exit(show_table("Processor time for an object, ms", heads, rows))


if __name__ == "__main__":
    main()
