"""Plants five misconfigurations in a running development cluster of three nodes or more, for `dwctl doctor` to find.

python -m perf.demos.misconfigure DIR           plant them
python -m perf.demos.misconfigure DIR --mend    take them away again
"""

import argparse
import json
import os
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from dwctl.dev import cluster, processes
from dwctl.dev.layout import DevFolder, load_plan

BUCKET = "unprotected"
AHEAD_MS = 42_000
DESCRIPTORS = 1_024
ODD_SETTING = "\n[raft]\nlease_reads = true\n"
PLANTED = {
    "clock": f"the clock of n2 is {AHEAD_MS // 1000} s ahead",
    "descriptors": f"n3 may open {DESCRIPTORS:,} files",
    "settings-differ": "n3 alone has lease_reads = true",
    "paused-worker": "repair is paused on n1",
    "no-redundancy": f"the bucket {BUCKET} has the profile none",
}
"""What is planted, by the check that should find it."""


def plant(folder: DevFolder) -> None:
    _dwctl(folder, "bucket", "create", BUCKET, "--profile", "none")
    _dwctl(folder, "worker", "set", "blocks.repair", "--pause", "--node", "n1")
    rules = (folder.root / "wrong-clock.json").resolve()
    rules.write_text(json.dumps({"clock_ms": {cluster.node_id(folder, "n2"): AHEAD_MS}}))
    _restart(folder, "n2", [sys.executable, "-m", "dwd.testing.daemon", "run", "--faults", str(rules)])
    config = folder.config("n3")
    config.write_text(config.read_text() + ODD_SETTING)
    _restart(folder, "n3", ["sh", "-c", f'ulimit -n {DESCRIPTORS}; exec "$@"', "dwd", *processes.daemon("run")])


def mend(folder: DevFolder) -> None:
    config = folder.config("n3")
    config.write_text(config.read_text().replace(ODD_SETTING, ""))
    for name in ("n3", "n2"):
        _restart(folder, name, ())
    (folder.root / "wrong-clock.json").unlink(missing_ok=True)
    _dwctl(folder, "worker", "set", "blocks.repair", "--resume", "--node", "n1")
    _dwctl(folder, "bucket", "delete", BUCKET, "--yes")


def _restart(folder: DevFolder, name: str, command: Sequence[str]) -> None:
    plan = load_plan(folder)
    processes.stop(folder, [name])
    processes.start(folder, name, command)
    cluster.wait_ready(folder, [cluster.select_node(folder, plan, name)], lambda _: None, shards=plan.shards)
    cluster.write_cluster_file(folder, plan)


def _dwctl(folder: DevFolder, *arguments: str) -> None:
    environment = {**os.environ, "DWCTL_CLUSTER": str(folder.cluster)}
    subprocess.run(
        [sys.executable, "-m", "dwctl.main", *arguments], env=environment, check=True, stdout=subprocess.DEVNULL
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("dir", type=Path, help="the directory of `dwctl dev up`")
    parser.add_argument("--mend", action="store_true", help="take the misconfigurations away")
    options = parser.parse_args()
    (mend if options.mend else plant)(DevFolder(root=options.dir))
    for told in PLANTED.values():
        print(f"{'mended' if options.mend else 'planted'}: {told}")


if __name__ == "__main__":
    main()
