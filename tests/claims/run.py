"""Destroys what real clusters say that they can lose, and checks every object and a new write: `make claims`.

Of five seeds, one draws a federation, one a standby with a broken dependency, and the others one cluster. It needs
root, loop devices, e2fsprogs, iproute2 and util-linux, and a standby also HAProxy, MinIO and Vault. Each job has its
own mount and network namespaces. The logs of a failed seed are kept.
"""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
import traceback
from contextlib import ExitStack, redirect_stdout
from pathlib import Path

from perf.upgrade.wheels import export_commit
from tests.ageing.disks import execute
from tests.claims import cluster, federation, standby
from tests.support import child_processes
from tests.support.daemons.forked import forking
from tests.support.daemons.harness import clock

PROGRAMS = ("ip", "losetup", "mkfs.ext4", "unshare")
KINDS = ("federation", "cluster", "cluster", "standby", "cluster")
"""What the seeds draw, in turn."""
RESULT = "result.txt"
HOLDS, FALSE, BROKEN = "holds", "FALSE CLAIM", "NO RESULT"


def choose_kind(seed, kind=None):
    return kind or KINDS[seed % len(KINDS)]


def find_missing(kinds=KINDS):
    """Returns what this machine lacks for a run."""
    programs = (*PROGRAMS, *(standby.PROGRAMS if "standby" in kinds else ()))
    missing = [name for name in programs if not shutil.which(name)]
    return missing if os.geteuid() == 0 and Path("/dev/loop-control").exists() else [*missing, "root and loop devices"]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=60, help="how many seeds to run")
    parser.add_argument("--seed", type=int, default=1, help="the first seed")
    parser.add_argument("--only", type=int, nargs="+", help="run just these seeds")
    parser.add_argument("--kind", choices=sorted(set(KINDS)), help="draw only this kind, from every seed")
    parser.add_argument("--jobs", type=int, default=os.cpu_count(), help="how many seeds run at once")
    parser.add_argument("--commit", help="test this commit instead of the working tree")
    parser.add_argument("--job-in", type=Path, help=argparse.SUPPRESS)
    options = parser.parse_args()
    seeds = options.only or range(options.seed, options.seed + options.seeds)
    if missing := find_missing({choose_kind(seed, options.kind) for seed in seeds}):
        parser.error(f"this needs {', '.join(missing)}")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # the daemons must be ended
    return run_job(options.job_in, seeds, options.kind) if options.job_in else run_all(options, seeds)


def run_all(options, seeds):
    root = Path(tempfile.mkdtemp(prefix="claims-")).resolve()
    if options.commit:
        export_release(options.commit, root)
    env = {name: value for name, value in os.environ.items() if not name.startswith(("DWD_", "TESTS_"))}
    env |= child_processes.daemon_environment() | {"AWS_EC2_METADATA_DISABLED": "true"}
    command = ["unshare", "--mount", "--net", sys.executable, "-m", __spec__.name, *sys.argv[1:], "--job-in", str(root)]
    with ExitStack() as stack:
        jobs = [stack.enter_context(subprocess.Popen(command, env=env)) for _ in range(min(options.jobs, len(seeds)))]
        for job in jobs:
            stack.callback(job.terminate)
        for job in jobs:
            job.wait()
    results = [path.read_text() if (path := root / str(seed) / RESULT).exists() else BROKEN for seed in seeds]
    print(f"{len(seeds)} seeds: {results.count(FALSE)} with false claims, {results.count(BROKEN)} without a result")
    if set(results) == {HOLDS}:
        shutil.rmtree(root)
        return 0
    kind = f" --kind {options.kind}" if options.kind else ""
    print(f"The logs are in {root}. Repeat a seed with: python -m {__spec__.name}{kind} --only SEED")
    return 1


def export_release(commit, root):
    """Exports the commit to `source`, with programs in `bin` that run it."""
    for name in ("source", "bin"):
        (root / name).mkdir()
    export_commit(commit, root / "source")
    for program, module in (("dwd", "dwd.node.cli"), ("dwctl", "dwctl.main")):
        script = root / "bin" / program
        script.write_text(
            f'#!/bin/sh\ncd "{root}/source" && PYTHONPATH=$PWD exec "{sys.executable}" -m {module} "$@"\n'
        )
        script.chmod(0o755)


def run_job(root, seeds, kind):
    """Runs every seed whose directory no other job has created yet."""
    execute("ip", "link", "set", "lo", "up")
    with forking(first_node=True):
        for seed in seeds:
            try:
                (root / str(seed)).mkdir()
            except FileExistsError:
                continue
            run_seed(root, seed, choose_kind(seed, kind))
    return 0


def run_seed(root, seed, kind):
    directory, began, is_release = root / str(seed), clock.monotonic(), (root / "source").exists()
    with (directory / "account.txt").open("w") as account, redirect_stdout(account):
        try:
            if kind != "federation":
                drawn = cluster if kind == "cluster" else standby
                faults = drawn.run_seed(seed, directory, root / "source" if is_release else None)
            else:
                programs = root / "bin" if is_release else Path(sys.executable).parent
                faults = federation.run_seed(seed, directory, programs)
            result = FALSE if faults else HOLDS
        except Exception:  # noqa: BLE001 - one broken seed must not hide the others
            result, faults = BROKEN, [traceback.format_exc()]
    (directory / RESULT).write_text(result)
    lines = (directory / "account.txt").read_text().splitlines()
    shown = [*lines, *faults] if faults else [line for line in lines if "destroy" in line]
    print(f"seed {seed}: {result} ({clock.monotonic() - began:.0f} s)", *shown, sep="\n  ", flush=True)


if __name__ == "__main__":
    sys.exit(main())
