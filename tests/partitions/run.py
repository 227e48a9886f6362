"""`make partitions`: real hosts, firewalls and a balancer under faults of the network, measured at the clients.

It needs Debian's iproute2, nftables and haproxy, and either root or user namespaces. A run that fails keeps its logs.
"""

import argparse
import os
import shutil
import sys
import tempfile
from itertools import chain
from pathlib import Path

from tests.partitions import one_region, slow_links, small_packets, three_regions
from tests.partitions.hosts import make_bridge
from tests.partitions.results import HEADER

INSIDE = "TESTS_IN_NAMESPACE"
NAMES = (*one_region.FAULTS, "regions", small_packets.NAME, *slow_links.TRANSFERS)


def main() -> int:
    parser = argparse.ArgumentParser(description="Faults of the network, measured at the clients")
    parser.add_argument("--seconds", type=float, default=25.0, help="how long each fault inside a region is held")
    parser.add_argument("--only", default="", help=f"divided by commas: {', '.join(NAMES)}".replace("%", "%%"))
    asked = parser.parse_args()
    only = [name.strip() for name in asked.only.split(",") if name.strip()]
    if unknown := set(only) - set(NAMES):
        parser.error(f"there is no fault {min(unknown)!r}")
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    if missing := [name for name in ("ip", "tc", "nft", "haproxy", "unshare", "nsenter") if not shutil.which(name)]:
        parser.error(f"not installed: {', '.join(missing)} (on Debian: apt-get install iproute2 nftables haproxy)")
    if not os.environ.get(INSIDE):
        unshare = ["unshare", "--net", *(["--map-root-user"] if os.geteuid() else [])]
        kept = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
        os.execvpe("unshare", [*unshare, sys.executable, "-m", __spec__.name, *sys.argv[1:]], kept | {INSIDE: "1"})
    make_bridge()
    root, good = Path(tempfile.mkdtemp(prefix="dwd-partitions-")), True
    print(f"logs are in {root}\n\n{HEADER}", flush=True)
    regions = three_regions.play(root) if not only or "regions" in only else ()
    mtu = small_packets.play(root) if not only or small_packets.NAME in only else ()
    for result in chain(one_region.play(root, only, asked.seconds), regions, mtu, slow_links.play(root, only)):
        print(result, flush=True)
        good = good and not result.wrong
    if good:
        shutil.rmtree(root)
    return 0 if good else 1


if __name__ == "__main__":
    sys.exit(main())
