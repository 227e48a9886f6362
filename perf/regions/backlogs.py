"""The sets of objects that are replicated over a short and a long link, and the table of their rates."""

import os
import sys
import time
from typing import NamedTuple

from dwctl.session import Client
from perf.harness.aims import KIB, MIB
from perf.harness.cluster import Store
from perf.harness.federation import DELIVERY_SECONDS
from perf.harness.report import size_name

BUCKET = "bench"
TRIP_MS = 150
POLL_SECONDS = 0.1


class Backlog(NamedTuple):
    """So many incompressible objects of one size."""

    objects: int
    size: int

    def __str__(self) -> str:
        return f"{self.objects:,} of {size_name(self.size)}"

    def divide(self, divisor: int) -> Backlog:
        """Returns fewer objects, or a smaller one if there is only one."""
        if self.objects == 1:
            return Backlog(1, self.size // divisor)
        return Backlog(max(1, self.objects // divisor), self.size)

    def upload(self, store: Store) -> None:
        """Stores the objects under new keys. Exits if a request fails."""
        if self.objects == 1:  # the load generator would split it into parts
            store.client().put_object(Bucket=BUCKET, Key=f"{time.monotonic_ns()}/0", Body=os.urandom(self.size))
            return
        result = store.ask(
            bucket=BUCKET,
            prefix=str(time.monotonic_ns()),
            verb="put",
            size=self.size,
            concurrency=4 if self.size > MIB else 32,
            seconds=DELIVERY_SECONDS,
            count=self.objects,
        )
        if result.errors:
            sys.exit(f"storing {self} failed: {result.errors[0]}")

    def print_rates(self, system: str, near_seconds: float, far_seconds: float) -> None:
        amount, unit = (self.objects * self.size / 1e6, " MB/s") if self.size > 64 * KIB else (self.objects, "/s")
        near, far = (f"{amount / seconds:.1f}{unit}" for seconds in (near_seconds, far_seconds))
        print(f"{system:<7}{self!s:<18}{near:>12}{far:>12}{near_seconds / far_seconds:>8.2f}", flush=True)


BACKLOGS = (Backlog(1, 384 * MIB), Backlog(48, 8 * MIB), Backlog(800, 256 * KIB), Backlog(2_500, 4 * KIB))
HEADING = f"{'':<7}{'objects':<18}{'0 ms':>12}{f'{TRIP_MS} ms':>12}{'ratio':>8}  (aim: 0.8)"


def await_delivery(client: Client) -> None:
    """Returns once the other regions have acknowledged everything."""
    deadline = time.monotonic() + DELIVERY_SECONDS
    while client.ask(client.geo.GeoLag, client.geo_pb.GeoLagRequest()).backlogs:
        if time.monotonic() > deadline:
            sys.exit(f"the objects were not replicated within {DELIVERY_SECONDS:.0f} s")
        time.sleep(POLL_SECONDS)
