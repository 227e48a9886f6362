"""Ages real daemons on loop devices, with accidents, under a client that checks every answer.

It needs root, a C compiler, e2fsprogs, iproute2, procps and util-linux, and about 6 GiB of memory.
Each store has its own mount and network namespaces. The logs of a failed run are kept.
"""

import argparse
import os
import shutil
import signal
import subprocess
import sys
import tempfile
from datetime import UTC, datetime
from pathlib import Path

import botocore.auth

from tests.ageing.accidents import ACCIDENTS
from tests.ageing.client import WrongAnswer
from tests.ageing.clock import ENV_CALENDAR, create_calendar
from tests.ageing.disks import execute
from tests.ageing.file_calls import add_recorder
from tests.ageing.scenario import BASELINE_DAY, age_store
from tests.ageing.store import Store
from tests.support.daemons.harness import clock

PROGRAMS = ("cc", "filefrag", "fsfreeze", "ip", "losetup", "mkfs.ext4", "ps", "unshare")


def find_missing() -> list[str]:
    """Returns what this machine lacks for a run."""
    missing = [name for name in PROGRAMS if not shutil.which(name)]
    return missing if os.geteuid() == 0 and Path("/dev/loop-control").exists() else [*missing, "root and loop devices"]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--nodes", type=int, nargs="+", choices=(1, 4), default=[1, 4])
    parser.add_argument("--days", type=int, default=400, help="0 runs only the accidents, and measures nothing")
    parser.add_argument("--seed", type=int, default=1, help="draws the requests, and each accident's turn and target")
    parser.add_argument("--only", nargs="+", choices=[*ACCIDENTS, "none"], default=list(ACCIDENTS))
    options = parser.parse_args()
    if options.days and options.days < 2 * BASELINE_DAY:
        parser.error(f"--days must be 0, or at least {2 * BASELINE_DAY}")
    if missing := find_missing():
        parser.error(f"this needs {', '.join(missing)}")
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # a frozen disk must be thawed
    if ENV_CALENDAR in os.environ:
        return _run_store(Path(os.environ[ENV_CALENDAR]).parent, options)
    failed = [nodes for nodes in options.nodes if _run_in_namespaces(nodes)]
    return 1 if failed else 0


def _run_in_namespaces(nodes: int) -> int:
    root = Path(tempfile.mkdtemp(prefix="ageing-")).resolve()
    arguments = ["-m", __spec__.name, *sys.argv[1:], "--nodes", str(nodes)]
    env = {name: value for name, value in os.environ.items() if not name.startswith(("DWD_", "TESTS_"))}
    command = ["unshare", "--mount", "--net", sys.executable, *arguments]
    with subprocess.Popen(
        command, env=add_recorder(root, env | create_calendar(root)), start_new_session=True
    ) as process:
        try:
            process.wait()
        finally:
            process.terminate()
    if process.returncode:
        print(f"The logs are in {root}. Repeat with: python {' '.join(arguments)}", flush=True)
    else:
        shutil.rmtree(root)
    return process.returncode


def _run_store(root: Path, options: argparse.Namespace) -> int:
    execute("ip", "link", "set", "lo", "up")
    botocore.auth.get_current_datetime = lambda: datetime.fromtimestamp(clock.unix_ms() / 1000, UTC)
    store, accidents = Store(root, options.seed), [name for name in options.only if name != "none"]
    try:
        return 0 if age_store(store, nodes=options.nodes[0], days=options.days, accidents=accidents) else 1
    except WrongAnswer as error:
        store.report(f"LOST OR WRONG: {error}")
        raise
    finally:
        for host in store.hosts:
            host.kill()


if __name__ == "__main__":
    sys.exit(main())
