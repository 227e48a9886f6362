"""Runs all benchmarks one after the other, for `make perf`. One that fails or misses an aim does not stop the rest."""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
QUICK = {
    "store": "--quick",
    "coding": "--blocks 24",
    "at_rest": "",
    "nodes": "--seconds 3 --simulated 1 10 100",
    "consensus": "--quick",
    "rebuild": "--quick",
    "start": "--runs 2",
    "dev_up": "--nodes 6",
    "workers": "--seconds 1.5",
    "fairness": "--seconds 5",
    "overload": "--seconds 3",
    "turns": "",
    "slow_device": "--seconds 3 --rounds 1",
    "exchange": "--count 500",
    "snapshot": "--mib 128 --seconds 3",
    "listing": "--keys 200_000",
    "large_bucket": "measure --objects 50_000",
    "buckets": "--rounds 2 --keys 100_000 --seconds 3",
    "bulk": "--objects 30_000",
    "split": "--objects 50_000 --seconds 4",
    "migrations": "--objects 200_000",
    "policies": "",
    "topology": "",
    "groups": "--groups 50 100",
    "top": "--seconds 10",
    "history": "--quick",
    "alerts": "",
    "seeing": "",
    "trust": "--rounds 2 --seconds 1",
    "monitor": "--seconds 2",
    "audit": "--records 200_000",
    "sql": "--mib 240 --rounds 2 --rows 200_000",
    "console": "--objects 50_000 --rounds 2 --seconds 10",
    "upgrade": "--nodes 3 --only second",
    "regions": "--quick",
    "backup": "--large 16 --small 3_000 --no-small-peers",
}
"""All benchmarks, in order, with the arguments of their short forms."""
FULL = {
    "sql": "--rows 10_000_000",
    "audit": "--records 10_000_000",
    "listing": "--keys 10_000_000",
    "large_bucket": "measure --objects 1_000_000",
}


def run(name: str, *, quick: bool) -> str:
    """Run one benchmark; return how it failed, or nothing."""
    command, environment = [f"perf.bench_{name}", *(QUICK if quick else FULL).get(name, "").split()], dict(os.environ)
    if name == "turns":
        timed = [str(path) for path in sorted(ROOT.glob("tests/**/test_*.py")) if "in_short_turns" in path.read_text()]
        command, environment["TIMED_TURNS"] = ["pytest", *timed], "1"
    status = subprocess.run([sys.executable, "-m", *command], cwd=ROOT, env=environment, check=False).returncode
    return f"failed or missed an aim (status {status})" if status else ""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="run the short form of each")
    parser.add_argument("--only", nargs="+", choices=QUICK, default=list(QUICK), help="run only these")
    options = parser.parse_args()
    ended = []
    for name in options.only:
        print(f"\n== {name}, load average {os.getloadavg()[0]:.2f}", flush=True)
        began = time.monotonic()
        failure = run(name, quick=options.quick)
        ended.append((name, time.monotonic() - began, failure))
    for name, seconds, failure in ended:
        print(f"{name:<12}{seconds:5.0f} s  {failure}")
    sys.exit(1 if any(failure for *_, failure in ended) else 0)


if __name__ == "__main__":
    main()
