"""What six idle daemons use beside six of release 1.2: processor time, bytes written and wake-ups.

Both clusters store an object, settle, and are then measured over the same interval. Child processes count.
Bytes are those that the kernel accounts for storage, so the temporary directory must be on a disk.
"""

import argparse
import sys
import tempfile
import time
from collections import Counter
from contextlib import ExitStack, suppress
from pathlib import Path

from perf.harness.aims import judged
from perf.harness.cluster import Cluster, cpu_seconds, families
from perf.upgrade.wheels import export_commit, tagged_commit

BASELINE = "1.2.0"
CPU, WRITTEN, WAKE_UPS = "% of a core", "KiB written a second", "wake-ups a second"
RATIOS_MAX = {CPU: 0.25, WRITTEN: 0.25}
FULL_SECONDS, QUICK_SECONDS = (120, 180), (75, 60)
"""To settle, and to measure. A new cluster is busy for a minute, and some workers write once a minute."""


def read_usage(cluster: Cluster) -> Counter[str]:
    """Returns the totals since the start. Their growth in a second has the unit that the key names."""
    usage: Counter[str] = Counter()
    for pid in (member for family in families(cluster.pids) for member in family):
        usage[CPU] += round(100 * cpu_seconds(pid))
        usage[WRITTEN] += read_field(Path(f"/proc/{pid}/io"), "write_bytes") // 1024
        for thread in Path(f"/proc/{pid}/task").iterdir():
            with suppress(OSError):  # the thread has just ended
                usage[f"thread {thread.name}"] = read_field(thread / "status", "voluntary_ctxt_switches")
    return usage


def read_field(path: Path, name: str) -> int:
    return int(path.read_text().partition(f"\n{name}:")[2].split()[0])


def measure(clusters: list[Cluster], seconds: float) -> list[dict[str, float]]:
    before = [read_usage(cluster) for cluster in clusters]
    time.sleep(seconds)
    growths = [read_usage(cluster) - earlier for cluster, earlier in zip(clusters, before, strict=True)]
    for growth in growths:
        growth[WAKE_UPS] = growth.total() - growth[CPU] - growth[WRITTEN]
    return [{name: growth[name] / seconds for name in (CPU, WRITTEN, WAKE_UPS)} for growth in growths]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--quick", action="store_true", help="measure for 60 seconds, not 180")
    parser.add_argument("--nodes", type=int, default=6)
    options = parser.parse_args()
    settle_seconds, seconds = QUICK_SECONDS if options.quick else FULL_SECONDS
    with tempfile.TemporaryDirectory(prefix="dwd-idle-") as scratch, ExitStack() as cleanup:
        baseline = Path(scratch, BASELINE)
        baseline.mkdir()
        export_commit(tagged_commit(BASELINE), baseline)
        clusters = []
        for name, root in (("baseline", baseline), ("tree", None)):
            cluster = Cluster.up(Path(scratch, name), nodes=options.nodes, profile="auto", root=root)
            cleanup.callback(cluster.down)
            cluster.make_bucket("idle")
            cluster.client().put_object(Bucket="idle", Key="object", Body=bytes(1 << 20))
            clusters.append(cluster)
        time.sleep(settle_seconds)
        theirs, ours = measure(clusters, seconds)
    if not theirs[WRITTEN]:
        sys.exit("the kernel counted no writes; set TMPDIR to a directory on a disk")
    print(f"{f'{options.nodes} idle daemons':<22}{BASELINE:>10}{'this tree':>11}  ratio (aim)")
    for name, value in ours.items():
        print(f"{name:<22}{theirs[name]:10.1f}{value:11.1f}  {judged(value / theirs[name], most=RATIOS_MAX.get(name))}")
    sys.exit(any(ours[name] > ratio * theirs[name] for name, ratio in RATIOS_MAX.items()))


if __name__ == "__main__":
    main()
