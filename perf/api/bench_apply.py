"""Compares `dwctl diff` of a thousand buckets and a thousand users with `dwctl status`.

    python -m perf.api.bench_apply

Each bucket has an owner, versioning, a tag and its own lifecycle rule. The commands run in turn, each as a new process,
and their medians are compared.
"""

import argparse
import statistics
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from dwd.base.cluster_file.yaml_text import format_yaml
from perf.harness.cluster import Cluster, dwctl
from perf.meta.bench_listing import Figure

RATIO_MAX = 5.0


def describe_bucket(name: str) -> dict[str, Any]:
    rule = {"ID": "expire", "Status": "Enabled", "Filter": {"Prefix": f"{name}/"}, "Expiration": {"Days": 30}}
    return {"owner": name, "versioning": "enabled", "tags": {"team": name}, "lifecycle": {"Rules": [rule]}}


def time_command_ms(folder: Path, *words: str) -> float:
    """Exits if the command fails, and so if diff finds a difference."""
    began = time.perf_counter()
    dwctl(folder, *words)
    return 1_000 * (time.perf_counter() - began)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--count", type=int, default=1_000, help="buckets, and as many users")
    parser.add_argument("--nodes", type=int, default=1)
    parser.add_argument("--rounds", type=int, default=7)
    options = parser.parse_args()
    names = [f"team-{number}" for number in range(options.count)]
    document = {"users": {name: {} for name in names}, "buckets": {name: describe_bucket(name) for name in names}}
    with tempfile.TemporaryDirectory(prefix="dwd-apply-") as directory:
        folder, file = Path(directory, "cluster"), Path(directory, "cluster.yaml")
        file.write_text(format_yaml(document))
        cluster = Cluster.up(folder, nodes=options.nodes, profile="auto")
        try:
            apply_ms = time_command_ms(folder, "apply", "-f", str(file))
            rounds = [
                (time_command_ms(folder, "status"), time_command_ms(folder, "diff", "-f", str(file)))
                for _ in range(options.rounds)
            ]
        finally:
            cluster.down()
    status_ms, diff_ms = map(statistics.median, zip(*rounds, strict=True))
    for name, value in (("first apply", apply_ms), ("status", status_ms), ("diff", diff_ms)):
        print(Figure(name=name, value=value, unit="ms"))
    print(Figure(name="diff / status", value=diff_ms / status_ms, unit="times", aim=RATIO_MAX))
    sys.exit(diff_ms > RATIO_MAX * status_ms)


if __name__ == "__main__":
    main()
