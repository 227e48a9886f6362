"""Measures the rate of replication over a round trip of 150 ms, as a share of its rate without delay.

A backlog builds up while the other region is paused, and is timed from resuming it. A proxy adds the delay, so TCP's
own window does not show. `--packets` delays packets instead, and measures MinIO too (`perf.regions.delayed_packets`).
"""

import argparse
import statistics
import tempfile
import time
from collections.abc import Sequence
from pathlib import Path

from dwctl.context import read_cluster
from dwctl.session import connected
from perf.harness.federation import Federation, federation
from perf.regions import delayed_packets
from perf.regions.backlogs import BACKLOGS, BUCKET, HEADING, TRIP_MS, Backlog, await_delivery


def time_backlog(world: Federation, backlog: Backlog, trip_ms: int) -> float:
    """Returns the seconds from resuming the region until it has acknowledged the backlog."""
    world.dev("link", "delay", "eu", "us", str(trip_ms))
    with connected(read_cluster(world.folder / "eu" / "cluster.json")) as client:
        client.ask(client.regions.SetRegion, client.regions_pb.SetRegionRequest(name="us", paused=True))
        backlog.upload(world.regions["eu"])
        client.ask(client.regions.SetRegion, client.regions_pb.SetRegionRequest(name="us", paused=False))
        began = time.monotonic() - trip_ms / 1000  # sending begins while the call still tells the other region
        await_delivery(client)
        return time.monotonic() - began


def measure_through_proxy(folder: Path, backlogs: Sequence[Backlog], *, nodes: int, rounds: int) -> None:
    with federation(folder, nodes=nodes) as world:
        world.bucket(BUCKET)
        time_backlog(world, BACKLOGS[1].divide(12), 0)  # the first blocks load code and create volumes
        for backlog in backlogs:
            seconds: dict[int, list[float]] = {0: [], TRIP_MS: []}
            for trip_ms in [0, TRIP_MS] * rounds:
                seconds[trip_ms].append(time_backlog(world, backlog, trip_ms))
            backlog.print_rates("dwd", statistics.median(seconds[0]), statistics.median(seconds[TRIP_MS]))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--quick", action="store_true", help="one round instead of the median of three")
    parser.add_argument("--nodes", type=int, default=1, help="nodes of each region, without --packets")
    parser.add_argument("--divide", type=int, default=1, help="make the backlogs so many times smaller")
    parser.add_argument("--packets", action="store_true", help="needs vde-switch, vde-wirefilter, minio and mc")
    arguments = parser.parse_args()
    backlogs = [backlog.divide(arguments.divide) for backlog in BACKLOGS]
    if arguments.packets:
        delayed_packets.prepare()
    print(HEADING, flush=True)
    with tempfile.TemporaryDirectory(prefix="dwd-bench-") as scratch:
        if arguments.packets:
            delayed_packets.measure(Path(scratch), backlogs)
        else:
            measure_through_proxy(Path(scratch), backlogs, nodes=arguments.nodes, rounds=1 if arguments.quick else 3)


if __name__ == "__main__":
    main()
