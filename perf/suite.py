"""Runs benchmarks one after the other, for `make perf`. One that fails or misses an aim does not stop the rest."""

import argparse
import ast
import os
import subprocess
import sys
import time
from itertools import groupby
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
BENCHMARKS = {path.stem.removeprefix("bench_"): path for path in sorted(ROOT.glob("perf/*/bench_*.py"))}
QUICK = {
    "access": "--users 500",
    "apply": "--count 100 --rounds 3",
    "undo": "--only undo --objects 10_000",
    "store": "--quick",
    "minio": "--quick",
    "calls": "--rounds 1 --seconds 0.2",
    "one_node": "--rounds 3 --seconds 1 --starts 2",
    "coding": "--blocks 24",
    "nodes": "--seconds 3 --simulated 1 10 100",
    "consensus": "--quick",
    "rebuild": "--quick",
    "start": "--runs 2",
    "dev_up": "--nodes 6",
    "idle": "--quick",
    "workers": "--seconds 2 --rounds 1",
    "conditional": "--quick",
    "cores": "--quick",
    "fairness": "--seconds 5",
    "hard_disks": "--seconds 2",
    "healing": "--gib 0.5 --shards 1 --objects 5_000",
    "small_objects": "--objects 2_000",
    "backups": "--objects 5_000",
    "repository": "--objects 2_000 --backups 10 --memory 5_000",
    "catch_up": "--mib 70 --seconds 45",
    "sockets": "--puts 400",
    "pacing": "--mib 1024 --seconds 10",
    "backup_pace": "--objects 80000 --seconds 6",
    "overload": "--seconds 3",
    "growth": "--volumes 2_000 --rounds 1 --seconds 5",
    "slow_device": "--seconds 3 --rounds 1",
    "exchange": "--count 500",
    "snapshot": "--mib 128 --seconds 3",
    "listing": "--keys 200_000",
    "object_size": "--objects 500 --mib 512",
    "large_bucket": "measure --objects 50_000",
    "buckets": "--rounds 2 --keys 100_000 --seconds 3",
    "bulk": "--objects 30_000",
    "split": "--objects 50_000 --seconds 4",
    "handover": "--rounds 2",
    "migration": "--rounds 1",
    "migrations": "--objects 200_000",
    "groups": "--groups 50 100",
    "trace": "--quick",
    "top": "--seconds 10",
    "metric_history": "--quick",
    "compliance": "--rounds 2 --seconds 1",
    "intrusion": "--seconds 2",
    "audit": "--records 200_000",
    "sql": "--mib 240 --rounds 2 --rows 200_000",
    "console": "--objects 50_000 --rounds 2 --seconds 10",
    "upgrade": "--nodes 3 --only second",
    "regions": "--quick",
    "long_link": "--quick",
    "readiness": "--buckets 200",
    "backup": "--large 16 --small 3_000 --no-small-peers",
    "abusive_clients": "--quick",
    "slow_clients": "--downloads 600 --uploads 150 --seconds 8 --ramp 3 --rest 0",
    "cost": "--sizes 4096 --no-counts",
    "scale": "--quick",
    "self_test": "--objects 100_000",
    "sql_tables": "--rows 100_000",
    "limits": "--quick",
    "mirror": "--quick",
    "trash": "--quick",
}
"""The arguments of the short forms. A benchmark without an entry runs with its defaults."""
FULL = {
    "sql": "--rows 10_000_000",
    "audit": "--records 10_000_000",
    "listing": "--keys 10_000_000",
    "large_bucket": "measure --objects 1_000_000",
}


def select(word: str) -> list[str]:
    """Return the benchmarks that a subject or a name stands for."""
    names = [name for name, path in BENCHMARKS.items() if word in {name, path.parent.name}]
    if not names:
        raise argparse.ArgumentTypeError(f"{word!r} is neither a subject nor a benchmark; `make perf-list` lists them")
    return names


def print_list(names: list[str]) -> None:
    for subject, group in groupby(names, lambda name: BENCHMARKS[name].parent.name):
        print(subject)
        for name in group:
            summary = (ast.get_docstring(ast.parse(BENCHMARKS[name].read_text())) or "").partition("\n")[0]
            print(f"  {name:<17}{summary}")


def run(name: str, *, quick: bool) -> str:
    """Run one benchmark; return how it failed, or nothing."""
    module = f"perf.{BENCHMARKS[name].parent.name}.bench_{name}"
    arguments = (QUICK if quick else FULL).get(name, "").split()
    status = subprocess.run([sys.executable, "-m", module, *arguments], cwd=ROOT, check=False).returncode
    return f"failed or missed an aim (status {status})" if status else ""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="run the short form of each")
    parser.add_argument("--only", nargs="+", type=select, metavar="NAME", help="only these subjects or benchmarks")
    parser.add_argument("--list", action="store_true", help="list the benchmarks instead of running them")
    options = parser.parse_args()
    names = list(dict.fromkeys(name for group in options.only or [BENCHMARKS] for name in group))
    if options.list:
        print_list(names)
        return
    ended = []
    for name in names:
        print(f"\n== {name}, load average {os.getloadavg()[0]:.2f}", flush=True)
        began = time.monotonic()
        failure = run(name, quick=options.quick)
        ended.append((name, time.monotonic() - began, failure))
    for name, seconds, failure in ended:
        print(f"{name:<17}{seconds:5.0f} s  {failure}")
    sys.exit(1 if any(failure for *_, failure in ended) else 0)


if __name__ == "__main__":
    main()
