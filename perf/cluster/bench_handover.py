"""How long requests pause when the voter of two nodes hands over its votes, and whether that copies data.

    python -m perf.cluster.bench_handover

Clients write through the mirror while the voter is stopped cleanly. The pause is their slowest request. The two nodes
then swap roles, and the next round begins.
"""

import argparse
import statistics
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from itertools import cycle, islice
from pathlib import Path

from perf.cluster.bench_split import running
from perf.harness.cluster import WITHOUT_NUMBER, Cluster, dwctl
from perf.harness.s3_load import Result
from perf.meta.bench_listing import BUCKET, Figure

PAUSE_MS_MAX = 2_000.0
LOAD_SECONDS, STOP_AFTER_SECONDS = 6.0, 2.0
SIZES = (4_096, 65_536)
"""Objects of the first size are stored in the metadata, and those of the second in blocks."""


def write_through(cluster: Cluster, name: str, size: int) -> Result:
    cluster.s3["endpoint"] = cluster.s3["endpoints"][cluster.names.index(name)]
    load = {"verb": "put", "size": size, "concurrency": 8, "count": WITHOUT_NUMBER, "seconds": LOAD_SECONDS}
    return cluster.ask(bucket=BUCKET, prefix=name, **load)


def stop_under_writes(cluster: Cluster, voter: str, size: int) -> Result:
    (mirror,) = set(cluster.names) - {voter}
    dwctl(cluster.folder, "wait", "cluster=healthy", "heal=done")
    with ThreadPoolExecutor() as pool:
        writing = pool.submit(write_through, cluster, mirror, size)
        time.sleep(STOP_AFTER_SECONDS)
        dwctl(cluster.folder, "dev", "stop", voter, "--dir", str(cluster.folder))
        result = writing.result()
    dwctl(cluster.folder, "dev", "start", voter, "--dir", str(cluster.folder))
    return result


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--rounds", type=int, default=4, help="handovers for each object size")
    rounds, figures = parser.parse_args().rounds, list[Figure]()
    with tempfile.TemporaryDirectory(prefix="dwd-handover-") as scratch, running(Path(scratch, "pair"), 2) as cluster:
        cluster.make_bucket(BUCKET)
        dwctl(cluster.folder, "bucket", "set-profile", BUCKET, "auto", "--allow-fallback", "--yes")
        voters = cycle(cluster.names)
        for size in SIZES:
            calm = write_through(cluster, cluster.names[1], size)
            results = [stop_under_writes(cluster, voter, size) for voter in islice(voters, rounds)]
            pauses = [1_000 * max(result.latencies) for result in results]
            failed = sum(len(result.errors) for result in results)
            figures += (
                Figure(
                    name=f"PUT {size:,} B: slowest without a handover", value=1_000 * max(calm.latencies), unit="ms"
                ),
                Figure(name="  slowest in a handover, median", value=statistics.median(pauses), unit="ms"),
                Figure(name=f"  slowest in {rounds} handovers", value=max(pauses), unit="ms", aim=PAUSE_MS_MAX),
                Figure(name="  failed requests", value=failed, unit="", aim=0.5),
            )
        logs = "".join((cluster.folder / name / "dwd.log").read_text(errors="replace") for name in cluster.names)
    figures.append(Figure(name="handovers", value=logs.count("votes handed over"), unit=""))
    figures.append(Figure(name="snapshots copied", value=logs.count("snapshot installed"), unit="", aim=0.5))
    print(*figures, sep="\n")
    return 1 if any(figure.aim and figure.value > figure.aim for figure in figures) else 0


if __name__ == "__main__":
    sys.exit(main())
