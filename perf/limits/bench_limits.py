"""Reaches each limit of docs/limits.md, and measures what that costs unrelated requests and the store at rest.

    python -m perf.limits.bench_limits --only largest_keys access

Each case seeds a store of one node, uses the feature and tries one past the limit. Its figure is the longest time for
which the event loop ran without a turn for timers, in processor time. Cases that do not disturb each other share a
store. After them, the daemon's processor time is compared with that of an empty store, which runs at the same time.
If the store has a backup policy, so has the empty one. The daily passes count as rest, and pause during the requests.
"""

import argparse
import os
import statistics
import sys
import tempfile
import time
import traceback
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager, nullcontext
from functools import cache
from pathlib import Path

from perf.harness.aim_table import show_table
from perf.harness.aims import judged
from perf.limits.cases import Case, load_sections
from perf.limits.store import UNRELATED, Store

RATIO_MAX = 1.2
HOLD_MS_MAX = 100
REST_MORE_MS_MAX = 20
"""Rest costs so little that one periodic task changes the ratio. The aim is thus for the difference, per second."""
ROUNDS, REQUESTS = 7, 30
BODY = bytes(4096)
REST_SECONDS, SETTLE_SECONDS_MAX = 8, 30


@contextmanager
def open_store(*options: str, quick: bool) -> Iterator[Store]:
    with (
        tempfile.TemporaryDirectory(prefix="dwd-limits-") as folder,
        closing(Store(Path(folder), quick=quick)) as store,
    ):
        store.create(*options)
        yield store


def run_case(case: Case, store: Store | None) -> list[str]:
    """Returns the case's row of the table."""
    print(f"{case.name}: {', '.join(case.rows)}", flush=True)
    began = time.monotonic()
    try:
        with store.watch_loop() if store else nullcontext():
            reached = case.run(store) if store else case.run()
    except Exception, SystemExit:  # noqa: BLE001 - the other cases still run
        traceback.print_exc()
        print(store.cluster.complaints() if store else "", flush=True)
        reached = "failed!"
    row = [case.name, reached, report_holds(store) if store else "", f"{time.monotonic() - began:.0f}"]
    print(f"    {reached}, after {row[-1]} s", flush=True)
    return row


def report_holds(store: Store) -> str:
    """Prints where the event loop was held for too long, and returns the longest hold."""
    for place, hold_ms in store.holds_ms.most_common(5):
        if hold_ms > HOLD_MS_MAX:
            print(f"    held for {hold_ms} ms in {place}", flush=True)
    return judged(max(store.holds_ms.values(), default=0), most=HOLD_MS_MAX, digits=0)


def measure_rest_ms(store: Store, empty: Store, seconds: float) -> tuple[float, float]:
    """Returns the processor time per second of both stores."""
    with store.meter.timed() as used, empty.meter.timed() as used_empty:
        time.sleep(seconds)
    return 1000 * used.seconds.total() / seconds, 1000 * used_empty.seconds.total() / seconds


def compare_requests(store: Store, empty: Store, send: Callable[[Store], object]) -> float:
    """Returns the median ratio of processor time, over rounds in which the stores take turns."""

    def measure(target: Store) -> float:
        with target.meter.timed() as used:
            for _ in range(REQUESTS):
                send(target)
        return sum(seconds for (_, thread), seconds in used.seconds.items() if thread != "ended threads")

    return statistics.median(measure(store) / measure(empty) for _ in range(ROUNDS))


def compare(name: str, store: Store, empty: Store) -> list[str]:
    """Returns the store's row of the table. It first lets the work that the cases caused come to an end."""
    with store.watch_loop(), empty.watch_loop():
        empty.s3.put_object(Bucket=UNRELATED, Key="key", Body=BODY)  # a node that was unused for long costs less
        for _ in range(SETTLE_SECONDS_MAX // 2):
            rest_ms, empty_ms = measure_rest_ms(store, empty, 2)
            if rest_ms - empty_ms < REST_MORE_MS_MAX:
                break
    rest_ms, empty_ms = measure_rest_ms(store, empty, store.scale(REST_SECONDS, 3))
    with store.pause_daily_passes(), empty.pause_daily_passes():
        put = compare_requests(store, empty, lambda to: to.s3.put_object(Bucket=UNRELATED, Key="key", Body=BODY))
        get = compare_requests(store, empty, lambda to: to.s3.get_object(Bucket=UNRELATED, Key="key")["Body"].read())
    ratios = [judged(ratio, most=RATIO_MAX) for ratio in (put, get)]
    rest = [f"{rest_ms / empty_ms:.1f}", judged(rest_ms - empty_ms, most=REST_MORE_MS_MAX, digits=0)]
    return [name, *ratios, *rest, report_holds(store)]


def main() -> int:
    cases = [case for section in load_sections() for case in section.cases]
    names = sorted({name for case in cases for name in (case.name, case.store) if name})
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", nargs="+", choices=names, metavar="NAME", help=f"cases or stores: {', '.join(names)}")
    parser.add_argument("--quick", action="store_true", help="stay below the limits that take long to reach")
    options = parser.parse_args()
    by_store: dict[str, list[Case]] = defaultdict(list)
    for case in cases:
        if not options.only or {case.name, case.store} & {*options.only}:
            by_store[case.store].append(case)
    print(f"load average {os.getloadavg()[0]:.1f}", flush=True)
    case_rows, store_rows = [run_case(case, None) for case in by_store.pop("", [])], []
    with ExitStack() as running:

        @cache
        def open_empty_store(*, with_backups: bool) -> Store:
            empty = running.enter_context(open_store(quick=options.quick))
            if with_backups:
                empty.back_up()
            return empty

        for name, sharing in by_store.items():
            with open_store(*(word for case in sharing for word in case.options), quick=options.quick) as store:
                case_rows += [run_case(case, store) for case in sharing]
                empty = open_empty_store(with_backups=bool(store.dwctl("backup", "policy", "list").get("policies")))
                store_rows.append(compare(name, store, empty))
                print(f"{name}: {', '.join(store_rows[-1][1:])}", flush=True)
    missed = show_table("Cases", ("case", "reached", "longest hold, ms", "seconds"), case_rows)
    heads = ("store", "PUT", "GET", "rest", "rest, ms a second more", "longest hold afterwards, ms")
    return int(show_table("Processor time, compared with an empty store", heads, store_rows) or missed)


if __name__ == "__main__":
    sys.exit(main())
