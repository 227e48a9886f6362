"""Prepares a store for measurement."""

import sys
import time
from functools import partial

from perf.harness.aims import KIB, MIB
from perf.harness.cluster import Store

WARM_COUNT, WARM_SECONDS_MAX = 48, 30.0


def warm_up(store: Store, bucket: str) -> None:
    """Makes the bucket, and opens connections and files. It retries, because SeaweedFS listens before it can write."""
    store.make_bucket(bucket)
    ask = partial(store.ask, spread=True, bucket=bucket, prefix="warm", verb="put", concurrency=16)
    deadline = time.monotonic() + WARM_SECONDS_MAX
    for size in (64 * KIB, MIB):
        while errors := ask(size=size, seconds=WARM_SECONDS_MAX, count=WARM_COUNT).errors:
            if time.monotonic() > deadline:
                sys.exit(f"{store.name} accepts no writes: {errors[0]}")
